//! Conversions for pattern links and searches.

use std::sync::Arc;

use fanfare_core::id::ShardId;
use fanfare_core::link::ReadError;
use fanfare_core::name::TopicPattern;
use fanfare_core::pattern_link::{
    Baseline, Follow, FollowUpdate, Followed, MatchRequest, Matched, MatchedItem, Matches,
    PatternRun, ReplayTime, ShardPlace, ShardReplay, SingleEvent,
};

use super::content::{MetaCache, message, message_to_pb};
use super::wire::{Required, Wire, wire, wire_inner, wire_oneof};
use super::{Malformed, required, topic};
use crate::pb::peer as pb;
use crate::pb::peer::{followed_event, head_result, match_response, matched, pattern_event};

wire! {
    ShardPlace = pb::ShardPlace { repaired, index, note }
    MatchRequest = pb::MatchRequest { shard, pattern, after, until, min_index, limit, bytes, replay }
    ShardReplay = pb::ShardReplay { time, baseline }
    ReplayTime = pb::ReplayTime { wall_ms, age_ms }
    Baseline = pb::Baseline { repaired, index, running_ms, rules_version, floor, forgotten_index }
    Matches = pb::Matches { gap, items, through, more, read_at, baseline }
    Result<Matches, ReadError> as result = pb::MatchResponse { result in Required }
    Result<ShardPlace, ReadError> as result = pb::HeadResult { result in Required }

    Follow = pb::FollowShard { shard, after }
    (u64, TopicPattern) as (number, pattern) = pb::NumberedPattern { number, pattern }
    FollowUpdate = pb::FollowUpdate { removed, added, shards }
    (u64, Vec<u32>) as (number, items) = pb::PatternItems { number, items }
    PatternRun = pb::PatternRun { shard, items, matches, skipped, through, newest }
    Followed as event = pb::FollowedEvent { event in Required }

    SingleEvent as event = pb::PatternEvent { event in Required }
    (ShardId, ShardPlace) as (shard, at) = pattern_event::Reached { shard, at }
    Vec<(ShardId, ShardPlace)> as shards = pattern_event::Progress { shards }
}

wire_oneof! {
    Result<Matches, ReadError> = match_response::Result { values { Ok = Matches, Err = None } }
    Result<ShardPlace, ReadError> = head_result::Result { values { Ok = Head, Err = None } }
    Followed = followed_event::Event {
        fields {
            start: Start { shard, at }
            erased: Erased { shard, through, patterns }
            ended: Ended { shard, why }
        }
        values { Run = Run }
    }
    SingleEvent = pattern_event::Event {
        fields {
            start: Start { shard, at }
            run: Run { shard, items, through }
            erased: Erased { shard, through }
            ended: Ended { shard, why }
        }
        values { Progress = Progress }
    }
}

wire_inner! { required: ShardPlace = pb::ShardPlace, ReadError = pb::NoRead, Baseline = pb::Baseline }

/// The list is converted as a whole, so that its messages share equal metadata.
impl Wire<Vec<pb::Matched>> for Vec<Matched> {
    fn to_wire(&self) -> Vec<pb::Matched> {
        let encode = |Matched { entry, topic, item }: &Matched| pb::Matched {
            entry: *entry,
            topic: topic.to_wire(),
            item: Some(match item {
                MatchedItem::Message(one) => matched::Item::Message(message_to_pb(one)),
                MatchedItem::Gap(gap) => matched::Item::Gap(gap.into()),
            }),
        };
        self.iter().map(encode).collect()
    }

    fn from_wire(raw: Vec<pb::Matched>) -> Result<Self, Malformed> {
        let mut metas = MetaCache::default();
        // `collect` would reuse the much larger allocation of `raw`.
        let mut all = Self::with_capacity(raw.len());
        for raw in raw {
            all.push(Matched {
                entry: raw.entry,
                topic: topic(&raw.topic, "topic")?,
                item: match required(raw.item, "item")? {
                    matched::Item::Message(mut one) => {
                        // A cached message must not keep the whole receive buffer alive.
                        one.payload = bytes::Bytes::copy_from_slice(&one.payload);
                        MatchedItem::Message(Arc::new(message(one, &mut metas)?))
                    }
                    matched::Item::Gap(gap) => MatchedItem::Gap(gap.try_into()?),
                },
            });
        }
        Ok(all)
    }
}
