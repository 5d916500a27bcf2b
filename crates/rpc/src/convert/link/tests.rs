//! Round-trip tests for the messages on links between nodes.

use fanfare_core::id::Term;
use fanfare_core::link::{ReadError, ResumeRequest};
use fanfare_core::message::{Content, Message};
use fanfare_core::position::{Epoch, Offset, Position};
use fanfare_core::rule::Rules;
use fanfare_core::shard::RuleChange;
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;

use super::*;
use crate::convert::shard_topics;
use crate::convert::testing::{self as any_of, id, made, number, over_the_wire, round_trip};
use crate::topics::{Deletion, Preview, TopicCommand, TopicInfo, TopicRow};
use std::sync::Arc;
use std::time::Duration;

fn attached() -> impl Strategy<Value = Attached> {
    let live = option::of(any_of::run()).prop_map(|run| run.map_or(Live::No, Live::Yes));
    made!(Attached {
        id: id(AttachId),
        term: id(Term),
        head: any_of::position(),
        start: any_of::position(),
        exists: any::<bool>(),
        policy: any_of::policy(),
        last_deletion: number(),
        end: any_of::end(),
        live: live
    })
}

fn leader_message() -> impl Strategy<Value = LeaderMessage> {
    let ended = prop_oneof![
        any_of::redirect().prop_map(Ended::NotLeader),
        Just(Ended::Lagging),
        Just(Ended::StreamEnded),
        Just(Ended::TopicNotFound),
        Just(Ended::Overloaded),
    ];
    prop_oneof![
        attached().prop_map(LeaderMessage::Attached),
        (any::<u64>(), any_of::run(), any::<u64>()).prop_map(|(id, run, us)| {
            LeaderMessage::Run(AttachId(id), run, Duration::from_micros(us))
        }),
        (any::<u64>(), ended).prop_map(|(id, why)| LeaderMessage::Ended(AttachId(id), why)),
        made!(LeaderMessage::Digest {
            shard: id(ShardId),
            count: number(),
            sum: number()
        }),
    ]
}

fn edge_message() -> impl Strategy<Value = EdgeMessage> {
    let attach = made!(Attach {
        id: id(AttachId),
        shard: id(ShardId),
        topic: any_of::topic(),
        after: option::of(any_of::position())
    });
    prop_oneof![
        vec(attach, 0..4).prop_map(EdgeMessage::Attach),
        vec(any::<u64>().prop_map(AttachId), 0..4).prop_map(EdgeMessage::Detach),
        any::<u64>().prop_map(EdgeMessage::Credit),
    ]
}

fn read_error() -> impl Strategy<Value = ReadError> {
    prop_oneof![
        any_of::redirect().prop_map(ReadError::Reroute),
        any_of::refusal().prop_map(ReadError::Refused),
    ]
}

fn topic_command() -> impl Strategy<Value = TopicCommand> {
    let epoch = option::of(id(Epoch));
    prop_oneof![
        (any_of::topic(), any_of::layer())
            .prop_map(|(name, rules)| TopicCommand::Create { name, rules }),
        (any_of::topic(), epoch).prop_map(|(name, epoch)| TopicCommand::Delete { name, epoch }),
        (any_of::topic(), any_of::layer(), any::<bool>())
            .prop_map(|(name, rules, whole)| TopicCommand::SetOwn { name, rules, whole }),
        any_of::topic().prop_map(|name| TopicCommand::Get { name }),
        made!(TopicCommand::List {
            pattern: option::of(any_of::pattern()),
            after: option::of(any_of::topic()),
            limit: any::<u32>()
        }),
    ]
}

fn topic_info() -> impl Strategy<Value = TopicRow> {
    let info = made!(TopicInfo {
        name: any_of::topic(),
        class: any_of::class(),
        epoch: id(Epoch),
        start: any_of::position(),
        head: any_of::position(),
        bytes: number(),
        rules: any_of::layer().prop_map(|layer| layer.over(&Rules::default()))
    });
    made!(TopicRow {
        info: info,
        forget_after: any_of::age(),
        own: any_of::layer(),
        forgotten: any_of::age(),
        retain_last: proptest::option::of(number()),
        push_after: proptest::option::of(number().prop_map(Duration::from_nanos)),
        max_payload: proptest::option::of(number()),
        end: any_of::end(),
        values: number(),
        value_bytes: number(),
        newer_rules: any_of::pattern_rules()
    })
}

proptest! {
    #[test]
    fn drafts_round_trip(
        n in any::<[u64; 2]>(), run in any::<u32>(), shard in any::<u32>(),
        timeout_ms in any::<u32>(), draft in any_of::draft(), in_order in any::<bool>(),
    ) {
        let sent = PublishRequest {
            seq: n[0], stream: n[1], run, shard: ShardId(shard), draft, timeout_ms,
            in_order,
        };
        let raw = over_the_wire(&request_to_pb(&sent));
        prop_assert_eq!(request(raw, &mut MetaCache::default()), Ok(sent));
    }

    #[test]
    fn verdicts_round_trip(seq in any::<u64>(), verdict in prop_oneof![
        any_of::receipt().prop_map(Verdict::Placed),
        any_of::refusal().prop_map(Verdict::Refused),
        any_of::redirect().prop_map(Verdict::Reroute),
    ]) {
        round_trip::<pb::Verdict, _>(PublishReply { seq, verdict });
    }

    #[test]
    fn edge_messages_round_trip(sent in edge_message()) {
        round_trip::<pb::EdgeWord, _>(sent);
    }

    #[test]
    fn leader_messages_round_trip(sent in leader_message()) {
        round_trip::<pb::LeaderWord, _>(sent);
    }

    #[test]
    fn resume_requests_round_trip(
        topic in any_of::topic(), since in any_of::since(), poll in any::<bool>(),
        min_position in option::of(any_of::position()),
    ) {
        round_trip::<pb::StandRequest, _>(ResumeRequest { topic, since, poll, min_position });
    }

    #[test]
    fn responses_round_trip(sent in proptest::result::maybe_ok(any_of::resumed(), read_error())) {
        round_trip::<pb::StandResult, _>(sent);
    }

    #[test]
    fn pages_round_trip(sent in proptest::result::maybe_ok(any_of::page(), read_error())) {
        round_trip::<pb::PageAnswer, _>(sent);
    }

    #[test]
    fn topic_commands_round_trip(shard in any::<u32>(), sent in topic_command()) {
        round_trip::<pb::TopicsRequest, _>((ShardId(shard), sent));
    }

    #[test]
    fn deletions_round_trip(
        shard in any::<u32>(), topic in any_of::topic(), epoch in id(Epoch),
        offsets in vec(id(Offset), 0..4), announce in any::<bool>(),
        response in proptest::result::maybe_ok(number(), read_error()),
    ) {
        let deletion = Deletion { topic, epoch, offsets, announce };
        round_trip::<pb::DeletionRequest, _>((ShardId(shard), deletion));
        round_trip::<pb::DeletionAnswer, _>(response);
    }

    #[test]
    fn previews_round_trip(shard in id(ShardId), sent in prop_oneof![
        any_of::layer().prop_map(Preview::Defaults),
        (any_of::pattern(), option::of(any_of::pattern_rules()))
            .prop_map(|(pattern, rules)| Preview::Rules(RuleChange::Pattern(pattern, rules))),
    ]) {
        let raw = over_the_wire(&shard_topics::weigh_to_pb(shard, &sent));
        prop_assert_eq!(shard_topics::weigh(raw), Ok((shard, sent)));
    }

    #[test]
    fn topics_round_trip(sent in proptest::result::maybe_ok(vec(topic_info(), 0..3), read_error())) {
        round_trip::<pb::TopicsAnswer, _>(sent);
    }
}

#[test]
fn messages_with_equal_descriptions_share_them() {
    let message = |offset| fanfare_core::testing::message(Position::new(7, offset), "x");
    let raw = [1, 2].map(|offset| content::message_to_pb(&message(offset)));
    let read = content::messages(raw.to_vec(), &mut MetaCache::default()).unwrap();
    let shared = Arc::ptr_eq(&read[0].content.meta, &read[1].content.meta);
    assert!(shared);
}

/// Operators read these field paths, so tables must produce the same ones as handwritten code.
#[test]
fn errors_keep_their_field_paths() {
    fn wrong<T: TryFrom<Raw, Error = Malformed>, Raw>(raw: Raw) -> String {
        T::try_from(raw).err().unwrap().field.into_owned()
    }
    let some = Some(crate::pb::stored::Position::default());
    let attached = |head, policy| pb::Attached {
        head,
        start: some,
        policy,
        ..Default::default()
    };
    assert_eq!(wrong::<Attached, _>(attached(None, None)), "head");
    assert_eq!(wrong::<Attached, _>(attached(some, None)), "policy");
    let policy = Some(pb::Policy::default());
    assert_eq!(wrong::<Attached, _>(attached(some, policy)), "class");
    let page = pb::Page {
        gap: Some(pb::Gap::default()),
        ..Default::default()
    };
    assert_eq!(wrong::<fanfare_core::gap::Page, _>(page), "gap.reason");
    let create = |name: &str, class| {
        let rules = crate::pb::stored::RuleLayer {
            class,
            ..Default::default()
        };
        let create = pb::topics_request::Create {
            name: name.to_owned(),
            rules: Some(rules),
        };
        let command = Some(pb::topics_request::Command::Create(create));
        let raw = pb::TopicsRequest { shard: 1, command };
        <(ShardId, TopicCommand)>::try_from(raw).unwrap_err().field
    };
    assert_eq!(create("", 1), "create.name");
    assert_eq!(create("news", 9), "class");
}

#[test]
fn runs_of_one_link_share_metadata_and_have_no_spare_capacity() {
    let mut metas = MetaCache::default();
    let [first, second, other] = ["ann", "ann", "bob"].map(|author| {
        let mut content = Content::system("score", "1".to_owned());
        content.sign(Some(author.into()));
        let message = Message {
            position: Position::new(1, 2),
            wall_ms: 0,
            content,
        };
        let run = Run {
            after: Position::new(1, 1),
            messages: vec![Arc::new(message)],
        };
        let sent = LeaderMessage::Run(AttachId(1), run, Duration::ZERO);
        let Ok(LeaderMessage::Run(_, run, _)) = super::leader_message(sent.into(), &mut metas)
        else {
            panic!("the run was not decoded");
        };
        assert_eq!(run.messages.capacity(), 1);
        Arc::clone(&run.messages[0].content.meta)
    });
    assert!(Arc::ptr_eq(&first, &second));
    assert_eq!(other.by(), Some("bob"));
}
