//! Round-trip tests for the messages of the public API.

use std::time::Duration;

use fanfare_core::link::Run;
use fanfare_core::rule::RuleLayer;
use fanfare_core::seek::{Before, StartAt};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use prost::Message as _;

use super::*;
use crate::convert::testing::{self as any_of, over_the_wire, round_trip};
use crate::items::{encode_gap, encode_run};
use crate::public::{HistoryRange, HistoryRequest, Start, SubscribeRequest};
use crate::received::{GrpcGap, GrpcReason};

proptest! {
    #[test]
    fn drafts_round_trip(sent in any_of::draft()) {
        let raw = over_the_wire(&pb::Draft::from(sent.clone()));
        prop_assert_eq!(draft(raw, |_, _| 1_000), Ok(sent));
    }

    #[test]
    fn a_stream_shares_metadata_only_if_it_is_equal(
        first in any_of::draft(),
        other in any_of::draft(),
        field in 0..4,
    ) {
        let (first, other) = (pb::Draft::from(first), pb::Draft::from(other));
        let mut second = first.clone();
        match field {
            0 => second.content_type = other.content_type,
            1 => second.event = other.event,
            2 => second.tags = other.tags,
            _ => second.payload = other.payload,
        }
        let mut last = None;
        for raw in [first, second] {
            let name = raw.topic.parse().unwrap();
            prop_assert_eq!(next_draft(name, raw.clone(), 1_000, &mut last), draft(raw, |_, _| 1_000));
        }
    }

    #[test]
    fn receipts_round_trip(sent in any_of::receipt()) {
        round_trip::<pb::Receipt, _>(sent);
    }

    #[test]
    fn messages_round_trip(topic in any_of::topic(), sent in any_of::message()) {
        let raw = over_the_wire(&message_to_pb(&topic, &sent));
        let (of, read) = message_from_pb(raw).unwrap();
        // Message equality ignores the author, so compare it separately.
        prop_assert_eq!(read.content.meta.by(), sent.content.meta.by());
        prop_assert_eq!((of, read), (topic, sent));
    }

    #[test]
    fn gaps_round_trip(topic in any_of::topic(), sent in any_of::gap()) {
        let raw = over_the_wire(&gap_to_pb(&topic, &sent));
        let Gap { reason, from, to, missed } = sent;
        let reason = GrpcReason::Known(reason);
        prop_assert_eq!(raw.try_into(), Ok(GrpcGap { topic, reason, from, to, missed }));
    }

    #[test]
    fn rules_round_trip(sent in any_of::layer()) {
        round_trip::<pb::Rules, RuleLayer>(sent);
    }

    #[test]
    fn subscribe_requests_round_trip(
        topics in proptest::collection::btree_map(
            any_of::topic(), option::of(any_of::since()), 1..4,
        ),
        heartbeat in option::of(5_000..=55_000_u64), cursors in any::<bool>(),
        at in any_of::position(),
    ) {
        let mut cursor = fanfare_core::cursor::Cursor::default();
        cursor.set(7, at);
        let start = |(topic, since): (_, Option<fanfare_core::gap::Since>)| {
            Start { topic, since: since.map(Into::into), min_position: None }
        };
        let sent = SubscribeRequest {
            patterns: vec!["orders.>".parse().unwrap()],
            topics: topics.into_iter().map(start).collect(),
            cursor: Some(cursor),
            heartbeat: heartbeat.map(Duration::from_millis),
            cursors,
            joins: Vec::new(),
            client: Some("shop".to_owned()),
        };
        round_trip::<pb::SubscribeRequest, _>(sent);
    }

    #[test]
    fn page_requests_round_trip(
        topic in any_of::topic(), after in option::of(any_of::position()),
        time_ms in 0..1_u64 << 45, limit in 1..=1_000_u32, min_position in option::of(any_of::position()),
        wait in 0..=50_000_u64,
    ) {
        let wait = Duration::from_millis(wait);
        let range = after.map_or(HistoryRange::Earliest, HistoryRange::After);
        let sent = HistoryRequest { topic, range, limit, min_position, wait };
        round_trip::<pb::PageRequest, _>(sent.clone());
        let before = after.map_or(Before::End, Before::Position);
        let backward = [before, Before::Time(time_ms)].map(HistoryRange::Before);
        for range in backward.into_iter().chain([HistoryRange::Time(time_ms)]) {
            let sent = HistoryRequest { range, wait: Duration::ZERO, ..sent.clone() };
            round_trip::<pb::PageRequest, _>(sent);
        }
    }

    /// A resume may start inside a run and frames have a size limit, so any slice must hold whole
    /// items.
    #[test]
    fn encoded_runs_are_cut_between_messages(
        topic in any_of::topic(), messages in vec(any_of::message().prop_map(Arc::new), 0..8),
        skip in 0..10_usize, take in 0..10_usize, gap in any_of::gap(),
    ) {
        let after = Position::new(1, 0);
        let encoded = encode_run(&topic, &Run { after, messages: messages.clone() });
        prop_assert_eq!(encoded.len(), messages.len());
        let joined = [encode_gap(&topic, &gap), encoded.cut(skip, take)].concat();
        let items = pb::Items::decode(joined.as_slice()).unwrap().items;
        let gap = pb::item::Item::Gap(gap_to_pb(&topic, &gap));
        let cut = messages.iter().skip(skip).take(take);
        let cut = cut.map(|message| pb::item::Item::Message(message_to_pb(&topic, message)));
        let expected: Vec<_> = std::iter::once(gap)
            .chain(cut)
            .map(|item| pb::Item { item: Some(item) })
            .collect();
        prop_assert_eq!(items, expected);
    }
}

#[test]
fn a_time_is_sent_so_that_older_nodes_refuse_it() {
    let start = Start {
        topic: "news".parse().unwrap(),
        since: Some(StartAt::Time(1_772_360_130_123)),
        min_position: None,
    };
    let sent = pb::Start::from(start.clone());
    assert_eq!(Start::try_from(sent.clone()), Ok(start));
    let wrong = |change: fn(&mut pb::Start)| {
        let mut sent = sent.clone();
        change(&mut sent);
        Start::try_from(sent).unwrap_err().field
    };
    // This is what an older node sees, which does not know the field.
    assert_eq!(wrong(|sent| sent.time = None), "after");
    assert_eq!(wrong(|sent| sent.first = true), "time");
    assert_eq!(wrong(|sent| sent.at = Some(pb::start::At::Last(5))), "time");
    assert_eq!(wrong(|sent| sent.time.as_mut().unwrap().nanos = -1), "time");
}

#[test]
fn first_is_sent_so_that_older_nodes_refuse_it() {
    let start = Start {
        topic: "news".parse().unwrap(),
        since: Some(fanfare_core::gap::Since::FIRST.into()),
        min_position: None,
    };
    let sent = pb::Start::from(start.clone());
    let with = |at, first| {
        Start::try_from(pb::Start {
            at,
            first,
            ..sent.clone()
        })
    };
    assert_eq!(with(sent.at, true), Ok(start.clone()));
    assert_eq!(with(None, true), Ok(start));
    // This is what an older node sees, which does not know the field.
    assert_eq!(with(sent.at, false).unwrap_err().field, "after");
    assert_eq!(
        with(Some(pb::start::At::Latest(true)), true)
            .unwrap_err()
            .field,
        "first"
    );

    let page = pb::PageRequest {
        topic: "news".to_owned(),
        first: true,
        ..pb::PageRequest::default()
    };
    let read = HistoryRequest::try_from(page).unwrap();
    let first = HistoryRange::After(fanfare_core::position::Position::NONE);
    assert_eq!(read.range, first);
    assert_eq!(
        HistoryRequest::try_from(pb::PageRequest::from(read.clone())),
        Ok(read)
    );
}
