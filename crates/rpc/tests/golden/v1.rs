//! Version 1, as the release tagged `formats-1` wrote it: shard entries and snapshots, and metadata
//! commands and views.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fanfare_core::id::{ClusterId, DiskId, Generation, NodeId, ShardId};
use fanfare_core::message::{Ack, Content, Draft, Meta, Tags};
use fanfare_core::position::{Epoch, Offset, Position};
use fanfare_core::rule::{Class, CreatePolicy, Html, RuleLayer, RuleTable, Slow};
use fanfare_core::shard::{Batch, Command};
use fanfare_core::testing::{draft, ephemeral, keyed, topic};
use fanfare_core::view::{self, Addresses, Placement, View};
use fanfare_host::golden::Values;
use fanfare_rpc::convert::stored;

use crate::log::{Log, assert_log_matches_golden, begin, bootstrap};
use crate::values;

fn layer() -> RuleLayer {
    RuleLayer {
        class: Some(Class::Durable),
        retain_count: Some(3),
        retain_bytes: Some(100_000),
        retain_age: Some(Duration::from_millis(90_500)),
        slow: Some(Slow::Conflate),
        slow_lag: Some(7),
        dedup_age: Some(Duration::from_secs(30)),
        html: Some(Html::Verbatim),
    }
}

fn table() -> RuleTable {
    let mut table = RuleTable::default();
    table.version = 9;
    table.create = CreatePolicy::OnUse;
    table.max_topics = 5_000;
    assert!(table.put("scores.*".parse().unwrap(), layer()));
    assert!(table.put("live.>".parse().unwrap(), ephemeral()));
    table
}

/// Returns a draft with every optional field set.
fn rich() -> Draft {
    let tags = [("home", "2"), ("away", "1")];
    let tags = tags.map(|(key, value)| (key.to_owned(), value.to_owned()));
    Draft {
        content: Content {
            payload: Bytes::from_static(b"{\"home\": 2}"),
            meta: Arc::new(Meta {
                content_type: "application/json".parse().unwrap(),
                event: Some("score".parse().unwrap()),
                tags: Tags::new(tags).unwrap(),
            }),
        },
        key_age_ms: 12,
        ack: Ack::None,
        expect: Some(Position::NONE),
        ..keyed("scores.7", "", "goal-2")
    }
}

/// Returns a log with every command, ordered so that each has an effect.
fn log() -> Log {
    let place = |drafts| {
        Command::Place(Batch {
            wall_ms: 1_767_300_000_000,
            drafts,
        })
    };
    let commands = [
        ("begin", begin(1)),
        ("set_rules", Command::SetRules(table())),
        ("place_rich", place(vec![rich()])),
        (
            "place",
            place(vec![
                draft("news", "first"),
                keyed("scores.7", "a", "k"),
                keyed("scores.7", "a", "k"),
                draft("scores.7", "b"),
                draft("scores.7", "c"),
                draft("live.x", "no"),
            ]),
        ),
        (
            "create",
            Command::Create {
                topic: topic("made"),
                own: layer(),
            },
        ),
        ("delete", delete("made", None)),
        ("delete_other", delete("news", Some(Epoch(3)))),
        ("reserve_epochs", Command::ReserveEpochs(1_000)),
        (
            "trim",
            Command::Trim {
                topic: topic("scores.7"),
                epoch: Epoch(1_000_001),
                through: Offset(2),
            },
        ),
        ("tick", Command::Tick),
        ("set_level", Command::SetLevel(1)),
        ("repair", Command::Repair { seconds: 0 }),
        ("place_after", place(vec![keyed("news", "last", "z")])),
    ];
    let entry = |(n, (name, command)): (u64, _)| (name, 1_000 * n, command);
    (0..).zip(commands).map(entry).collect()
}

fn delete(name: &str, epoch: Option<Epoch>) -> Command {
    Command::Delete {
        topic: topic(name),
        epoch,
    }
}

#[test]
fn a_shards_log_gives_the_same_entries_chains_and_snapshot() {
    assert_log_matches_golden("v1", log());
}

fn addresses(n: u64) -> Addresses {
    Addresses {
        peer: format!("10.0.0.{n}:7070"),
        edge: format!("10.0.0.{n}:8080"),
        grpc: format!("10.0.0.{n}:9090"),
        ops: "127.0.0.1:9100".to_owned(),
    }
}

/// Returns metadata commands, ordered so that each has an effect.
fn commands() -> Vec<(&'static str, view::Command)> {
    use view::Command as C;
    let mut bootstrap = bootstrap(1, 3, 4);
    bootstrap.cluster = ClusterId(0xC0FFEE << 64);
    for node in &mut bootstrap.nodes {
        node.addresses = addresses(node.id.0);
    }
    let generation = Generation(5);
    vec![
        ("bootstrap", C::Bootstrap(bootstrap)),
        (
            "add_node",
            C::AddNode {
                name: "n4".to_owned(),
                disk: DiskId(4),
                level: 1,
                addresses: addresses(4),
                zone: None,
            },
        ),
        (
            "node_started",
            C::NodeStarted {
                node: NodeId(2),
                generation,
                disk: DiskId(2 << 100),
                level: 1,
                addresses: addresses(22),
            },
        ),
        ("shard_begun", C::ShardBegun { shard: ShardId(1) }),
        (
            "place",
            C::Place {
                base: 4,
                rows: vec![Placement {
                    shard: ShardId(1),
                    nodes: vec![NodeId(1), NodeId(2), NodeId(4)],
                    preferred: Some(NodeId(4)),
                }],
            },
        ),
        (
            "draining",
            C::Draining {
                node: NodeId(2),
                generation,
            },
        ),
        (
            "put_rule",
            C::PutRule {
                pattern: "scores.*".parse().unwrap(),
                rules: layer(),
            },
        ),
        (
            "put_other_rule",
            C::PutRule {
                pattern: ">".parse().unwrap(),
                rules: RuleLayer::default(),
            },
        ),
        (
            "delete_rule",
            C::DeleteRule {
                pattern: ">".parse().unwrap(),
            },
        ),
        (
            "set_create_policy",
            C::SetCreatePolicy {
                create: CreatePolicy::Explicit,
                max_topics: 77,
            },
        ),
        ("record_data_loss", C::RecordDataLoss { node: NodeId(3) }),
        ("remove_node", C::RemoveNode { node: NodeId(3) }),
        ("set_level", C::SetLevel { level: 1 }),
    ]
}

#[test]
fn metadata_commands_and_the_views_after_them_stay_readable() {
    let (mut view, mut views) = (View::empty(), Vec::new());
    let (mut of_commands, mut of_views) = (Values::new(), Values::new());
    for (n, (name, command)) in (0_u32..).zip(commands()) {
        view.apply(&command);
        of_commands.insert(
            name.to_owned(),
            stored::encode_view_command(&command).into(),
        );
        of_views.insert(format!("{n:02}_{name}"), stored::encode_view(&view).into());
        views.push(view.clone());
    }

    let old = values("v1", "view_commands.txt", &of_commands);
    assert_eq!(old.len(), commands().len());
    for (name, command) in commands() {
        let read = stored::decode_view_command(&old[name].clone().into());
        assert_eq!(read, Ok(command), "{name}");
    }
    for ((name, bytes), view) in values("v1", "view.txt", &of_views).into_iter().zip(views) {
        assert_eq!(stored::decode_view(&bytes.into()), Ok(view), "{name}");
    }
}
