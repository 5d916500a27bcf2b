//! Determines where a subscription starts: from the relay's tail if possible, and otherwise by
//! asking the topic's leader.

use std::time::Duration;

use fanfare_core::cursor::Cursor;
use fanfare_core::gap::{Resumed, Since};
use fanfare_core::injected::bug;
use fanfare_core::link::ResumeRequest;
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_core::receipt::Refusal;
use fanfare_core::seek::StartAt;
use futures_util::future::try_join_all;

use super::common::Common;
use super::sink::Source;
use crate::relay::Lease;

/// The CPU time that the simulator charges for parsing, authorizing and starting a subscription.
pub(super) const ATTACH_COST: Duration = Duration::from_micros(200);

/// A topic to read, and where to start in it.
#[derive(Clone, Debug)]
pub struct TopicStart {
    pub topic: TopicName,
    /// Where to start if the client's cursor does not contain the topic. `None` means at the head.
    pub from: Option<StartAt>,
    /// Delays the response until the topic has reached this position.
    pub min_position: Option<Position>,
}

impl TopicStart {
    /// Returns where the subscription starts. That is after the topic's position in `cursor` if
    /// there is one, otherwise at `from`, and otherwise at the head.
    pub(crate) fn since(&self, cursor: Option<&Cursor>) -> StartAt {
        let processed = cursor.and_then(|cursor| cursor.get(&self.topic));
        let since = processed.map(|at| Since::After(at).into()).or(self.from);
        since.unwrap_or(Since::Latest.into())
    }
}

/// A request to attach one topic. The choice between the client's cursor and its `from` has already
/// been made, and `since` is the result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AttachRequest {
    pub(crate) topic: TopicName,
    pub(crate) since: StartAt,
    pub(crate) min_position: Option<Position>,
    /// How long to wait for `min_position`.
    pub(crate) wait: Duration,
    /// True if the request is that of a poll.
    pub(crate) poll: bool,
    /// If true, the shard's leader is asked where to start, even if the relay's tail contains the
    /// position.
    pub(crate) ask_leader: bool,
}

impl AttachRequest {
    /// Creates a request for a session that streams, as opposed to a poll.
    pub(crate) fn stream(start: &TopicStart, since: StartAt) -> Self {
        Self {
            topic: start.topic.clone(),
            since,
            min_position: start.min_position,
            wait: crate::relay::reading::READY_TIMEOUT,
            poll: false,
            ask_leader: false,
        }
    }

    /// Creates a request for a session that streams, starting at `since` and without a
    /// `min_position`.
    pub(crate) fn at(topic: &TopicName, since: Since) -> Self {
        let start = TopicStart {
            topic: topic.clone(),
            from: None,
            min_position: None,
        };
        Self::stream(&start, since.into())
    }

    /// Returns the request that asks the shard's leader where to start. If the client starts at a
    /// time, the request asks for the head, because the search for that time begins there.
    pub(crate) fn resume(&self) -> ResumeRequest {
        ResumeRequest {
            topic: self.topic.clone(),
            since: match self.since {
                StartAt::Since(since) => since,
                StartAt::Time(_) => Since::Latest,
            },
            poll: self.poll,
            min_position: self.min_position,
        }
    }
}

/// A topic whose start is known, with the source of its messages.
pub(crate) struct Attached {
    pub(crate) topic: TopicName,
    pub(crate) source: Source,
    pub(crate) resumed: Resumed,
}

/// Determines where the subscription starts. Also starts the topic's relay if necessary. The result
/// holds a lease, which keeps the relay running.
pub(crate) async fn attach(common: &Common, request: AttachRequest) -> Result<Attached, Refusal> {
    common.state.deps.clock.spend(ATTACH_COST);
    let relay = common.relays.lease(&request.topic);
    // Check for an outage only after taking the lease. The lease makes the relay try to reach the
    // shard's leader, and the node learns from those attempts when the outage is over.
    let resumed = match known_start(common, &relay, &request) {
        Some(resumed) => resumed,
        None => resume_unless_refused(common, &request).await?,
    };
    Ok(Attached {
        topic: request.topic,
        source: Source::Relay(relay),
        resumed,
    })
}

/// Like [`attach`], but returns `None` if finding the start would require waiting.
pub(crate) fn try_attach(common: &Common, request: &AttachRequest) -> Option<Attached> {
    let relay = common.relays.lease(&request.topic);
    Some(Attached {
        resumed: known_start(common, &relay, request)?,
        topic: request.topic.clone(),
        source: Source::Relay(relay),
    })
}

/// Returns where the subscription starts, or `None` if this node must wait for the shard's leader
/// to find that out.
fn known_start(common: &Common, relay: &Lease, request: &AttachRequest) -> Option<Resumed> {
    let StartAt::Since(since) = request.since else {
        return None;
    };
    match (since, request.min_position) {
        _ if request.ask_leader => None,
        // During an outage, the tail may come from a leader that has since been replaced.
        _ if common.state.outages.of_topic(&request.topic).is_some() => None,
        (Since::After(at), None) if since != Since::FIRST && common.relays.are_current() => {
            relay.resume_from(at)
        }
        // Injected bug: uses the head that this node knows, which may be stale.
        (Since::Latest, None) if bug("B13") => relay.resume_latest(),
        (Since::Latest, None) if !request.poll => common.reading.try_resume(&request.resume()),
        _ => None,
    }
}

/// Asks the shard's leader where the subscription starts.
pub(crate) async fn resume_from(
    common: &Common,
    request: &AttachRequest,
) -> Result<Resumed, Refusal> {
    let (reading, resume, wait) = (&common.reading, request.resume(), request.wait);
    match request.since {
        StartAt::Since(_) => reading.resume_from(resume, wait).await,
        // The future of a search by time is large. Boxing it keeps this function's future small for
        // all other requests.
        StartAt::Time(time_ms) => Box::pin(reading.resume_at_time(resume, wait, time_ms)).await,
    }
}

/// Like [`resume_from`], but fails as soon as an outage refuses the topic's shard.
pub(crate) async fn resume_unless_refused(
    common: &Common,
    request: &AttachRequest,
) -> Result<Resumed, Refusal> {
    let resuming = std::pin::pin!(resume_from(common, request));
    let outages = &common.state.outages;
    outages.start_topic(&request.topic, resuming).await
}

/// Attaches several topics, and fails at the first refusal.
pub(crate) async fn attach_all(
    common: &Common,
    requests: Vec<AttachRequest>,
) -> Result<Vec<Attached>, Refusal> {
    let all = requests.into_iter().map(|request| attach(common, request));
    in_batches(all).await
}

/// Attaches topics in batches, and fails at the first refusal. If a request with very many topics
/// attached them all at once, some would time out while they wait behind the others.
pub(crate) async fn in_batches(
    mut all: impl ExactSizeIterator<Item = impl Future<Output = Result<Attached, Refusal>>>,
) -> Result<Vec<Attached>, Refusal> {
    const BATCH: usize = 100;
    let mut attached = try_join_all(all.by_ref().take(BATCH)).await?;
    while all.len() > 0 {
        attached.extend(try_join_all(all.by_ref().take(BATCH)).await?);
    }
    Ok(attached)
}
