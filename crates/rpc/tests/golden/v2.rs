//! Version 2: what feature level 2 adds to the metadata.

use fanfare_core::id::{Generation, NodeId, ReplicaId, ShardId};
use fanfare_core::view::{Command, Placement};

use crate::log::{assert_view_matches_golden, bootstrap};

/// Returns the commands of a cluster at level 2, ordered so that each has an effect.
fn commands() -> Vec<(&'static str, Command)> {
    let shard = ShardId(0);
    let place = Placement {
        shard,
        nodes: vec![NodeId(2), NodeId(3), NodeId(4)],
        preferred: Some(NodeId(3)),
    };
    let node = NodeId(1);
    vec![
        ("bootstrap", Command::Bootstrap(bootstrap(2, 4, 2))),
        ("begun", Command::ShardBegun { shard }),
        (
            "set_budget",
            Command::SetBudget {
                node,
                generation: Generation(0),
                history: 1 << 30,
            },
        ),
        (
            "depart",
            Command::Depart {
                node,
                successor: None,
            },
        ),
        (
            "place",
            Command::Place {
                base: 4,
                rows: vec![place],
            },
        ),
        (
            "replicas_lost",
            Command::ReplicasLost {
                node: NodeId(2),
                replicas: (5..=12).map(ReplicaId).collect(),
            },
        ),
        (
            "left",
            Command::Left {
                shard,
                replicas: (5..=10).map(ReplicaId).collect(),
            },
        ),
        ("stay", Command::Stay { node }),
    ]
}

#[test]
fn level_2_commands_keep_their_encoding_and_effect() {
    assert_view_matches_golden("v2", commands());
}
