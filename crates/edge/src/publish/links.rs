//! The dispatcher's publish links, one for each leader. They have no tasks: the dispatcher polls their
//! verdicts, and each link takes its drafts from an outbox.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use fanfare_core::id::NodeId;
use fanfare_core::link::{PublishReply, PublishRequest, Redirect, Verdict};
use fanfare_rpc::batch::{Batches, MAX_COUNT, Outbox};
use fanfare_rpc::peer::Peer;
use futures_util::StreamExt as _;

/// A link is replaced if nothing has arrived on it for this long after a message was sent, although
/// its node is still reported as the leader.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(5);

/// The verdicts that one link may deliver before the dispatcher turns to its other work.
const MAX_VERDICTS: usize = 4 * MAX_COUNT;

#[derive(Default)]
pub(super) struct Links(BTreeMap<NodeId, Link>);

struct Link {
    drafts: Outbox<PublishRequest>,
    verdicts: Batches<PublishReply>,
    /// When the first message was sent after the link's last response.
    pending_since: Option<Duration>,
}

/// A node, and the next verdicts of its link or `None` at the link's end.
pub(super) type LinkEvent = (NodeId, Option<Vec<PublishReply>>);

impl Links {
    pub(super) fn is_open(&self, node: NodeId) -> bool {
        self.0.contains_key(&node)
    }

    pub(super) fn open(&mut self, node: NodeId, peer: &dyn Peer) {
        let (drafts, batches) = Outbox::new(|request: &PublishRequest| request.draft.cost());
        // A panic in the link's work ends only the link.
        let verdicts = AssertUnwindSafe(peer.publish(batches)).catch_unwind();
        let link = Link {
            drafts,
            verdicts: verdicts.map(Result::unwrap_or_default).boxed(),
            pending_since: None,
        };
        self.0.insert(node, link);
    }

    /// Queues requests from `next` while the node's link has room, and wakes `dispatcher` when a full one
    /// has room again. Returns true if there were any. The links must be polled afterwards.
    pub(super) fn fill(
        &mut self,
        now: Duration,
        node: NodeId,
        dispatcher: &Waker,
        next: impl FnMut() -> Option<PublishRequest>,
    ) -> bool {
        let Some(link) = self.0.get_mut(&node) else {
            return false;
        };
        let has_sent = link.drafts.fill(MAX_COUNT, Some(dispatcher), next) > 0;
        if has_sent {
            link.pending_since.get_or_insert(now);
        }
        has_sent
    }

    /// Lets each link work, and returns what has arrived. Unless that is nothing, poll again.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Vec<LinkEvent> {
        let mut events = Vec::new();
        for (node, link) in &mut self.0 {
            let mut count = 0;
            while count < MAX_VERDICTS
                && let Poll::Ready(verdicts) = link.verdicts.poll_next_unpin(cx)
            {
                count += verdicts
                    .as_ref()
                    .map_or(MAX_VERDICTS, |batch| batch.len().max(1));
                link.pending_since = None;
                events.push((*node, verdicts));
            }
        }
        events
    }

    /// Returns the nodes that have a link.
    pub(super) fn nodes(&self) -> Vec<NodeId> {
        self.0.keys().copied().collect()
    }

    /// Returns true if the link to a node is silent for all shards.
    pub(super) fn is_silent(&self, now: Duration, node: NodeId) -> bool {
        let since = self.0.get(&node).and_then(|link| link.pending_since);
        since.is_some_and(|since| now >= since + SILENCE_TIMEOUT)
    }

    /// Closes a link. Returns redirects for the drafts that it has not taken, because this attempt cannot
    /// have published them.
    pub(super) fn close(&mut self, node: NodeId) -> Vec<PublishReply> {
        let unsent = self.0.remove(&node).map(|link| link.drafts.close());
        let redirect = |PublishRequest { seq, .. }| PublishReply {
            seq,
            verdict: Verdict::Reroute(Redirect::default()),
        };
        unsent.into_iter().flatten().map(redirect).collect()
    }
}
