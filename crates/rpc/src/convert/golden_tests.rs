//! Golden tests for the membership, publish and delivery messages of each format version. Nodes of
//! two releases can share a cluster, so the encoding must stay the same byte for byte.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fanfare_core::code::Code;
use fanfare_core::gap::{Answer, Gap, GapReason, Page, Policy, Resumed};
use fanfare_core::id::{ClusterId, DiskId, Generation, NodeId, ReplicaId, ShardId, Term};
use fanfare_core::link::{
    Attach, AttachId, Attached, EdgeMessage, Ended, LeaderMessage, Live, PublishReply,
    PublishRequest, ReadError, Redirect, Run, Verdict,
};
use fanfare_core::message::{Ack, Content, Draft, Key, Message, Meta};
use fanfare_core::placement::{self, Zones};
use fanfare_core::position::{Epoch, Offset, Position};
use fanfare_core::receipt::{Reached, Receipt, Refusal};
use fanfare_core::rule::{Class, Rules};
use fanfare_core::testing::{resumed, retain, topic};
use fanfare_core::view::{Bootstrap, Command, NewNode, Outcome, Replica, View};
use fanfare_host::golden::{self, Values};
use prost::Message as _;

use super::testing::round_trip;
use super::{link, membership, shard_topics};
use crate::members::{Adopt, AdoptError, Envelope, JoinError, ProposeError};
use crate::pb::peer as pb;
use crate::testing::{addresses, heartbeat, node_info};
use crate::topics::{Deletion, Preview};

fn values(file: &str, now: &Values) -> Values {
    let dir = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/golden");
    golden::values(&dir.join(file), now)
}

fn all(rows: Vec<(&str, Vec<u8>)>) -> Values {
    let named = rows
        .into_iter()
        .map(|(name, bytes)| (name.to_owned(), bytes));
    named.collect()
}

/// Decodes a message that an earlier release encoded.
fn decode_old<T: prost::Message + Default>(old: &Values, name: &str) -> T {
    T::decode(old[name].as_slice()).unwrap()
}

fn envelope() -> Envelope {
    Envelope {
        cluster: ClusterId(7 << 100),
        to: NodeId(2),
        from: NodeId(1),
        generation: Generation(3),
    }
}

fn adopt() -> Adopt {
    let (node, replica) = (NodeId(2), ReplicaId(2));
    let mut view = View::empty();
    view.apply(&Command::Bootstrap(Bootstrap {
        cluster: ClusterId(7 << 100),
        level: 2,
        payload_limit: 65_536,
        nodes: vec![NewNode {
            id: node,
            name: "n2".to_owned(),
            disk: DiskId(4 << 90),
            level: 2,
            addresses: addresses(),
            zone: None,
        }],
        meta: vec![Replica { id: replica, node }],
        shards: placement::first(&BTreeSet::from([node]), Zones::default(), 2),
    }));
    Adopt {
        cluster: ClusterId(7 << 100),
        node,
        disk: DiskId(4 << 90),
        view,
    }
}

fn proposed() -> Command {
    Command::ShardBegun { shard: ShardId(3) }
}

const WITHIN: Duration = Duration::from_millis(5_000);

#[test]
fn membership_messages_keep_their_encoding() {
    let call = membership::propose_to_pb(envelope(), &proposed(), WITHIN);
    let member = Err(AdoptError::Member {
        cluster: ClusterId(1),
        node: NodeId(2),
    });
    let done = Ok(Outcome::Done { version: 9 });
    let elsewhere = Err(ProposeError::NotLeader {
        leader: Some(NodeId(1)),
    });
    let joined = round_trip::<pb::JoinAnswer, Result<NodeId, JoinError>>;
    let response = round_trip::<pb::ProposeAnswer, Result<Outcome, ProposeError>>;
    let now = all(vec![
        ("adopt", round_trip::<pb::AdoptRequest, _>(adopt())),
        ("adopt_refused", round_trip::<pb::AdoptAnswer, _>(member)),
        ("beat", round_trip::<pb::Beat, _>(heartbeat())),
        ("card_empty", round_trip::<pb::Card, _>(node_info(false))),
        ("card_member", round_trip::<pb::Card, _>(node_info(true))),
        ("envelope", round_trip::<pb::Envelope, _>(envelope())),
        ("join_closed", joined(Err(JoinError::Closed))),
        ("join_taken", joined(Ok(NodeId(4)))),
        ("propose", call.encode_to_vec()),
        ("propose_done", response(done)),
        ("propose_elsewhere", response(elsewhere)),
    ]);
    let old = values("v1/members.txt", &now);
    assert_eq!(old, now);
    let decoded = membership::propose(decode_old(&old, "propose"));
    assert_eq!(decoded, Ok((envelope(), proposed(), WITHIN)));
}

fn content() -> Content {
    let meta = Meta {
        content_type: "application/json".parse().unwrap(),
        event: Some("score".parse().unwrap()),
        ..Meta::default()
    };
    Content {
        payload: Bytes::from_static(b"{\"home\": 2}"),
        meta: Arc::new(meta),
    }
}

fn request() -> PublishRequest {
    PublishRequest {
        seq: 5,
        stream: 6,
        run: 7,
        shard: ShardId(8),
        draft: Draft {
            topic: "news".parse().unwrap(),
            content: content(),
            key: Some(Key::new(Bytes::from_static(b"k1")).unwrap()),
            key_age_ms: 900,
            ack: Ack::Committed,
            expect: Some(Position::new(7, 41)),
        },
        timeout_ms: 5_000,
        in_order: false,
    }
}

fn verdicts() -> Vec<(&'static str, PublishReply)> {
    let receipt = Receipt {
        topic: "news".parse().unwrap(),
        position: Some(Position::new(7, 42)),
        class: Class::Durable,
        reached: Reached::Durable,
        duplicate: true,
        dedup_remaining_ms: Some(119_000),
        end_after_ms: None,
    };
    let refusal = Refusal::for_publish(Code::StorageFull, "the disk is full").retry_after(1_500);
    let redirect = Redirect {
        leader: Some(NodeId(3)),
        term: Term(9),
    };
    let verdicts = [
        ("verdict_placed", Verdict::Placed(receipt)),
        ("verdict_refused", Verdict::Refused(refusal)),
        ("verdict_reroute", Verdict::Reroute(redirect)),
    ];
    let response = |(name, verdict)| (name, PublishReply { seq: 5, verdict });
    verdicts.into_iter().map(response).collect()
}

fn edge_message() -> Vec<(&'static str, EdgeMessage)> {
    let attach = Attach {
        id: AttachId(1),
        shard: ShardId(2),
        topic: "news".parse().unwrap(),
        after: Some(Position::new(7, 41)),
    };
    vec![
        ("edge_attach", EdgeMessage::Attach(vec![attach])),
        ("edge_credit", EdgeMessage::Credit(65_536)),
        (
            "edge_detach",
            EdgeMessage::Detach(vec![AttachId(1), AttachId(2)]),
        ),
    ]
}

fn leader_message() -> Vec<(&'static str, LeaderMessage)> {
    let message = Message {
        position: Position::new(7, 42),
        wall_ms: 1_772_360_130_123,
        content: content(),
    };
    let run = Run {
        after: Position::new(7, 41),
        messages: vec![Arc::new(message)],
    };
    let attached = Attached {
        id: AttachId(1),
        term: Term(9),
        head: Position::new(7, 42),
        start: Position::new(7, 1),
        exists: true,
        policy: Policy::from(&Rules::default()),
        live: Live::Yes(run.clone()),
        last_deletion: 0,
        end: None,
    };
    let digest = LeaderMessage::Digest {
        shard: ShardId(2),
        count: 3,
        sum: 4,
    };
    let gone = Ended::NotLeader(Redirect::default());
    vec![
        ("leader_attached", LeaderMessage::Attached(attached)),
        ("leader_digest", digest),
        ("leader_ended", LeaderMessage::Ended(AttachId(1), gone)),
        (
            "leader_run",
            LeaderMessage::Run(AttachId(1), run, Duration::ZERO),
        ),
    ]
}

#[test]
fn link_messages_keep_their_encoding() {
    let mut now = vec![("draft", link::request_to_pb(&request()).encode_to_vec())];
    for (name, message) in verdicts() {
        now.push((name, round_trip::<pb::Verdict, _>(message)));
    }
    for (name, message) in edge_message() {
        now.push((name, round_trip::<pb::EdgeWord, _>(message)));
    }
    for (name, message) in leader_message() {
        now.push((name, round_trip::<pb::LeaderWord, _>(message)));
    }
    let now = all(now);
    let old = values("v1/links.txt", &now);
    assert_eq!(old, now);
    let draft = link::request(
        decode_old(&old, "draft"),
        &mut super::content::MetaCache::default(),
    );
    assert_eq!(draft, Ok(request()));
}

#[test]
fn the_messages_of_level_9_keep_their_encoding() {
    let mut beat = heartbeat();
    beat.free_bytes = Some(15);
    (beat.replicas[0].bytes, beat.replicas[0].damaged) = (14, true);
    let deletion = Deletion {
        topic: topic("news"),
        epoch: Epoch(7),
        offsets: vec![Offset(3), Offset(41)],
        announce: true,
    };
    let (before, head) = (Position::new(7, 40), Position::new(7, 42));
    let page = Page {
        gap: Some(Gap {
            missed: Some(1),
            ..Gap::new(GapReason::Deleted, before, before.next())
        }),
        messages: Vec::new(),
        head,
        start: Position::new(7, 1),
        last_deletion: 90,
        trimmed_wall_ms: Some(1_772_360_130_123),
    };
    let resumed = Resumed {
        last_deletion: 90,
        ..resumed(Answer::Latest, head)
    };
    let attached = LeaderMessage::Attached(Attached {
        id: AttachId(1),
        term: Term(9),
        head,
        start: Position::new(7, 1),
        exists: true,
        policy: Policy::default(),
        live: Live::No,
        last_deletion: 90,
        end: None,
    });
    let preview = shard_topics::weigh_to_pb(ShardId(2), &Preview::Defaults(retain(5)));
    let now = all(vec![
        ("attached", round_trip::<pb::LeaderWord, _>(attached)),
        ("beat", round_trip::<pb::Beat, _>(beat)),
        (
            "deletion",
            round_trip::<pb::DeletionRequest, _>((ShardId(2), deletion)),
        ),
        (
            "deletion_done",
            round_trip::<pb::DeletionAnswer, Result<u64, ReadError>>(Ok(2)),
        ),
        (
            "page",
            round_trip::<pb::PageAnswer, Result<Page, ReadError>>(Ok(page)),
        ),
        ("preview_defaults", preview.encode_to_vec()),
        (
            "resumed",
            round_trip::<pb::StandResult, Result<Resumed, ReadError>>(Ok(resumed)),
        ),
    ]);
    assert_eq!(values("v9/links.txt", &now), now);
}
