//! Runs the maintenance that `core::leader::Maintenance` schedules, and records its metrics.

use std::sync::Arc;
use std::time::Duration;

use fanfare_consensus::ProposeError;
use fanfare_core::budget::{self, memory};
use fanfare_core::fair::Pool;
use fanfare_core::leader::{self, Due, Wanted};
use fanfare_core::shard::{self, EPOCH_ORIGIN_MS, Entry, Outcome};
use fanfare_core::view::{Command, View};

use super::{Msg, ShardRef, State};
use crate::leadership::Leadership;
use crate::secret::secret;

/// The number of epochs reserved at once for ephemeral streams.
const EPOCH_BLOCK_SIZE: u32 = 1_000;
/// The maximum number of ephemeral streams trimmed at once.
const MAX_TRIMMED_STREAMS: usize = 4_096;
/// The timeout for a proposal.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Maintenance {
    value: leader::Maintenance,
    /// The view version, and the shard's share of the history budget in that view.
    share: Option<(u64, u64)>,
}

impl Maintenance {
    pub(super) fn on_tick(&mut self) {
        self.value.on_tick();
    }

    pub(super) fn done(&mut self, done: Result<Outcome, ProposeError>, lead: &Leadership) {
        self.value.on_ended(done.is_err());
        match done {
            Err(error) => {
                let shard = lead.shard;
                tracing::debug!(%shard, %error, "an internal proposal of the leader failed");
            }
            Ok(Outcome::Trimmed(messages)) => {
                lead.deps.metrics.budget_trims.inc();
                lead.deps.metrics.budget_trimmed.add(messages);
            }
            Ok(_) => {}
        }
    }

    /// Reports to the metadata group that the shard has started.
    fn mark(&mut self, now: Duration, lead: &Leadership) {
        let view = lead.deps.view();
        let is_known = view.shard(lead.shard).is_none_or(|row| row.begun);
        if self
            .value
            .should_report_begun(now, is_known, &lead.replica.read())
        {
            let shard = lead.shard;
            (lead.deps.propose)(Command::ShardBegun { shard });
        }
    }

    fn next(&mut self, now: Duration, lead: &Leadership, wants_epochs: bool) -> Option<Due> {
        let view = lead.deps.view();
        let running_ms = lead.running_ms();
        let shard = lead.replica.read();
        let writers = lead.writers.lock();
        let wanted = Wanted {
            level: view.level,
            rules: &view.rules,
            hooks: &view.hooks,
            share: self.share(&view, lead),
            epochs: if wants_epochs { EPOCH_BLOCK_SIZE } else { 0 },
            wall_ms: lead.clock.wall_ms(),
            is_held: view.is_held(),
            writers: &writers,
        };
        let begin = || {
            let epoch_counter = lead.clock.wall_ms().saturating_sub(EPOCH_ORIGIN_MS).max(1);
            (epoch_counter, secret(&*lead.deps.rng))
        };
        self.value
            .next(now, running_ms, &wanted, &*lead.ledger, &shard, begin)
    }

    fn share(&mut self, view: &View, lead: &Leadership) -> u64 {
        match self.share {
            Some((version, share)) if version == view.version => share,
            Some(_) | None => {
                let default = lead.deps.options.history_budget;
                let share = budget::led_share(view, lead.shard, lead.deps.node, default);
                self.share = Some((view.version, share));
                share
            }
        }
    }
}

impl State {
    /// Runs the maintenance that is due, unless a proposal is pending or has just failed.
    pub(super) fn maintain(&mut self, me: &ShardRef) {
        let now = self.lead.clock.now();
        self.maintenance.mark(now, &self.lead);
        if self.handover.is_under_way() || !self.lead.serves() {
            return;
        }
        let wants_epochs = self.topics.wants_epochs();
        let command = match self.maintenance.next(now, &self.lead, wants_epochs) {
            None => return,
            Some(Due::GiveBack { bytes, share }) => {
                // If the streams have not shrunk by the next tick, they are asked again.
                let (lead, tenants) = (&self.lead, self.lead.pools.lock().tenants().clone());
                let mut trims = memory::choose_trims(&lead.ledger.held(), bytes, share, &tenants);
                trims.topics.truncate(MAX_TRIMMED_STREAMS);
                lead.pools
                    .lock()
                    .record_trim(Pool::Ephemeral, now, trims.heaviest);
                return self.topics.evict_history(trims.topics);
            }
            Some(Due::Propose(command)) => command,
        };
        let (lead, me) = (Arc::clone(&self.lead), me.clone());
        let entry = Entry {
            running_ms: lead.running_ms(),
            command,
        };
        self.tasks.spawn(async move {
            let done = propose(&lead, entry).await;
            // A stopped actor needs no maintenance.
            me.cast(Msg::MaintenanceDone(done)).ok();
        });
    }
}

/// Proposes an entry, without the idle topics whose rows cannot be read. A replica would stall at those.
async fn propose(lead: &Leadership, mut entry: Entry) -> Result<Outcome, ProposeError> {
    if let shard::Command::EndIdle { topics, .. } = &mut entry.command {
        let replica = &lead.replica;
        if replica.load(topics.iter(), true).await.map(drop).is_err() {
            for topic in std::mem::take(topics) {
                let is_readable = replica.read_urgently(&topic).await.is_ok();
                topics.extend(is_readable.then_some(topic));
            }
        }
        if topics.is_empty() {
            return Err(ProposeError::Unknown);
        }
    }
    let done = lead.group.propose(lead.term, entry, PROPOSAL_TIMEOUT).await;
    done.map(|(_, outcome)| outcome)
}
