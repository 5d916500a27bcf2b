//! Scenarios with hooks and push devices among the subscribers.

use anyhow::ensure;
use fanfare_checker::Event;
use fanfare_sim::plan::Plan;
use fanfare_sim::story::story;

use crate::secs;

/// The flaky hook has a backlog at each power cut, and the nodes restart from recent snapshots.
#[test]
fn a_failing_hook_keeps_its_backlog_through_power_cuts() {
    let plan = Plan {
        outbound: true,
        users: 0,
        payload: 2_000,
        snapshot_after: 16 << 10,
        ..Plan::healthy(51, 3)
    };
    let is_refusal = |event: &Event| {
        matches!(
            event,
            Event::Posted {
                accepted: false,
                ..
            }
        )
    };
    story(plan, |world| {
        for _ in 0..3 {
            let before = world.events.count(is_refusal);
            while world.events.count(is_refusal) < before + 8 {
                ensure!(world.now() < secs(120), "the hook gets no requests");
                world.pass(secs(1) / 4)?;
            }
            (0..3).for_each(|node| world.kill(node));
            (0..3).for_each(|node| world.revive(node));
            world.led()?;
        }
        Ok(())
    });
}
