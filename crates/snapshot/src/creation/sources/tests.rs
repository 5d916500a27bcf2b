use fanfare_core::id::NodeId;

use super::*;

/// Returns the replicas that are tried, if all of 1, 2 and 3 keep failing.
fn order(shard: u32, previous: Option<u64>) -> Vec<u64> {
    let sources = [1, 2, 3].map(|id| Source {
        replica: ReplicaId(id),
        node: NodeId(id),
        node_name: format!("n{id}"),
    });
    let mut attempts = Attempts::new(ShardId(shard), previous.map(ReplicaId));
    let mut tried = Vec::new();
    while let Some(source) = attempts.choose(&sources) {
        attempts.fail(source, "down");
        tried.push(source.replica.0);
    }
    assert_eq!(attempts.reasons(), "n1: down; n2: down; n3: down");
    tried
}

#[test]
fn the_previous_replica_comes_first_and_each_is_tried_three_times() {
    assert_eq!(order(0, Some(3)), [3, 1, 2].repeat(3));
}

#[test]
fn without_a_previous_replica_the_shards_are_spread_over_the_nodes() {
    assert_eq!(
        [0, 1, 2, 3].map(|shard| order(shard, None)[0]),
        [1, 2, 3, 1]
    );
    assert_eq!(order(1, Some(9))[0], 2);
}
