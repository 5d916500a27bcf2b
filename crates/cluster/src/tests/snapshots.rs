//! Tests that the metadata log is compacted, and that a late node catches up from a snapshot.

use super::world::{World, admit, until, wait_until};
use super::{THREE, policy};

#[tokio::test(start_paused = true)]
async fn a_node_that_joins_late_learns_the_view_by_a_snapshot() {
    let mut world = World::of(&THREE, 31);
    world.snapshot_after = 2 << 10;
    let nodes = world.bootstrap_cluster(2).await;
    let first = &nodes[0].1;
    for max_topics in 1..=200 {
        first.propose(&policy(max_topics)).await.unwrap();
    }
    let begun = |status: fanfare_consensus::Status| status.purged > 20;
    for (_, handle) in &nodes {
        wait_until(|| begun(handle.status())).await;
    }
    let new = world.boot("n4");
    let handle = admit(first, &new).await;
    // Check that it did not simply read the whole log.
    wait_until(|| begun(handle.status())).await;
    let wanted = first.view().borrow().version;
    let view = until(&handle, |view| view.version >= wanted).await;
    assert_eq!(view.rules.max_topics, 200);

    // It restarts from the snapshot that it received.
    new.kill(Some(handle)).await;
    let handle = world.boot("n4").join().await;
    let view = until(&handle, |view| view.version >= wanted).await;
    assert_eq!(view.nodes.len(), 4);
}
