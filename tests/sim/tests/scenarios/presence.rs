//! Who is here, while nodes die under the people.

use anyhow::{Result, ensure};
use fanfare_checker::Report;
use fanfare_sim::plan::Plan;
use fanfare_sim::story::story_that;
use fanfare_sim::world::World;

use crate::{leader, secs, three};

/// One shard, so that its leader has all lists, and little load beside the people. In the end they hold still.
fn crowded(seed: u64) -> Plan {
    Plan {
        shards: 1,
        pace: secs(1),
        vigil: secs(25),
        ..three(seed)
    }
}

fn saw_people_go(report: &Report) -> Result<()> {
    let judged = report.presence;
    ensure!(judged.departures >= 20 && judged.exact > 0, "{judged}");
    Ok(())
}

/// C31: a new leader has only those whom a node claims.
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

/// C30: the leader stays, and so do the people of a node that dies or restarts.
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

/// C28, and C31 for those who fall silent: it takes longer than they may stay.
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

/// C29, C31: the people of a node that is cut off for long go, and are there again when it is back.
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
