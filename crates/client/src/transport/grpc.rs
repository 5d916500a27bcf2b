//! A session over gRPC.

use fanfare_protocol::json::{Reason, Received, ReceivedGap, ReceivedMessage};
use fanfare_protocol::pattern::{PatternGap, PatternItem};
use fanfare_protocol::spelling::{AnswerKind, Named};
use fanfare_rpc::client::{Events, PublicClient};
use fanfare_rpc::public::{Start, SubscribeRequest};
use fanfare_rpc::received::{
    GrpcAnswer, GrpcEvent, GrpcItem, GrpcPatternEvent, GrpcPatternItem, GrpcReason,
};
use fanfare_types::presence::Join;

use super::{Attached, SessionEvent, SessionRequest, TopicEnd, pattern};
use crate::machine::authorize;
use crate::server_error::Ending;

pub(crate) struct Grpc {
    events: Events,
    has_pattern: bool,
    /// The node accepted a join with the call, and that has not been reported yet.
    joined: bool,
}

pub(super) async fn open(client: PublicClient, wanted: SessionRequest) -> Result<Grpc, Ending> {
    let client = authorize(client, wanted.authorization.as_deref())?;
    // In this call a start overrides the cursor, so topics that the cursor may contain get none.
    let resumes = wanted.cursor.is_some();
    let start = |(topic, since)| Start {
        since: (!resumes || wanted.fresh.contains(&topic)).then_some(since),
        topic,
        min_position: None,
    };
    let joined = wanted.join.is_some();
    let join = wanted.join.map(|join| Join {
        topic: join.topic,
        member: join.member,
        guest: join.guest,
        data: join.data.map(|data| data.to_string()),
        data_age_ms: join.data_age_ms,
        data_set_ms: join.data_set_ms,
    });
    let request = SubscribeRequest {
        topics: wanted.topics.into_iter().map(start).collect(),
        patterns: wanted.pattern.iter().cloned().collect(),
        cursor: None,
        heartbeat: Some(wanted.heartbeat),
        cursors: true,
        joins: join.into_iter().collect(),
        client: None,
    };
    let sent = wanted.server_clock.stamp();
    let events = client.subscribe(request, wanted.cursor).await?;
    wanted.server_clock.on_report(sent, events.time_ms);
    Ok(Grpc {
        events,
        has_pattern: wanted.pattern.is_some(),
        joined,
    })
}

impl Grpc {
    pub(super) async fn next(&mut self) -> Result<SessionEvent, Ending> {
        if std::mem::take(&mut self.joined) {
            return Ok(SessionEvent::Joined(self.events.data_set_ms));
        }
        let event = match self.has_pattern {
            true => self.events.next_of_pattern().await?,
            false => self.events.next().await?.map(GrpcPatternEvent::Session),
        };
        let event = match event {
            Some(GrpcPatternEvent::Session(event)) => event,
            Some(GrpcPatternEvent::Subscribed {
                recovered,
                leaves_out,
                cursor,
            }) => {
                return pattern::attached(recovered, leaves_out, cursor);
            }
            Some(GrpcPatternEvent::Items { items, cursor }) => {
                return Ok(pattern::batch(
                    items.into_iter().map(pattern_item),
                    cursor,
                    false,
                ));
            }
            None => return Err(Ending::Cut("the stream ended".to_owned())),
        };
        Ok(match event {
            GrpcEvent::Subscribed(subscribed) => {
                let attached = Attached {
                    topic: subscribed.topic,
                    answer: match subscribed.answer {
                        Some(GrpcAnswer::Recovered) => AnswerKind::Recovered.into(),
                        Some(GrpcAnswer::Gap) => AnswerKind::Gap.into(),
                        Some(GrpcAnswer::Latest) => AnswerKind::Latest.into(),
                        None => Named::Other("other".to_owned()),
                    },
                    from: subscribed.from,
                    head: subscribed.head,
                };
                SessionEvent::Attached(attached, subscribed.cursor, subscribed.slow_lag)
            }
            GrpcEvent::Items { items, cursor } => {
                SessionEvent::Items(items.into_iter().map(received).collect(), cursor)
            }
            GrpcEvent::Ended { topic, end, .. } => SessionEvent::Left(TopicEnd::ended(topic, end)),
            GrpcEvent::Heartbeat | GrpcEvent::Other => SessionEvent::Alive,
            GrpcEvent::Disconnect(end) => return Err(end.into()),
        })
    }
}

pub(crate) fn received(item: GrpcItem) -> Received {
    match item {
        GrpcItem::Message(topic, message) => Received::Message(ReceivedMessage { topic, message }),
        GrpcItem::Gap(gap) => Received::Gap(ReceivedGap {
            topic: gap.topic,
            reason: reason(gap.reason),
            from: gap.from,
            to: gap.to,
            missed: gap.missed,
        }),
        GrpcItem::Other => Received::Other("other".to_owned()),
    }
}

fn pattern_item(item: GrpcPatternItem) -> PatternItem {
    match item {
        GrpcPatternItem::Topic(item) => PatternItem::Topic(received(item)),
        GrpcPatternItem::Gap(pattern, why) => PatternItem::Gap(PatternGap {
            pattern,
            reason: reason(why),
        }),
    }
}

fn reason(reason: GrpcReason) -> Reason {
    match reason {
        GrpcReason::Known(known) => known.into(),
        GrpcReason::TrimmedByOther => Reason::Trimmed(None),
        GrpcReason::Other(number) => Reason::Other(format!("reason_{number}")),
    }
}
