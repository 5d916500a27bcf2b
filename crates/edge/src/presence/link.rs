//! This node's end of its presence links: one to every node, opened again whenever it ends. It answers what the leaders
//! there ask.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::id::NodeId;
use fanfare_core::level::PRESENCE;
use fanfare_core::presence::link::{ClaimRequest, HEARTBEAT, PATIENCE, Report};
use fanfare_rpc::peer::Peer;
use tokio::sync::mpsc;
use tokio_util::sync::DropGuard;

use super::Presence;

/// First and longest pause before a link is opened again. A node that has started must be heard soon: its leaders wait.
const PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);

impl Presence {
    /// Keeps a link to each node of the view.
    pub(super) async fn keep_links(self: Arc<Self>) {
        let mut views = self.deps.view.clone();
        let mut links: BTreeMap<NodeId, DropGuard> = BTreeMap::new();
        loop {
            let view = Arc::clone(&views.borrow_and_update());
            links.retain(|linked, _| view.living().any(|node| node.id == *linked));
            for node in view.living().filter(|_| view.level >= PRESENCE) {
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
        let mut pause = PAUSE;
        loop {
            if let Some(peer) = self.deps.peers.peer(node) {
                let mut link = Link {
                    presence: &self,
                    node,
                    answered: false,
                };
                link.serve(&*peer).await;
                if link.answered {
                    pause = PAUSE;
                }
            }
            self.deps.clock.sleep(pause).await;
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
    }
}

/// One link, until it ends.
struct Link<'a> {
    presence: &'a Presence,
    node: NodeId,
    answered: bool,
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
        // One at a time: what waits here could be gathered.
        let (reports, to_leaders) = mpsc::channel(1);
        let mut questions = peer.presence(presence.deps.node, to_leaders);
        let mut changed = presence.changed.subscribe();
        let (mut heard, mut said) = (clock.now(), clock.now());
        loop {
            changed.mark_unchanged();
            let has_claims = presence.with(|local, _| local.has_claims(node));
            let speaks = has_claims || clock.now() >= said + HEARTBEAT;
            tokio::select! { biased;
                question = questions.recv() => {
                    let Some(question) = question else { return };
                    (heard, self.answered) = (clock.now(), true);
                    presence.with(|local, _| match question {
                        ClaimRequest::Ask(shard, claimant) => local.asked(node, shard, claimant),
                        ClaimRequest::Stop(shard) => local.stopped(node, shard),
                        ClaimRequest::Heartbeat => {}
                    });
                }
                () = clock.sleep_until(heard + PATIENCE) => return,
                room = reports.reserve(), if speaks => {
                    let Ok(room) = room else { return };
                    let claims = presence.with(|local, now| local.next_claims(node, now));
                    room.send(claims.map_or(Report::Heartbeat, Report::Claims));
                    said = clock.now();
                }
                _ = changed.changed(), if !speaks => {}
                () = clock.sleep_until(said + HEARTBEAT), if !speaks => {}
            }
        }
    }
}
