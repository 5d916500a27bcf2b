//! A tenant floods the disk and two others exceed their quotas, while nodes lose all that they keep
//! in memory.

use anyhow::ensure;
use fanfare_sim::plan::Plan;
use fanfare_sim::story::story_that;
use fanfare_sim::world::World;

use crate::{leader, secs};

#[test]
fn tenants_stay_within_their_shares_and_quotas_across_a_failover_and_a_power_cut() {
    let plan = Plan {
        quotas: true,
        subscribers: 2,
        users: 0,
        // The flood fills its share about ten seconds after the power cut.
        settle: secs(20),
        ..Plan::healthy(61, 3).with_flood()
    };
    let script = |world: &mut World| {
        world.pass(secs(3))?;
        let (leader, _) = leader(world)?;
        world.kill(leader);
        world.pass(secs(5))?;
        world.revive(leader);
        world.pass(secs(3))?;
        (0..3).for_each(|at| world.kill(at));
        Ok(())
    };
    story_that(plan, script, |report| {
        let counts = report.isolation;
        ensure!(counts.trimmed_topics > 0, "no flood\n{report}");
        ensure!(
            counts.full_periods == 2,
            "a quota was not reached\n{report}"
        );
        Ok(())
    });
}
