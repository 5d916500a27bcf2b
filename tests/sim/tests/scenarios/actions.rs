//! Scenarios with topics that end, and with topics that have state.

use std::time::Duration;

use anyhow::ensure;
use fanfare_sim::plan::{MIN_HISTORY_BUDGET, Plan};
use fanfare_sim::story::story_that;
use fanfare_sim::world::World;
use fanfare_workload::actions::ActionLoad;

use crate::{leader, secs};

/// E2 allows 2 s. A reader may also be between two short polls, or between two sessions.
const MAX_DELAY_MS: u64 = 2_000 + 800;

fn slow_logs(world: &World, by: Duration) {
    for place in &world.places {
        place.disk.slow_log(by);
    }
}

/// While the logs are slow, a message is often still uncommitted at the deadline of its topic.
#[test]
fn every_topic_ends_once_and_in_time_across_a_failover_and_a_power_cut() {
    let plan = Plan {
        actions: ActionLoad {
            end_writers: 16,
            ..ActionLoad::default()
        },
        outbound: true,
        subscribers: 0,
        users: 0,
        snapshot_after: 32 << 10,
        // The checker measures delays from 8.5 s after the last fault on.
        settle: secs(18),
        ..Plan::healthy(81, 3)
    };
    let script = |world: &mut World| {
        slow_logs(world, Duration::from_millis(200));
        // A message races with a deadline about every 6 s, so nearly every seed has such a race.
        world.pass(secs(30))?;
        slow_logs(world, Duration::ZERO);
        let (leader, _) = leader(world)?;
        world.kill(leader);
        world.pass(secs(4))?;
        world.revive(leader);
        world.pass(secs(2))?;
        (0..3).for_each(|at| world.kill(at));
        Ok(())
    };
    story_that(plan, script, |report| {
        let ends = report.ends;
        ensure!(ends.timed > 0 && ends.refused > 0, "{report}");
        ensure!(ends.longest_delay_ms <= MAX_DELAY_MS, "{report}");
        ensure!(ends.posted == ends.ended, "{report}");
        ensure!(ends.told == 2 * ends.ended, "{report}");
        Ok(())
    });
}

/// The nodes flush and merge several times a second, and after a power cut they read values from files.
#[test]
fn every_reader_has_the_values_of_the_fold_across_merges_and_power_cuts() {
    let plan = Plan {
        actions: ActionLoad {
            state_writers: 8,
            state_readers: 12,
            ..ActionLoad::default()
        },
        history_budget: MIN_HISTORY_BUDGET,
        retains_all: true,
        scrub_every: secs(10),
        payload: 2_000,
        subscribers: 0,
        users: 0,
        ..Plan::healthy(82, 3)
    };
    let script = |world: &mut World| {
        world.pass(secs(8))?;
        let (leader, _) = leader(world)?;
        world.kill(leader);
        world.pass(secs(4))?;
        world.revive(leader);
        world.pass(secs(6))?;
        ensure!(world.history().activity.deleted > 0, "nothing was merged");
        (0..3).for_each(|at| world.kill(at));
        Ok(())
    };
    story_that(plan, script, |report| {
        let state = report.state;
        ensure!(state.conditional > 0 && state.deletions > 0, "{report}");
        ensure!(state.values > 500 && report.gaps > 0, "{report}");
        Ok(())
    });
}
