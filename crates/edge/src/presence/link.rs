//! This node's presence links, over which it reports its members to the leaders. There is one link
//! to every node, which is reopened whenever it closes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::id::NodeId;
use fanfare_core::level::PRESENCE;
use fanfare_core::presence::link::{ClaimRequest, HEARTBEAT, LINK_TIMEOUT, Report};
use fanfare_rpc::peer::Peer;
use tokio::sync::mpsc;
use tokio_util::sync::DropGuard;

use super::Presence;

/// The initial and maximum delay before a link is reopened. They are short, because the leaders on
/// a node that has just started wait for these reports.
const MIN_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_millis(500);

impl Presence {
    /// Keeps one link open to each node of the view.
    pub(super) async fn keep_links(self: Arc<Self>) {
        let mut views = self.deps.view.clone();
        let mut links: BTreeMap<NodeId, DropGuard> = BTreeMap::new();
        loop {
            let view = Arc::clone(&views.borrow_and_update());
            links.retain(|linked, _| view.member_nodes().any(|node| node.id == *linked));
            for node in view.member_nodes().filter(|_| view.level >= PRESENCE) {
                links.entry(node.id).or_insert_with(|| {
                    let wanted = self.deps.stop.child_token();
                    let link = Arc::clone(&self).keep_link(node.id);
                    let link = wanted.clone().run_until_cancelled_owned(link);
                    self.deps.tracker.spawn(link);
                    wanted.drop_guard()
                });
            }
            if views.changed().await.is_err() {
                return;
            }
        }
    }

    async fn keep_link(self: Arc<Self>, node: NodeId) {
        let mut backoff = MIN_BACKOFF;
        loop {
            if let Some(peer) = self.deps.peers.peer(node) {
                let mut link = Link {
                    presence: &self,
                    node,
                    has_responded: false,
                };
                link.serve(&*peer).await;
                if link.has_responded {
                    backoff = MIN_BACKOFF;
                }
            }
            self.deps.clock.sleep(backoff).await;
            backoff = (backoff * 2).min(MAX_BACKOFF);
        }
    }
}

/// One connection of a link.
struct Link<'a> {
    presence: &'a Presence,
    node: NodeId,
    has_responded: bool,
}

impl Drop for Link<'_> {
    fn drop(&mut self) {
        self.presence
            .with(|local, _| local.on_link_closed(self.node));
    }
}

impl Link<'_> {
    async fn serve(&mut self, peer: &dyn Peer) {
        let (presence, node) = (self.presence, self.node);
        let clock = &presence.deps.clock;
        // The channel holds one report, so that later changes are combined instead of queued.
        let (reports, to_leaders) = mpsc::channel(1);
        let mut questions = peer.presence(presence.deps.node, to_leaders);
        let mut changed = presence.changed.subscribe();
        let (mut received, mut next_heartbeat) = (clock.now(), clock.next_tick(HEARTBEAT));
        loop {
            changed.mark_unchanged();
            let has_claims = presence.with(|local, _| local.has_claims(node));
            let must_send = has_claims || clock.now() >= next_heartbeat;
            tokio::select! { biased;
                question = questions.recv() => {
                    let Some(question) = question else { return };
                    (received, self.has_responded) = (clock.now(), true);
                    presence.with(|local, _| match question {
                        ClaimRequest::Ask(shard, claimant) => local.on_request(node, shard, claimant),
                        ClaimRequest::Stop(shard) => local.stopped(node, shard),
                        ClaimRequest::Heartbeat => {}
                    });
                }
                () = clock.sleep_until(received + LINK_TIMEOUT) => return,
                room = reports.reserve(), if must_send => {
                    let Ok(room) = room else { return };
                    let claims = presence.with(|local, now| local.next_claims(node, now));
                    room.send(claims.map_or(Report::Heartbeat, Report::Claims));
                    next_heartbeat = clock.next_tick(HEARTBEAT);
                }
                _ = changed.changed(), if !must_send => {}
                () = clock.sleep_until(next_heartbeat), if !must_send => {}
            }
        }
    }
}
