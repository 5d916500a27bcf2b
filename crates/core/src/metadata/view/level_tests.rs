//! Tests of clusters that run two releases: which commands wait, are refused, or keep their
//! meaning.

use crate::id::{Generation, NodeId, ShardId};
use crate::level::*;
use crate::testing::{
    cluster_at, depart, done, home_and_away, node, place_on, refused, started_with,
};
use crate::view::{Command, Node, Outcome, Refusal, View};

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
        depart(4, None),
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
fn a_moved_replica_is_listed_as_leaving_and_taken_back_only_from_their_feature_levels() {
    let shard = ShardId(0);
    let moved = |level| {
        let mut view = cluster(4, level);
        done(&mut view, &Command::ShardBegun { shard });
        let before = view.shards[0].replicas.clone();
        let (home, away) = home_and_away(&view);
        view.apply(&place_on(&view, 0, &away));
        let leaving = view.shards[0].leaving.len();
        let back = view.apply(&place_on(&view, 0, &home));
        (leaving, back, view.shards[0].replicas == before)
    };
    assert!(matches!(moved(1), (0, Outcome::Done { .. }, false)));
    let refused = Outcome::Refused(Refusal::BadPlacement { shard });
    assert_eq!(moved(2), (1, refused, false));
    assert!(matches!(moved(3), (1, Outcome::Done { .. }, true)));
}
