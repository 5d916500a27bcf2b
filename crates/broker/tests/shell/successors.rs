//! Tests that a replica that cannot run, for whatever reason, is eventually replaced.

use std::time::Duration;

use fanfare_broker::BrokerOptions;
use fanfare_core::id::NodeId;
use fanfare_host::{Disk, RealDisk};

use crate::clients::{Publisher, draft};
use crate::world::{SHARD, World, eventually};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_keeps_failing_to_start_is_replaced_without_loss() {
    let options = BrokerOptions {
        replace_after: Duration::from_secs(4),
        ..BrokerOptions::default()
    };
    let mut world = World::with(3, options).await;
    let leader = world.leader().await;
    let mut alice = Publisher::of(&world.nodes[&leader].peer);
    alice.publish_committed(draft("news", "a")).await;
    let away = NodeId(leader.0 % 3 + 1);
    let old = world.nodes[&away].broker.status()[0].replica;
    world.stop(away).await;
    // Startup deletes this file, and fails because it is a directory.
    let files = world.disk(away).join(format!("replicas/shard-0-{old}"));
    RealDisk.create_dir_all(&files.join("written.new")).unwrap();
    world.start(away).await;
    alice.publish_committed(draft("news", "b")).await;

    eventually("a successor", || {
        world.view.borrow().is_given_up(SHARD, old)
    })
    .await;
    assert!(RealDisk.list(&files).is_ok(), "its files stay");
    let chain = |node| world.chain(node);
    eventually("it has all entries", || {
        chain(away).is_some() && chain(away) == chain(leader)
    })
    .await;
    eventually("it replaces the other as a voter", || {
        let status = world.nodes[&leader].broker.status();
        let new = world.nodes[&away].broker.status()[0].replica;
        let voters = &status[0].group.voters;
        voters.contains(&new) && !voters.contains(&old)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_replica_keeps_its_files_until_its_successor_votes() {
    let world = World::new(3).await;
    let leader = world.leader().await;
    let mut alice = Publisher::of(&world.nodes[&leader].peer);
    alice.publish_committed(draft("news", "a")).await;
    let away = NodeId(leader.0 % 3 + 1);
    let old = world.nodes[&away].broker.status()[0].replica;
    let files = world.disk(away).join(format!("replicas/shard-0-{old}"));
    // The successor is unreachable, so it cannot become a voter.
    world.net.cut(away);
    world.give_up(old);
    eventually("a successor that runs", || {
        let status = world.nodes[&away].broker.status();
        status.first().is_some_and(|row| row.replica != old)
    })
    .await;
    assert!(RealDisk.list(&files).is_ok(), "they are gone");
    world.net.heal(away);
    eventually("the replica is released", || RealDisk.list(&files).is_err()).await;
}
