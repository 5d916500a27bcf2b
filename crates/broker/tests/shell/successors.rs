//! Tests that a replica that cannot run, for whatever reason, is eventually replaced.

use crate::world::{SHARD, World, dir, eventually, next_node};

#[tokio::test(start_paused = true)]
async fn a_replica_that_keeps_failing_to_start_is_replaced_without_loss() {
    let mut world = World::new(3).await;
    let (leader, mut alice) = world.first_message().await;
    let (away, old) = next_node(leader);
    world.stop(away).await;
    // Startup deletes this file, and fails because it is a directory.
    let files = dir(away).join(format!("replicas/shard-0-{old}"));
    world
        .disk
        .create_dir_all(&files.join("written.new"))
        .unwrap();
    world.start(away).await;
    alice.commit("news", "b").await;

    tokio::time::sleep(world.options.replace_after * 9 / 10).await;
    assert!(!world.view.borrow().is_given_up(SHARD, old), "too early");
    eventually("a successor", || {
        world.view.borrow().is_given_up(SHARD, old)
    })
    .await;
    assert!(world.disk.list(&files).is_ok(), "its files stay");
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

#[tokio::test(start_paused = true)]
async fn a_lost_replica_keeps_its_files_until_its_successor_votes() {
    let world = World::new(3).await;
    let (leader, _) = world.first_message().await;
    let (away, old) = next_node(leader);
    let files = dir(away).join(format!("replicas/shard-0-{old}"));
    // The successor is unreachable, so it cannot become a voter.
    world.net.cut(away);
    world.give_up(old);
    eventually("a successor that runs", || {
        let status = world.nodes[&away].broker.status();
        status.first().is_some_and(|row| row.replica != old)
    })
    .await;
    assert!(world.disk.list(&files).is_ok(), "they are gone");
    world.net.heal(away);
    eventually("the replica is released", || {
        world.disk.list(&files).is_err()
    })
    .await;
}
