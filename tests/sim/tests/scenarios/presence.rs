//! Scenarios for presence while nodes fail.

use anyhow::{Result, ensure};
use fanfare_checker::Report;
use fanfare_sim::plan::Plan;
use fanfare_sim::story::story_that;
use fanfare_sim::world::World;

use crate::{leader, secs, three};

/// Returns a plan with one shard, so that one leader has all member lists, and with little other
/// load. The members stay unchanged at the end.
fn crowded(seed: u64) -> Plan {
    Plan {
        shards: 1,
        pace: secs(1),
        frozen_time: secs(25),
        ..three(seed)
    }
}

fn saw_people_go(report: &Report) -> Result<()> {
    let judged = report.presence;
    ensure!(judged.departures >= 20 && judged.exact > 0, "{judged}");
    Ok(())
}

/// C31: a new leader lists only the members that some node claims.
#[test]
fn who_was_at_a_dead_leader_and_goes_is_no_ghost() {
    let tell = |world: &mut World| {
        world.pass(secs(5))?;
        let (old, _) = leader(world)?;
        world.kill(old);
        world.pass(secs(30))
    };
    story_that(crowded(21), tell, saw_people_go);
}

/// C30: while the leader stays, the members on a node that dies or restarts remain listed.
#[test]
fn people_whose_node_dies_come_back_unnoticed() {
    let tell = |world: &mut World| {
        world.pass(secs(10))?;
        let (_, [one, other]) = leader(world)?;
        world.kill(one);
        world.pass(secs(10))?;
        world.revive(one);
        world.pass(secs(10))?;
        world.stop(other);
        world.pass(secs(10))
    };
    story_that(crowded(22), tell, |report| {
        ensure!(report.presence.returns >= 20, "{}", report.presence);
        saw_people_go(report)
    });
}

/// C28, and C31 for silent members, because the run lasts longer than they may stay listed.
#[test]
fn lists_between_many_changes_say_nothing_new() {
    let plan = Plan {
        member_data: 500,
        ..crowded(23)
    };
    let tell = |world: &mut World| world.pass(secs(60));
    story_that(plan, tell, |report| {
        ensure!(report.presence.lists >= 8, "{}", report.presence);
        saw_people_go(report)
    });
}

/// C29, C31: the members on a node that is cut off for a long time are removed, and listed again
/// when it returns.
#[test]
fn the_people_of_a_node_that_was_cut_off_are_listed_again() {
    let tell = |world: &mut World| {
        world.pass(secs(5))?;
        let (leader, [lone, other]) = leader(world)?;
        world.cut(lone, leader);
        world.cut(lone, other);
        world.pass(secs(25))
    };
    story_that(crowded(24), tell, saw_people_go);
}
