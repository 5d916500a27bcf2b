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

fn ensure_departures(report: &Report) -> Result<()> {
    let counts = report.presence;
    ensure!(counts.departures >= 20 && counts.exact > 0, "{counts}");
    Ok(())
}

/// C31: a new leader lists only the members that some node claims.
#[test]
fn a_new_leader_lists_only_claimed_members() {
    let script = |world: &mut World| {
        world.pass(secs(5))?;
        let (old, _) = leader(world)?;
        world.kill(old);
        world.pass(secs(30))
    };
    story_that(crowded(21), script, ensure_departures);
}

/// C30: while the leader stays, the members on a node that dies or restarts remain listed.
#[test]
fn members_stay_listed_when_their_node_dies() {
    let script = |world: &mut World| {
        world.pass(secs(10))?;
        let (_, [one, other]) = leader(world)?;
        world.kill(one);
        world.pass(secs(10))?;
        world.revive(one);
        world.pass(secs(10))?;
        world.stop(other);
        world.pass(secs(10))
    };
    story_that(crowded(22), script, |report| {
        ensure!(report.presence.returns >= 20, "{}", report.presence);
        ensure_departures(report)
    });
}

/// C28, and C31 for silent members, because the run lasts longer than they may stay listed.
#[test]
fn member_lists_agree_with_the_changes_between_them() {
    let plan = Plan {
        member_data: 500,
        ..crowded(23)
    };
    let script = |world: &mut World| world.pass(secs(60));
    story_that(plan, script, |report| {
        ensure!(report.presence.lists >= 8, "{}", report.presence);
        ensure_departures(report)
    });
}

/// C29, C31: the members on a node that is cut off for a long time are removed, and listed again
/// when it returns.
#[test]
fn members_of_an_isolated_node_are_listed_again_when_it_returns() {
    let script = |world: &mut World| {
        world.pass(secs(5))?;
        let (leader, [lone, other]) = leader(world)?;
        world.cut(lone, leader);
        world.cut(lone, other);
        world.pass(secs(25))
    };
    story_that(crowded(24), script, ensure_departures);
}
