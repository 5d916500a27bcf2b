//! Tests that a replica that cannot run, for whatever reason, is eventually replaced.

use std::time::Duration;

use fanfare_host::{Disk, RealDisk};

use crate::world::{SHARD, World, eventually, next_node};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_keeps_failing_to_start_is_replaced_without_loss() {
    let replace_after = Duration::from_secs(4);
    let mut world = World::tuned(3, |world| world.options.replace_after = replace_after).await;
    let (leader, mut alice) = world.first_message().await;
    let (away, old) = next_node(leader);
    world.stop(away).await;
    // Startup deletes this file, and fails because it is a directory.
    let files = world.disk(away).join(format!("replicas/shard-0-{old}"));
    RealDisk.create_dir_all(&files.join("written.new")).unwrap();
    world.start(away).await;
    alice.commit("news", "b").await;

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
    let (leader, _) = world.first_message().await;
    let (away, old) = next_node(leader);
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
