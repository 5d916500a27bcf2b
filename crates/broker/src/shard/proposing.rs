//! A shard's actor proposes its batches, in order, and awaits their results.
//!
//! The results are futures that the actor polls itself. Their waker puts a message into its mailbox,
//! so an entry needs no task.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use fanfare_consensus::{LogPosition, ProposeError};
use fanfare_core::injected::bug;
use fanfare_core::leader::{BatchEnd, BatchId, NextBatch};
use fanfare_core::shard::{Command, Entry, Outcome};
use futures_util::future::{BoxFuture, FutureExt as _};
use tokio::task::coop::unconstrained;

use super::{Msg, ShardRef, State};
use crate::leadership::Leadership;
use crate::rounds::Turn;

type BatchResult = Result<(LogPosition, Outcome), ProposeError>;

/// The batches whose results are pending.
pub(super) struct Proposals {
    pending: Vec<Proposed>,
    signal: Arc<Signal>,
    waker: Waker,
    /// Whether the actor has asked for a turn and not received it yet.
    awaits_turn: bool,
}

struct Proposed {
    id: BatchId,
    result: BoxFuture<'static, BatchResult>,
    /// The turn that ends with this batch.
    _turn: Option<Turn>,
}

/// Sends the actor one [`Msg::Settled`] for any number of wake-ups.
struct Signal {
    actor: ShardRef,
    is_sent: AtomicBool,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        if !self.is_sent.swap(true, Ordering::AcqRel) {
            // A stopped actor has already answered its drafts.
            self.actor.cast(Msg::Settled).ok();
        }
    }
}

impl Proposals {
    pub(super) fn new(actor: ShardRef) -> Self {
        let is_sent = AtomicBool::new(false);
        let signal = Arc::new(Signal { actor, is_sent });
        Self {
            pending: Vec::new(),
            waker: Waker::from(Arc::clone(&signal)),
            signal,
            awaits_turn: false,
        }
    }

    /// Stops waiting for results, which ends the batches' turns.
    pub(super) fn abandon(&mut self) {
        self.pending.clear();
    }
}

impl State {
    /// If a batch is ready, proposes it at once or asks for a turn.
    pub(super) async fn request_turn(&mut self, me: &ShardRef) {
        if self.proposals.awaits_turn || !self.drafts.may_propose() {
            return;
        }
        let me = me.clone();
        // A stopped actor drops the turn.
        match self
            .rounds
            .request(move |turn| drop(me.cast(Msg::Turn(turn))))
        {
            Some(turn) => self.propose(turn).await,
            None => self.proposals.awaits_turn = true,
        }
    }

    /// Proposes all batches that are ready. The turn lasts until the first has ended.
    pub(super) async fn propose(&mut self, turn: Turn) {
        self.proposals.awaits_turn = false;
        let (mut turn, mut refused) = (Some(turn), Vec::new());
        self.lead.group.wait_for_lease().await;
        // The lease may have been renewed, but no batch may overtake one that was refused (C3).
        let mut has_results = self.collect_results();
        let (now, wall) = (self.lead.clock.now(), self.lead.clock.wall_ms());
        while let Some(next) = self.drafts.next_batch(now, wall, &mut refused) {
            let metrics = &self.lead.deps.metrics;
            metrics.batches.inc();
            metrics.batched_drafts.add(next.batch.drafts.len() as u64);
            let (id, result) = (next.id, submit(&self.lead, next).await);
            let _turn = turn.take();
            self.proposals.pending.push(Proposed { id, result, _turn });
            has_results |= self.collect_results();
        }
        self.respond(refused);
        if has_results {
            self.proposals.waker.wake_by_ref();
        }
    }

    /// Handles [`Msg::Settled`].
    pub(super) fn on_signal(&mut self) {
        self.proposals.signal.is_sent.swap(false, Ordering::AcqRel);
        self.collect_results();
    }

    /// Records the results that are ready. Returns true if there were any.
    pub(super) fn collect_results(&mut self) -> bool {
        let Proposals { pending, waker, .. } = &mut self.proposals;
        let (before, mut cx) = (pending.len(), Context::from_waker(waker));
        pending.retain_mut(|proposed| {
            let Poll::Ready(result) = proposed.result.poll_unpin(&mut cx) else {
                return true;
            };
            self.drafts.record_end(proposed.id, to_batch_end(result));
            false
        });
        pending.len() < before
    }
}

/// Appends a batch to the log, and returns its future result.
async fn submit(lead: &Leadership, next: NextBatch) -> BoxFuture<'static, BatchResult> {
    let entry = Entry {
        running_ms: lead.running_ms(),
        command: Command::Place(next.batch),
    };
    let predicted =
        bug("B2").then(|| crate::injected::predict(&lead.group, &lead.replica, lead.term, &entry));
    match (
        lead.group.submit(lead.term, entry).await,
        predicted.flatten(),
    ) {
        // A used-up budget of the task must not hide a refusal.
        (Ok(proposal), None) => unconstrained(proposal.outcome(next.within)).boxed(),
        (Ok(_), Some(predicted)) => std::future::ready(Ok(predicted)).boxed(),
        (Err(error), _) => std::future::ready(Err(error)).boxed(),
    }
}

/// Converts the group's result into the outcome of a batch.
fn to_batch_end(result: BatchResult) -> BatchEnd {
    match result {
        Ok((at, outcome)) => BatchEnd::Applied(at.term, outcome),
        Err(ProposeError::Unknown) => BatchEnd::Unknown,
        Err(ProposeError::NoQuorum) => BatchEnd::NoQuorum,
        Err(ProposeError::NotLeader { .. } | ProposeError::Stopped) => BatchEnd::NotLeader,
    }
}
