//! Tests of the leader cache and of leader discovery.

use super::*;
use crate::testing::{Fixture, NODES, view};

const SHARD: ShardId = ShardId(0);

fn leads(node: NodeId, term: u64) -> Redirect {
    Redirect {
        leader: Some(node),
        term: Term(term),
    }
}

#[tokio::test(start_paused = true)]
async fn the_leader_with_the_newest_term_is_used() {
    let Fixture { edge, .. } = Fixture::start().await;
    let directory = edge.directory();
    // The preferred node is the first guess.
    assert_eq!(directory.leader(SHARD), Some(NODES[0]));
    for (leader, term, is_news, known) in [
        (Some(NODES[1]), Term(3), true, leads(NODES[1], 3)),
        (Some(NODES[2]), Term(2), false, leads(NODES[1], 3)),
        (Some(NODES[1]), Term(3), false, leads(NODES[1], 3)),
        // A term begins without a leader, and gets one later.
        (None, Term(4), true, leads(NODES[0], 0)),
        (Some(NODES[2]), Term(4), true, leads(NODES[2], 4)),
    ] {
        let redirect = Redirect { leader, term };
        assert_eq!(directory.learn(SHARD, redirect), is_news, "{redirect:?}");
        assert_eq!(directory.known_leader(SHARD), known, "{redirect:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_gone_is_no_longer_used_as_leader() {
    let fixture = Fixture::start().await;
    let directory = fixture.edge.directory();
    directory.learn(SHARD, leads(NODES[1], 3));
    let mut next = view();
    next.nodes.get_mut(&NODES[1]).unwrap().state = NodeState::Gone;
    fixture.view.send_replace(Arc::new(next));
    assert_eq!(directory.leader(SHARD), Some(NODES[0]));
    assert_eq!(directory.readers(SHARD), [NODES[0], NODES[2]]);
}

#[tokio::test(start_paused = true)]
async fn reads_try_this_node_then_the_leader_then_the_rest() {
    let Fixture { edge, .. } = Fixture::start().await;
    let directory = edge.directory();
    directory.learn(SHARD, leads(NODES[2], 3));
    assert_eq!(directory.readers(SHARD), [NODES[0], NODES[2], NODES[1]]);
    assert!(directory.readers(ShardId(9)).is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_lookup_asks_all_nodes_and_does_not_wait_for_silent_ones() {
    let fixture = Fixture::start().await;
    let directory = fixture.edge.directory();
    fixture.cluster.mute(NODES[0]);
    fixture.cluster.mute(NODES[1]);
    fixture.cluster.elect(Some(NODES[2]));
    let start = fixture.now();
    let (one, two) = tokio::join!(directory.seek(SHARD), directory.seek(SHARD));
    assert_eq!(one.and_then(|found| found.leader), Some(NODES[2]));
    assert_eq!(one, two);
    assert!(fixture.now() - start <= SETTLE_TIME * 2);
    assert_eq!(directory.leader(SHARD), Some(NODES[2]));
    fixture.cluster.mute(NODES[2]);
    assert_eq!(directory.seek(SHARD).await, None, "after a second");
}

#[tokio::test(start_paused = true)]
async fn a_lookup_never_returns_an_older_leader_than_the_known_one() {
    let fixture = Fixture::start().await;
    let directory = fixture.edge.directory();
    fixture.cluster.depose_hung_leader(NODES[1]);
    directory.learn(SHARD, leads(NODES[1], 2));
    assert_eq!(directory.seek(SHARD).await, Some(leads(NODES[1], 2)));
}
