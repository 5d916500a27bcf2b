//! The leader's end of a presence link.
//!
//! It asks a node for its members in each shard that this node leads, and forwards the claims that
//! come back. When the link closes or times out, the grace period of all those members starts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::presence::link::{ClaimRequest, Claimant, Claims, HEARTBEAT, LEASE, Report};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::leadership::Leadership;
use crate::shared::Shared;

/// The maximum number of questions queued for a node: several for each shard of the largest
/// possible cluster. The link closes if the queue is full.
const MAX_QUEUED_QUESTIONS: usize = 8_192;

/// The presence link to one node.
pub(crate) struct PresenceLink {
    shared: Arc<Shared>,
    node: NodeId,
    questions: mpsc::Sender<ClaimRequest>,
    open: BTreeMap<ShardId, OpenQuestion>,
}

/// An open question for one shard. Dropping it starts the grace period of the claimed members.
struct OpenQuestion {
    lead: Arc<Leadership>,
    round: u64,
    claimant: Claimant,
}

impl Drop for OpenQuestion {
    fn drop(&mut self) {
        self.lead.lose(self.claimant);
    }
}

impl PresenceLink {
    /// Starts serving a node's link, and closes its previous one.
    pub(crate) fn open(
        shared: &Arc<Shared>,
        node: NodeId,
        reports: mpsc::Receiver<Report>,
    ) -> mpsc::Receiver<ClaimRequest> {
        let (questions, receiver) = mpsc::channel(MAX_QUEUED_QUESTIONS);
        let closed = shared.links.child_token();
        let mut links = shared.presence_links.lock();
        // An edge node has a new ID after each start, so its entry would otherwise stay forever.
        links.retain(|_, link| !link.is_cancelled());
        if let Some(before) = links.insert(node, closed.clone()) {
            before.cancel();
        }
        drop(links);
        let link = Self {
            shared: Arc::clone(shared),
            node,
            questions,
            open: BTreeMap::new(),
        };
        shared
            .deps
            .tasks()
            .without_panic_handler()
            .spawn(link.serve(reports, closed));
        receiver
    }

    async fn serve(mut self, mut reports: mpsc::Receiver<Report>, closed: CancellationToken) {
        let clock = Arc::clone(&self.shared.deps.groups.clock);
        let mut leaders = self.shared.directory.leaders_changed();
        let (mut last_report, mut next_heartbeat) = (clock.now(), clock.now());
        loop {
            let keep_running = tokio::select! { biased;
                () = closed.cancelled() => false,
                Ok(()) = leaders.changed() => self.update_claim_requests(),
                () = clock.sleep_until(next_heartbeat) => {
                    next_heartbeat = clock.next_tick(HEARTBEAT);
                    self.update_claim_requests() && self.send(ClaimRequest::Heartbeat)
                }
                report = reports.recv() => {
                    last_report = clock.now();
                    report.map(|report| self.take(report)).is_some()
                }
                () = clock.sleep_until(last_report + LEASE) => false,
            };
            if !keep_running {
                closed.cancel();
                return tracing::debug!(node = %self.node, "a presence link ended");
            }
        }
    }

    fn take(&self, report: Report) {
        let Report::Claims(claims) = report else {
            return;
        };
        let Claims {
            shard, claimant, ..
        } = claims;
        // Ignore responses to an earlier question, because the node claims those members again.
        if let Some(question) = self
            .open
            .get(&shard)
            .filter(|question| question.claimant == claimant)
        {
            question.lead.claim(self.node, claims);
        }
    }

    /// Updates the open questions to match the shards that this node leads. Returns `false` if a
    /// question could not be queued.
    fn update_claim_requests(&mut self) -> bool {
        let leads = self.shared.directory.leads();
        let over = self
            .open
            .extract_if(.., |shard, _| !leads.contains_key(shard));
        let mut questions: Vec<ClaimRequest> =
            over.map(|(shard, _)| ClaimRequest::Stop(shard)).collect();
        for (shard, lead) in leads {
            let round = lead.presence.round();
            let claimant = match self.open.get_mut(&shard) {
                Some(question) if Arc::ptr_eq(&question.lead, &lead) => {
                    if std::mem::replace(&mut question.round, round) == round {
                        continue;
                    }
                    question.claimant
                }
                Some(_) | None => {
                    let claimant = Claimant(self.shared.claimants.fetch_add(1, Ordering::Relaxed));
                    let question = OpenQuestion {
                        lead,
                        round,
                        claimant,
                    };
                    self.open.insert(shard, question);
                    claimant
                }
            };
            questions.push(ClaimRequest::Ask(shard, claimant));
        }
        questions.into_iter().all(|question| self.send(question))
    }

    fn send(&self, question: ClaimRequest) -> bool {
        self.questions.try_send(question).is_ok()
    }
}
