//! Tests of clusters that run two releases: which commands wait, are refused, or keep their
//! meaning.

use super::*;
use crate::id::{Generation, NodeId, ShardId};
use crate::testing::{cluster_at, done, node, refused, started_with};
use crate::view::{Command, Node, Outcome, Placement, Refusal, View};

fn cluster(nodes: u64, level: u32) -> View {
    cluster_at(level, nodes, 4)
}

fn started(id: u64, generation: u64, level: u32) -> Command {
    started_with(generation, Node { level, ..node(id) })
}

#[test]
fn the_level_rises_once_all_binaries_know_it_and_older_ones_do_not_start() {
    let mut view = cluster(2, KNOWN);
    let next = KNOWN + 1;
    done(&mut view, &started(1, 1, next));
    let below = refused(&mut view, &Command::SetLevel { level: next });
    let node = NodeId(2);
    assert_eq!(below, Refusal::NodeBelow { node, level: KNOWN });
    done(&mut view, &started(2, 1, next));
    done(&mut view, &Command::SetLevel { level: next });
    let old = refused(&mut view, &started(1, 2, KNOWN));
    assert_eq!(old, Refusal::BinaryTooOld { level: next });
    let again = refused(&mut view, &Command::SetLevel { level: next });
    assert_eq!(again, Refusal::LevelNotAbove { level: next });
}

#[test]
fn commands_that_older_binaries_cannot_read_wait_for_the_level() {
    let mut view = cluster(4, 1);
    let later = [
        Command::Depart {
            node: NodeId(4),
            successor: None,
        },
        Command::SetBudget {
            node: NodeId(1),
            generation: Generation(0),
            history: 7,
        },
    ];
    for command in &later {
        let below = refused(&mut view, command);
        let needs = command.level();
        assert_eq!(below, Refusal::LevelBelow { needs, level: 1 });
    }
    done(&mut view, &Command::SetLevel { level: 2 });
    for command in &later {
        done(&mut view, command);
    }
}

#[test]
fn a_leaving_replica_is_taken_back_only_from_its_feature_level() {
    let placed_back = |level| {
        let mut view = cluster(4, level);
        let shard = ShardId(0);
        done(&mut view, &Command::ShardBegun { shard });
        let before = view.shards[0].clone();
        let home: Vec<NodeId> = before.replicas.iter().map(|r| r.node).collect();
        let mut away = home.clone();
        away[0] = *view.nodes.keys().find(|id| !home.contains(id)).unwrap();
        let mut place = |nodes: Vec<NodeId>| {
            let rows = vec![Placement {
                shard,
                nodes,
                preferred: None,
            }];
            let base = view.version;
            let placed = view.apply(&Command::Place { base, rows });
            (placed, view.shards[0].replicas == before.replicas)
        };
        place(away);
        place(home)
    };
    let refused = Outcome::Refused(Refusal::BadPlacement { shard: ShardId(0) });
    assert_eq!(placed_back(2), (refused, false));
    assert!(matches!(placed_back(3), (Outcome::Done { .. }, true)));
}

#[test]
fn a_placement_keeps_the_meaning_of_the_level_that_accepted_it() {
    let leaving = |level| {
        let mut view = cluster(4, level);
        let shard = ShardId(0);
        done(&mut view, &Command::ShardBegun { shard });
        let held = |node: &NodeId| view.shards[0].replica_on(*node).is_some();
        let (mut nodes, spare): (Vec<NodeId>, Vec<NodeId>) =
            view.nodes.keys().copied().partition(held);
        nodes[0] = spare[0];
        let rows = vec![Placement {
            shard,
            nodes,
            preferred: None,
        }];
        let base = view.version;
        done(&mut view, &Command::Place { base, rows });
        view.shards[0].leaving.len()
    };
    assert_eq!(leaving(1), 0);
    assert_eq!(leaving(2), 1);
}
