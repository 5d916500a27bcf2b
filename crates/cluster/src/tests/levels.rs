//! Tests upgrades: what a node reports, when the feature level rises, and which binaries may start.

use super::world::{World, apply, path, refused, refused_at_startup, stop, until, wait_until};
use super::{THREE, leader_report, policy};
use crate::{StartError, hint};
use fanfare_core::id::{ReplicaId, ShardId};
use fanfare_core::level::{KNOWN, ZONES};
use fanfare_core::view::{Command, Outcome, Refusal};

#[tokio::test(start_paused = true)]
async fn raising_the_level_needs_all_nodes_and_locks_out_older_binaries() {
    let mut world = World::of(&THREE, 21);
    let mut nodes = world.bootstrap_cluster(2).await;
    let raise = Command::SetLevel { level: KNOWN + 1 };
    world.level = KNOWN + 1;
    let hint = hint::path(&path("n1"));
    let mut stale = Vec::new();
    for (at, name) in THREE.into_iter().enumerate() {
        let handle = world.restart(&mut nodes, name).await;
        let id = handle.identity().node;
        until(&handle, |view| view.nodes[&id].level == KNOWN + 1).await;
        stale = world.read(&hint);
        let result = handle.propose(&raise).await.unwrap();
        match at {
            2 => assert!(matches!(result, Outcome::Done { .. }), "{result:?}"),
            _ => assert!(
                matches!(
                    result,
                    Outcome::Refused(Refusal::NodeBelow { level: KNOWN, .. })
                ),
                "{result:?}"
            ),
        }
    }
    for (_, handle) in &nodes {
        until(handle, |view| view.level == KNOWN + 1).await;
    }
    let (node, handle) = nodes.remove(0);
    let hinted = || node.cluster.shared.hint().map(|hint| hint.view.level);
    wait_until(|| hinted() == Some(KNOWN + 1)).await;
    node.kill(Some(handle)).await;
    world.level = KNOWN;
    assert_binary_too_old(&refused_at_startup(world.boot("n1")).await);
    // A node that was killed before it saved the hint learns the level from the group, and must
    // still exit.
    world.write(&hint, &stale);
    assert_binary_too_old(&refused(world.boot("n1")).await);
    // The other nodes continue without it.
    apply(&nodes[1].1, &policy(5)).await;
}

fn assert_binary_too_old(why: &StartError) {
    let StartError::BinaryTooOld { level, known } = why else {
        panic!("{why:?}")
    };
    assert_eq!((*level, *known), (KNOWN + 1, KNOWN));
}

#[tokio::test(start_paused = true)]
async fn a_level_1_cluster_uses_no_level_2_commands_or_fields() {
    let mut world = World::of(&THREE, 22);
    world.level = 1;
    world.history_budget = 7_000;
    let mut nodes = world.bootstrap_cluster(2).await;
    world.level = KNOWN;
    for name in THREE {
        let handle = world.restart(&mut nodes, name).await;
        let view = handle.view().borrow().clone();
        assert_eq!(view.level, 1);
        assert!(view.nodes.values().all(|node| node.history_budget == 0));
        let stay = Command::Stay {
            node: handle.identity().node,
        };
        let result = handle.propose(&stay).await.unwrap();
        let below = Refusal::LevelBelow { needs: 2, level: 1 };
        assert_eq!(result, Outcome::Refused(below));
    }
    let raise = Command::SetLevel { level: 2 };
    apply(&nodes[0].1, &raise).await;
    // Budgets need level 2, so the nodes report them only now.
    for (_, handle) in &nodes {
        until(handle, |view| {
            view.nodes.values().all(|node| node.history_budget == 7_000)
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_disk_budget_reaches_the_view_after_the_upgrade_without_a_restart() {
    let mut world = World::of(&["n1"], 26);
    world.level = 8;
    world.history_budget = 7_000;
    let mut nodes = world.bootstrap_cluster(1).await;
    world.level = KNOWN;
    let handle = world.restart(&mut nodes, "n1").await;
    let id = handle.identity().node;
    until(&handle, |view| view.nodes[&id].history_budget == 7_000).await;
    assert_eq!(handle.view().borrow().nodes[&id].history_disk, 0);
    apply(&handle, &Command::SetLevel { level: 9 }).await;
    until(&handle, |view| view.nodes[&id].history_disk >= 7_000).await;
}

#[tokio::test(start_paused = true)]
async fn a_budget_that_changes_while_a_node_runs_reaches_the_others() {
    let mut world = World::of(&THREE, 25);
    world.history_budget = 7_000;
    let nodes = world.bootstrap_cluster(1).await;
    let (node, handle) = &nodes[2];
    let id = handle.identity().node;
    for budget in [3_000, 7_000] {
        node.cluster.set_history_budget(budget);
        until(&nodes[0].1, |view| view.nodes[&id].history_budget == budget).await;
    }
}

#[tokio::test(start_paused = true)]
async fn below_level_9_a_memory_budget_under_the_stored_size_waits_for_confirmation() {
    let mut world = World::of(&["n1"], 27);
    (world.level, world.history_budget) = (8, 7_000);
    let nodes = world.bootstrap_cluster(1).await;
    let (node, handle) = &nodes[0];
    let id = handle.identity().node;
    until(handle, |view| view.nodes[&id].history_budget == 7_000).await;
    let replica = handle.view().borrow().shards[0].replicas[0].id;
    let mut report = leader_report(ShardId(0), replica, 5, []);
    report.bytes = 5_000;
    node.replicas.send_replace(vec![report]);

    node.cluster.set_history_budget(3_000);
    wait_until(|| handle.unconfirmed_budget().is_some()).await;
    let unconfirmed = handle.unconfirmed_budget().unwrap();
    assert_eq!((unconfirmed.current, unconfirmed.excess), (7_000, 2_000));
    assert_eq!(handle.view().borrow().nodes[&id].history_budget, 7_000);

    handle.confirm_budget(unconfirmed).await.unwrap();
    until(handle, |view| view.nodes[&id].history_budget == 3_000).await;
    wait_until(|| handle.unconfirmed_budget().is_none()).await;
}

#[tokio::test(start_paused = true)]
async fn raising_to_level_2_is_refused_while_a_replica_moves() {
    let shard = ShardId(0);
    let mut world = World::of(&["n1"], 24);
    world.level = 1;
    let mut nodes = world.bootstrap_cluster(1).await;
    stop(&mut nodes, "n1").await;
    world.level = KNOWN;
    let node = world.boot("n1");
    let handle = node.join().await;
    apply(&handle, &Command::ShardBegun { shard }).await;
    let home = handle.view().borrow().shards[0].replicas[0].id;
    let leads = |behind: Vec<(ReplicaId, u64)>| leader_report(shard, home, 3, behind);
    // The shard's group still has a replica that is not in the view's shard table.
    node.replicas
        .send_replace(vec![leads(vec![(ReplicaId(9), 0)])]);
    let raise = Command::SetLevel { level: 2 };
    let result = handle.propose(&raise).await.unwrap();
    let moving = Refusal::NoMajority { shard: Some(shard) };
    assert_eq!(result, Outcome::Refused(moving));
    node.replicas.send_replace(vec![leads(Vec::new())]);
    apply(&handle, &raise).await;
}

#[tokio::test(start_paused = true)]
async fn a_zone_is_unused_until_the_upgrade_and_goes_with_its_setting() {
    let mut world = World::of(&["n1"], 28);
    (world.level, world.zone) = (ZONES - 1, Some("a"));
    let mut nodes = world.bootstrap_cluster(1).await;
    world.level = KNOWN;
    let handle = world.restart(&mut nodes, "n1").await;
    let id = handle.identity().node;
    assert_eq!(handle.view().borrow().nodes[&id].zone, None);
    apply(&handle, &Command::SetLevel { level: ZONES }).await;
    until(&handle, |view| view.nodes[&id].zone.as_deref() == Some("a")).await;
    world.zone = None;
    let handle = world.restart(&mut nodes, "n1").await;
    until(&handle, |view| view.nodes[&id].zone.is_none()).await;
}
