//! Conversions for topics and rules in the admin API.

use std::time::Duration;

use fanfare_types::end::EndReason;
use fanfare_types::gap::TrimmedBy;
use fanfare_types::id::ShardId;
use fanfare_types::message::Ack;
use fanfare_types::node::{NodeState, StoreState};
use fanfare_types::position::Epoch;
use fanfare_types::receipt::Reached;
use fanfare_types::rule::{Class, Html, PatternRules, RuleLayer, Rules, Slow, StateRule};

use super::history::page_limit;
use super::message::received_end;
use super::wire::Wire;
use super::{Malformed, required, topic};
use crate::pb::v1 as pb;
use crate::topics::{ListTopics, ListedShards, TopicInfo, TopicList, TopicRow};

/// Implements [`Wire`] for public enums, with `UNSPECIFIED` for `None`.
macro_rules! public_enums {
    ($($core:ident { $($name:ident),* })*) => { $(
        impl Wire<i32> for Option<$core> {
            fn to_wire(&self) -> i32 {
                match self {
                    None => pb::$core::Unspecified,
                    $(Some($core::$name) => pb::$core::$name,)*
                }
                .into()
            }

            fn from_wire(raw: i32) -> Result<Self, Malformed> {
                match pb::$core::try_from(raw) {
                    Ok(pb::$core::Unspecified) => Ok(None),
                    $(Ok(pb::$core::$name) => Ok(Some($core::$name)),)*
                    Err(_) => Err(Malformed::unknown("")),
                }
            }
        }
    )* };
}

public_enums! {
    Class { Durable, Ephemeral }
    Slow { CatchUp, Conflate }
    Html { Escape, Verbatim }
    NodeState { Active, Draining, Gone }
    StoreState { ReadWrite, DataLoss, Gone }
    TrimmedBy { Age, Count, Bytes, Budget }
    Ack { Committed, None }
    Reached { None, Ephemeral, Durable }
    EndReason { Done, Failed, Stopped, Abandoned }
    StateRule { Off, Shared, Own }
}

impl TryFrom<pb::Rules> for RuleLayer {
    type Error = Malformed;

    fn try_from(mut rules: pb::Rules) -> Result<Self, Malformed> {
        rules.forget_after = None;
        Ok(PatternRules::try_from(rules)?.rules)
    }
}

impl From<RuleLayer> for pb::Rules {
    fn from(layer: RuleLayer) -> Self {
        (&PatternRules::from(layer)).into()
    }
}

impl From<Rules> for pb::Defaults {
    fn from(rules: Rules) -> Self {
        let rules = Some(rules.to_layer().into());
        Self { rules }
    }
}

impl TryFrom<pb::Defaults> for Rules {
    type Error = Malformed;

    fn try_from(pb::Defaults { rules }: pb::Defaults) -> Result<Self, Malformed> {
        let layer = RuleLayer::try_from(required(rules, "rules")?)?;
        Ok(layer.over(&Self::default()))
    }
}

impl Wire<prost_types::Duration> for Duration {
    fn to_wire(&self) -> prost_types::Duration {
        prost_types::Duration {
            seconds: i64::try_from(self.as_secs()).unwrap_or(i64::MAX),
            // The value is below 10^9, so it fits.
            nanos: self.subsec_nanos() as i32,
        }
    }

    fn from_wire(raw: prost_types::Duration) -> Result<Self, Malformed> {
        let prost_types::Duration { seconds, nanos } = raw;
        let negative = |_| Malformed::new("", "must not be negative");
        let seconds = u64::try_from(seconds).map_err(negative)?;
        let nanos = u32::try_from(nanos).map_err(negative)?;
        if nanos >= 1_000_000_000 {
            return Err(Malformed::new("", "must have nanoseconds below 1000000000"));
        }
        Ok(Self::new(seconds, nanos))
    }
}

impl From<TopicRow> for pb::Topic {
    fn from(row: TopicRow) -> Self {
        Self {
            name: row.name.to_wire(),
            class: Some(row.class).to_wire(),
            epoch: row.epoch.0,
            start: Some(row.start.into()),
            head: Some(row.head.into()),
            bytes: row.bytes,
            rules: Some((&row.effective_rules()).into()),
            forgotten: row.forgotten.to_wire(),
            end: row.end.to_wire(),
            values: row.values,
            value_bytes: row.value_bytes,
            own: Some(row.own.into()),
        }
    }
}

impl TryFrom<pb::Topic> for TopicRow {
    type Error = Malformed;

    fn try_from(raw: pb::Topic) -> Result<Self, Malformed> {
        let rules: PatternRules = raw.rules.unwrap_or_default().try_into()?;
        Ok(Self {
            info: TopicInfo {
                name: topic(&raw.name, "name")?,
                class: required(Wire::from_field(raw.class, "class")?, "class")?,
                epoch: Epoch(raw.epoch),
                start: required(raw.start, "start")?.into(),
                head: required(raw.head, "head")?.into(),
                bytes: raw.bytes,
                rules: rules.rules.over(&Rules::default()),
            },
            forget_after: rules.forget_after,
            retain_last: rules.retain_last,
            max_payload: rules.max_payload,
            push_after: rules.push_delay(),
            newer_rules: Self::newer_rules_in(&rules),
            own: raw.own.unwrap_or_default().try_into()?,
            forgotten: Wire::from_field(raw.forgotten, "forgotten")?,
            end: received_end(raw.end),
            values: raw.values,
            value_bytes: raw.value_bytes,
        })
    }
}

impl TryFrom<pb::ListTopicsRequest> for ListTopics {
    type Error = Malformed;

    fn try_from(request: pb::ListTopicsRequest) -> Result<Self, Malformed> {
        let pb::ListTopicsRequest {
            pattern: which,
            page_size,
            page_token,
            allow_partial,
            skip_shards,
        } = request;
        let pattern = Wire::from_field(which, "pattern")?;
        // A page token is the last name of the previous page.
        let after = Wire::from_wire(page_token)
            .map_err(|_| Malformed::new("page_token", "is not a token of this call"))?;
        Ok(Self {
            pattern,
            after,
            limit: page_limit(page_size, "page_size")?,
            shards: ListedShards {
                allow_partial,
                skip: skip_shards.into_iter().map(ShardId).collect(),
            },
        })
    }
}

impl From<TopicList> for pb::ListTopicsResponse {
    fn from(list: TopicList) -> Self {
        Self {
            topics: list.topics.into_iter().map(Into::into).collect(),
            next_page_token: list.next_page_token.unwrap_or_default(),
            missing_shards: list.missing_shards.iter().map(|shard| shard.0).collect(),
        }
    }
}

impl TryFrom<pb::ListTopicsResponse> for TopicList {
    type Error = Malformed;

    fn try_from(raw: pb::ListTopicsResponse) -> Result<Self, Malformed> {
        let topics = raw.topics.into_iter().map(TopicRow::try_from);
        Ok(Self {
            topics: topics.collect::<Result<_, _>>()?,
            next_page_token: Some(raw.next_page_token).filter(|token| !token.is_empty()),
            missing_shards: raw.missing_shards.into_iter().map(ShardId).collect(),
        })
    }
}
