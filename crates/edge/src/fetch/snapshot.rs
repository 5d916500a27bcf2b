//! Checks cheaply whether a short poll that found nothing new would still find nothing new.

use std::sync::Arc;

use fanfare_core::gap::{Answer, Resumed, Since};
use fanfare_core::grant::Act;
use fanfare_core::id::ShardId;
use fanfare_core::link::ResumeRequest;
use fanfare_core::seek::StartAt;
use fanfare_rpc::peer::Peer;

use super::{FetchRequest, FetchResult};
use crate::auth::Principal;
use crate::metrics::Metrics;
use crate::state::EdgeState;
use crate::trace::Tracer;

/// The state of a fetch's topics. While it is current, the same request has the same result.
pub struct PollSnapshot {
    /// This node's broker.
    broker: Arc<dyn Peer>,
    metrics: Arc<Metrics>,
    topics: Vec<(ShardId, ResumeRequest, Resumed)>,
    /// The client's tracer, and the key of the event that counts its polls.
    trace: Option<(u64, Tracer)>,
}

impl PollSnapshot {
    pub(crate) fn new(
        state: &EdgeState,
        principal: &Principal,
        request: &FetchRequest<'_>,
        result: &FetchResult,
    ) -> Option<Self> {
        // Joins must be renewed by each poll.
        if !result.items.is_empty() || result.more || !request.joins.is_empty() {
            return None;
        }
        if !request.patterns.is_empty() {
            return None;
        }
        let broker = state.directory.peer(state.deps.node)?;
        let mut topics = Vec::with_capacity(result.topics.len());
        for (request, fetched) in request.attach_requests().zip(&result.topics) {
            // A request that only `insecure_open` allows must be counted each time.
            if principal.rights.grants.will_deny(Act::Read, &request.topic) {
                return None;
            }
            // Only the edge can resolve these, so the broker's response would not be comparable.
            let needs_edge = matches!(
                request.since,
                StartAt::Time(_) | StartAt::Since(Since::FIRST)
            );
            if needs_edge || request.min_position.is_some() {
                return None;
            }
            let request = request.resume();
            let shard = state.directory.shard_of(&request.topic)?;
            let resumed = broker.try_resume(shard, &request)?;
            let same = request.topic == fetched.topic && resumed == fetched.resumed;
            topics.push(same.then_some((shard, request, resumed))?);
        }
        Some(Self {
            broker,
            metrics: state.deps.metrics.clone(),
            topics,
            trace: super::tracer(state, principal)
                .map(|tracer| (request.trace_key(&tracer), tracer)),
        })
    }

    /// Returns true if no topic has changed. This does not check the client's credentials.
    pub fn is_current(&self) -> bool {
        self.topics.iter().all(|(shard, request, resumed)| {
            self.broker.try_resume(*shard, request).as_ref() == Some(resumed)
        })
    }

    /// Updates the trace and the metrics as if the fetch had run again.
    pub fn record_reuse(&self) {
        if let Some((key, tracer)) = &self.trace
            && !tracer.repeat(*key)
        {
            tracer.connected(Some(*key));
            for (_, request, resumed) in &self.topics {
                tracer.subscribed(&request.topic, resumed);
            }
        }
        let topics = self.topics.iter();
        let resumes = topics.filter(|(_, _, resumed)| resumed.answer != Answer::Latest);
        self.metrics.resumes.add(resumes.count() as u64);
    }
}
