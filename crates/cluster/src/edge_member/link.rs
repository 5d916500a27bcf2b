//! An edge node's links to the storage nodes, and the view updates that they announce.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use fanfare_core::edge_nodes::{EdgeState, HEARTBEAT, LINK_TIMEOUT, LinkError, StorageStatus};
use fanfare_core::id::NodeId;
use fanfare_rpc::edges::StorageReport;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use tokio::sync::mpsc;

use super::Inner;
use crate::shared::publish_if_changed;

/// The initial and maximum delay before a link is reopened.
const MIN_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_millis(500);
/// The delay after a view update that failed.
const UPDATE_RETRY: Duration = Duration::from_millis(200);
/// A response that takes this long is too imprecise for comparing clocks.
const MAX_ROUND_TRIP: Duration = Duration::from_millis(400);

impl Inner {
    /// Keeps one link open to each storage node of the view.
    pub(super) async fn keep_links(&self) -> Infallible {
        let mut views = self.deps.views.subscribe();
        let (mut linked, mut links) = (BTreeSet::new(), FuturesUnordered::new());
        loop {
            views.mark_unchanged();
            for node in self.view().member_nodes() {
                if linked.insert(node.id) {
                    links.push(self.keep_link(node.id));
                }
            }
            tokio::select! { biased;
                Some(node) = links.next() => drop(linked.remove(&node)),
                _ = views.changed() => {}
            }
        }
    }

    /// Reopens the link to `node` until that node is removed, and then returns its ID.
    async fn keep_link(&self, node: NodeId) -> NodeId {
        let mut backoff = MIN_BACKOFF;
        while self.deps.clients.at(node).is_some() {
            let mut responded_at = self.deps.clock.now();
            let Err(error) = self.run_link(node, &mut responded_at).await;
            if matches!(error, LinkError::Unreachable(_)) {
                self.silent_since.lock().entry(node).or_insert(responded_at);
            }
            let was_open = self.links.borrow().is_open(node);
            if was_open {
                backoff = MIN_BACKOFF;
                tracing::debug!(%node, %error, "the link to a storage node has ended");
            }
            self.ahead.lock().remove(&node);
            self.set_link(node, Err(error));
            if *self.state.borrow() == EdgeState::Stopped {
                return std::future::pending().await;
            }
            self.deps.clock.sleep(backoff).await;
            backoff = (backoff * 2).min(MAX_BACKOFF);
        }
        self.links.send_modify(|links| links.remove(node));
        self.silent_since.lock().remove(&node);
        self.update_closed();
        node
    }

    fn set_link(&self, node: NodeId, state: Result<StorageStatus, LinkError>) {
        self.links.send_if_modified(|links| links.set(node, state));
        self.update_closed();
    }

    fn update_closed(&self) {
        let is_closed = self.links.borrow().requires_credentials();
        publish_if_changed(&self.closed, is_closed);
    }

    /// Runs one link until it ends.
    async fn run_link(
        &self,
        node: NodeId,
        responded_at: &mut Duration,
    ) -> Result<Infallible, LinkError> {
        let clock = &*self.deps.clock;
        let unreachable = |why: &str| LinkError::Unreachable(why.to_owned());
        let mut state = self.state.subscribe();
        let (reports, outgoing) = mpsc::channel(4);
        let first = (self.settings.node.clone(), self.report());
        let mut responses = self.deps.clients.edge_link(node, first, outgoing).await?;
        // The time of the oldest report without a response. The timeout counts from there, so that a
        // pause of this process does not end the link.
        let mut unanswered = Some(clock.now());
        let mut sent = clock.now();
        loop {
            let timeout = unanswered.unwrap_or(sent + HEARTBEAT) + LINK_TIMEOUT;
            tokio::select! { biased;
                response = responses.next() => {
                    let response = response.ok_or_else(|| unreachable("the connection was closed"))?;
                    *responded_at = clock.now();
                    self.silent_since.lock().remove(&node);
                    match response {
                        StorageReport::Refused(why) => return Err(LinkError::Refused(why)),
                        StorageReport::Status(status) => self.set_link(node, Ok(status)),
                        StorageReport::Heartbeat { wall_ms, drain } => {
                            if let Some(at) = unanswered {
                                self.note_clock(node, wall_ms, clock.now().saturating_sub(at));
                            }
                            if drain {
                                self.drain.cancel();
                            }
                        }
                    }
                    unanswered = None;
                    continue;
                }
                _ = state.changed() => {}
                () = clock.sleep_until(sent + HEARTBEAT) => {}
                () = clock.sleep_until(timeout) => return Err(unreachable("it does not respond")),
            }
            sent = clock.now();
            unanswered.get_or_insert(sent);
            let queued = reports.try_send(self.report());
            queued.map_err(|_| unreachable("it does not read"))?;
        }
    }

    /// Records the wall clock time that `node` reported in a response with round-trip time `took`.
    fn note_clock(&self, node: NodeId, reported: u64, took: Duration) {
        if took < MAX_ROUND_TRIP {
            let ms = |time: u64| i64::try_from(time).unwrap_or(i64::MAX);
            let ahead = ms(reported).saturating_sub(ms(self.deps.clock.wall_ms()));
            let back = i64::from(took.subsec_millis() / 2);
            self.ahead.lock().insert(node, ahead.saturating_add(back));
        }
    }

    /// Updates the view whenever a storage node reports a later one.
    pub(super) async fn follow_view(&self) -> Infallible {
        let mut links = self.links.subscribe();
        // Edge nodes start at different storage nodes, and move on after a failure.
        let mut turn = usize::try_from(self.deps.rng.below(1 << 16)).unwrap_or_default();
        let mut needs_whole = false;
        loop {
            let view = self.view();
            let ahead = links.borrow_and_update().ahead_of(view.version);
            let Some(&node) = ahead.get(turn % ahead.len().max(1)) else {
                drop(links.changed().await);
                continue;
            };
            let known = if needs_whole { 0 } else { view.version };
            let closed = async { drop(links.wait_for(|links| !links.is_open(node)).await) };
            let update = tokio::select! { biased;
                update = self.deps.clients.view_update(node, known) => update.ok(),
                () = closed => None,
            };
            let updated = update.map(|update| update?.apply_to(&view));
            // The whole view is large, so it is requested only after a response that was of no use.
            needs_whole = updated.as_ref().map_or(needs_whole, Option::is_none);
            if !updated.flatten().is_some_and(|view| self.adopt(view)) {
                turn += 1;
                self.deps.clock.sleep(UPDATE_RETRY).await;
            }
        }
    }
}
