//! The leaders' end of a presence link: it asks a node for its members in each shard that is led here, and hands on what it
//! claims. When the link ends, or falls silent, all of them have their grace.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::presence::link::{Claimant, Claims, HEARTBEAT, LEASE, Question, Report};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::leadership::Leadership;
use crate::shared::Shared;

/// Questions that may wait for a node: several for each shard that a cluster can have. Beyond that the link ends.
const QUESTIONS: usize = 8_192;

/// See the module.
pub(crate) struct PresenceLink {
    shared: Arc<Shared>,
    node: NodeId,
    questions: mpsc::Sender<Question>,
    asked: BTreeMap<ShardId, Asked>,
}

/// A question that is being answered.
struct Asked {
    lead: Arc<Leadership>,
    round: u64,
    claimant: Claimant,
}

impl Drop for Asked {
    fn drop(&mut self) {
        self.lead.lose(self.claimant);
    }
}

impl PresenceLink {
    /// Serves a node's link, in place of the one that it had.
    pub(crate) fn open(
        shared: &Arc<Shared>,
        node: NodeId,
        reports: mpsc::Receiver<Report>,
    ) -> mpsc::Receiver<Question> {
        let (questions, asked) = mpsc::channel(QUESTIONS);
        let closed = shared.links.child_token();
        if let Some(before) = shared.presence_links.lock().insert(node, closed.clone()) {
            before.cancel();
        }
        let link = Self {
            shared: Arc::clone(shared),
            node,
            questions,
            asked: BTreeMap::new(),
        };
        shared
            .deps
            .tasks()
            .apart()
            .spawn(link.serve(reports, closed));
        asked
    }

    async fn serve(mut self, mut reports: mpsc::Receiver<Report>, closed: CancellationToken) {
        let clock = Arc::clone(&self.shared.deps.groups.clock);
        let mut leaders = self.shared.directory.leaders_changed();
        let (mut heard, mut beat) = (clock.now(), clock.now());
        loop {
            let goes_on = tokio::select! { biased;
                () = closed.cancelled() => false,
                Ok(()) = leaders.changed() => self.ask(),
                () = clock.sleep_until(beat) => {
                    beat = clock.now() + HEARTBEAT;
                    self.ask() && self.say(Question::Heartbeat)
                }
                report = reports.recv() => {
                    heard = clock.now();
                    report.map(|report| self.take(report)).is_some()
                }
                () = clock.sleep_until(heard + LEASE) => false,
            };
            if !goes_on {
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
        // What answers an earlier question is claimed again.
        if let Some(asked) = self
            .asked
            .get(&shard)
            .filter(|asked| asked.claimant == claimant)
        {
            asked.lead.claim(self.node, claims);
        }
    }

    /// Brings the questions up to what is led here. False if the node takes none.
    fn ask(&mut self) -> bool {
        let leads = self.shared.directory.leads();
        let over = self
            .asked
            .extract_if(.., |shard, _| !leads.contains_key(shard));
        let mut questions: Vec<Question> = over.map(|(shard, _)| Question::Stop(shard)).collect();
        for (shard, lead) in leads {
            let round = lead.presence.round();
            let claimant = match self.asked.get_mut(&shard) {
                Some(asked) if Arc::ptr_eq(&asked.lead, &lead) => {
                    if std::mem::replace(&mut asked.round, round) == round {
                        continue;
                    }
                    asked.claimant
                }
                Some(_) | None => {
                    let claimant = Claimant(self.shared.claimants.fetch_add(1, Ordering::Relaxed));
                    let asked = Asked {
                        lead,
                        round,
                        claimant,
                    };
                    self.asked.insert(shard, asked);
                    claimant
                }
            };
            questions.push(Question::Ask(shard, claimant));
        }
        questions.into_iter().all(|question| self.say(question))
    }

    fn say(&self, question: Question) -> bool {
        self.questions.try_send(question).is_ok()
    }
}
