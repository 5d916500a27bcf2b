//! The drafts of one shard at its leader: admission, batching into the log, and the responses to
//! publishers once a batch has ended. The caller proposes the batches and sends the responses.

mod admission;
mod held;
mod queue;

use std::collections::VecDeque;
use std::time::Duration;

use super::maintenance::takes_rules;
use super::pending::Pending;
use super::refusals;
use super::work::{Decision, Response, Standing, Ticket, Work, refuse, verdict};
use crate::id::Term;
use crate::injected::bug;
use crate::link::{Redirect, Verdict};
use crate::message::Draft;
use crate::rule::{Class, RuleTable};
use crate::shard::{Batch, DraftOutcome, Outcome, Shard};
use held::Held;
use queue::Queue;

/// Identifies a proposed batch within one leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BatchId(u64);

/// A batch to propose.
#[derive(Debug)]
pub struct NextBatch {
    pub id: BatchId,
    pub batch: Batch,
    /// How long to wait for its result.
    pub within: Duration,
}

/// How a batch ended.
#[derive(Clone, Debug)]
pub enum BatchEnd {
    /// It was applied, as an entry of this term.
    Applied(Term, Outcome),
    /// It was proposed, but it is unknown whether it was or will be applied.
    Unknown,
    /// It is not in the log. The leader had no majority, which is checked before appending an
    /// entry.
    NoQuorum,
    /// It was not proposed, because another replica leads or this node is stopping.
    NotLeader,
}

/// The admitted drafts that have no response yet. Each is first queued and then part of a batch in
/// flight. Before that, it may be held until there is room for it.
#[derive(Debug)]
pub struct Drafts<T> {
    term: Term,
    /// The largest payload that fits into a log entry of its own.
    max_payload: usize,
    /// Drafts that have not been proposed yet.
    queue: Queue<T>,
    in_flight: VecDeque<InFlight<T>>,
    /// This is dropped after `in_flight`, because its drafts may be older, and their redirects must
    /// come last.
    held: Held<T>,
    pending: Pending,
    /// Durable drafts are held while those queued and in flight have this many bytes.
    max_bytes: u64,
    /// The highest [`Work::number`] that was assigned, and the highest that was proposed.
    last_number: u64,
    last_proposed: u64,
    next: u64,
    /// Drafts with an unknown outcome may still be stored until this batch, or a later one, is applied.
    in_doubt_until: Option<BatchId>,
    /// False until the shard has applied its first entries and has its rules. Until then, drafts
    /// are queued without being checked against the shard.
    is_ready: bool,
    /// True if a batch failed for lack of a majority. Nothing is proposed until all batches in
    /// flight have ended, so that no later draft is stored before a draft of the failed batch.
    lost_majority: bool,
    /// The cluster's rules, which may be newer than those of the shard.
    wanted_rules: RuleTable,
    /// The version of the rules that a queued draft needs. Nothing is proposed until the shard has it.
    awaited_rules: Option<u64>,
}

#[derive(Debug)]
struct InFlight<T> {
    id: BatchId,
    /// `None` marks a draft that has timed out and already has its response.
    works: Vec<Option<Work<T>>>,
    /// The total of their `Draft::cost`.
    bytes: u64,
    end: Option<BatchEnd>,
}

impl<T: Ticket> Drafts<T> {
    /// Maximum bytes (by `Draft::cost`) and number of drafts in a batch. A single draft may be
    /// larger.
    pub const MAX_BYTES: u64 = 1 << 20;
    pub const MAX_DRAFTS: usize = queue::MAX_DRAFTS;
    /// More than the bytes that a log entry with one draft needs besides the payload.
    const ENVELOPE: usize = 16 << 10;
    /// This many batches may be in flight whatever their size. The next batch fills in the meantime.
    const MIN_IN_FLIGHT: usize = 2;
    /// Small batches may be this many, which is twice the number of rounds that overlap.
    const MAX_IN_FLIGHT: usize = 32;
    /// Maximum wait for the result of a batch, regardless of the publishers' timeouts.
    const MAX_WAIT: Duration = Duration::from_secs(60);

    /// Creates the state for a leadership in `term`. `largest` is the maximum size of a log entry.
    /// Batches stay well below it, because a draft's cost only approximates its encoded size.
    pub fn new(term: Term, largest: usize) -> Self {
        Self {
            term,
            max_payload: largest
                .saturating_sub(Self::ENVELOPE)
                .max(crate::limit::PAYLOAD),
            queue: Queue::new(Self::MAX_BYTES.min(largest as u64 / 2)),
            in_flight: VecDeque::new(),
            held: Held::default(),
            pending: Pending::default(),
            max_bytes: u64::MAX,
            last_number: 0,
            last_proposed: 0,
            next: 0,
            in_doubt_until: None,
            is_ready: false,
            lost_majority: false,
            wanted_rules: RuleTable::default(),
            awaited_rules: None,
        }
    }

    /// Limits the bytes that are queued or in flight, and with them the wait of a flood's neighbours,
    /// which may exceed the limit.
    #[must_use]
    pub fn with_max_bytes(self, max_bytes: u64) -> Self {
        Self { max_bytes, ..self }
    }

    /// Records the cluster's rules. No draft that is admitted from now on is stored by older ones.
    pub fn want_rules(&mut self, rules: &RuleTable) {
        if rules.version != self.wanted_rules.version {
            self.wanted_rules = rules.clone();
        }
    }

    /// Returns true if drafts wait for the shard to apply new rules.
    pub fn awaits_rules(&self) -> bool {
        self.awaited_rules.is_some()
    }

    /// Stops holding drafts back for new rules, once the shard has applied those rules or cannot
    /// accept them now, as on a full disk. Returns the drafts that were held, which the caller must
    /// admit again under the shard's current rules.
    pub fn check_rules(&mut self, standing: &Standing, shard: &Shard) -> Vec<Work<T>> {
        let may_come = standing.has_room && takes_rules(shard);
        // A repair of the metadata can take the awaited version back.
        let newest = self.wanted_rules.version;
        let is_over =
            |version: &mut u64| shard.rules_version() >= newest.min(*version) || !may_come;
        let ended = self.awaited_rules.take_if(is_over);
        ended.map(|_| self.take_queue()).unwrap_or_default()
    }

    /// Records that the shard has its rules. Returns the drafts queued until then, which must be
    /// admitted again.
    pub fn on_shard_ready(&mut self) -> Vec<Work<T>> {
        match std::mem::replace(&mut self.is_ready, true) {
            true => Vec::new(),
            false => self.take_queue(),
        }
    }

    /// Returns true once [`Self::on_shard_ready`] has been called.
    pub fn is_ready(&self) -> bool {
        self.is_ready
    }

    /// Takes the next batch from the queue, if one may be proposed now. Drafts that have timed out,
    /// and those that would overtake them, are added to `refused`.
    pub fn next_batch(
        &mut self,
        now: Duration,
        wall_ms: u64,
        refused: &mut Vec<Response<T>>,
    ) -> Option<NextBatch> {
        if !self.may_propose() {
            return None;
        }
        self.lost_majority = false;
        let mut taken = self.queue.take_batch().into_iter();
        let most = taken.len();
        let (mut works, mut drafts) = (Vec::with_capacity(most), Vec::with_capacity(most));
        let mut within = Duration::ZERO;
        loop {
            // A batch whose drafts were all refused is replaced by the next one.
            if taken.len() == 0 && drafts.is_empty() {
                taken = self.queue.take_batch().into_iter();
            }
            let Some(mut work) = taken.next() else {
                break;
            };
            let may_go = match work.deadline <= now {
                true => Err(refusals::deadline_passed()),
                false if work.draft.content.payload.len() > self.max_payload => {
                    Err(refusals::exceeds_segment())
                }
                false => work.ticket.check_order(),
            };
            if let Err(refusal) = may_go {
                work.ticket.refuse_later(&refusal);
                self.pending.remove(&work);
                refused.push(refuse(work, refusal));
                continue;
            }
            within = within.max(work.deadline - now).min(Self::MAX_WAIT);
            drafts.push(work.aged(now));
            work.ticket.propose();
            self.last_proposed = self.last_proposed.max(work.number);
            works.push(Some(work));
        }
        if drafts.is_empty() {
            return None;
        }
        let id = BatchId(self.next);
        self.next += 1;
        let (bytes, end) = (drafts.iter().map(Draft::cost).sum(), None);
        self.in_flight.push_back(InFlight {
            id,
            works,
            bytes,
            end,
        });
        Some(NextBatch {
            id,
            batch: Batch { wall_ms, drafts },
            within,
        })
    }

    /// Records the result of a batch. [`Self::next_responses`] returns responses in batch order.
    pub fn record_end(&mut self, id: BatchId, end: BatchEnd) {
        if let Some(batch) = self.in_flight.iter_mut().find(|batch| batch.id == id) {
            self.lost_majority |= matches!(end, BatchEnd::NoQuorum);
            batch.end = Some(end);
        }
    }

    /// Returns the decisions for the oldest batch in flight, once it has ended.
    ///
    /// They are in proposal order, except that drafts of ephemeral topics come last. If one of
    /// those is rerouted, its publisher assumes that all its later drafts were not stored and
    /// resends them, so the stored ones must have been acknowledged by then.
    pub fn next_responses(&mut self, standing: &Standing) -> Option<Vec<Decision<T>>> {
        let end = self.in_flight.front_mut()?.end.take()?;
        let InFlight { id, works, .. } = self.in_flight.pop_front()?;
        if matches!(end, BatchEnd::Unknown) {
            self.in_doubt_until = Some(BatchId(self.next));
        } else if matches!(end, BatchEnd::Applied(..)) {
            self.in_doubt_until.take_if(|until| *until <= id);
        }
        for work in works.iter().flatten() {
            self.pending.remove(work);
        }
        let count = works.len();
        Some(match end {
            // The process may have paused since the commit, and another leader may have taken over.
            BatchEnd::Applied(term, Outcome::Placed(placed))
                if term == self.term && standing.leads && placed.len() == count =>
            {
                let both = works.into_iter().zip(placed);
                let there = both.filter_map(|(work, outcome)| Some((work?, outcome)));
                let mut all: Vec<_> = there
                    .map(|(work, outcome)| applied(work, &outcome, &self.wanted_rules))
                    .collect();
                all.sort_by_key(|one| matches!(one, Decision::Ephemeral(_)));
                all
            }
            BatchEnd::Applied(..) => decided(unknown(
                works,
                "stored, but this node is no longer the leader",
            )),
            BatchEnd::Unknown => decided(unknown(
                works,
                "sent to the replicas, but no result in time",
            )),
            BatchEnd::NoQuorum => {
                let refused = |work| refuse(work, refusals::no_quorum(false)).into();
                works.into_iter().flatten().map(refused).collect()
            }
            BatchEnd::NotLeader => works.into_iter().flatten().map(Decision::Reroute).collect(),
        })
    }

    /// Returns the responses for queued and proposed drafts that have timed out.
    pub fn expire(&mut self, now: Duration) -> Vec<Response<T>> {
        let late = |work: &mut Work<T>| work.deadline <= now;
        let refused = |work| refuse(work, refusals::deadline_passed());
        let mut expired: Vec<_> = self.queue.expire(now).into_iter().map(refused).collect();
        let in_flight = self.in_flight.iter_mut().flat_map(|batch| &mut batch.works);
        let over: Vec<_> = in_flight
            .filter_map(|work| work.take_if(late).map(Some))
            .collect();
        if !over.is_empty() {
            self.in_doubt_until = Some(BatchId(self.next));
        }
        expired.extend(unknown(over, "sent to the replicas, but no result in time"));
        for response in &expired {
            self.pending.remove(&response.work);
        }
        expired
    }

    /// Returns responses for all drafts when the leadership ends, those in flight first. `returned`
    /// holds the drafts that came back from the feeds of ephemeral topics.
    ///
    /// Drafts that were not proposed are redirected to the new leader. Proposed drafts are
    /// `unknown` even if their batch is known to have failed, because an earlier batch may still be
    /// committed and must not be overtaken.
    pub fn abandon(&mut self, returned: Vec<Work<T>>, redirect: Redirect) -> Vec<Response<T>> {
        let proposed = self.in_flight.drain(..).flat_map(|batch| batch.works);
        let proposed = proposed.collect();
        self.pending.clear();
        let mut all = unknown(proposed, "this node stopped leading the shard");
        let others = returned.into_iter().chain(self.take_queue());
        let verdict = Verdict::Reroute(redirect);
        all.extend(others.map(|work| Response {
            work,
            verdict: verdict.clone(),
        }));
        all
    }

    /// Removes and returns the drafts that have not been proposed, held ones too, in order of arrival.
    pub fn take_queue(&mut self) -> Vec<Work<T>> {
        let mut queue = self.queue.take_all();
        for work in &queue {
            self.pending.remove(work);
        }
        queue.extend(self.held.take_all());
        queue.sort_by_key(|work| work.number);
        queue
    }

    /// Returns the arrival time of the first draft that waits because of the volume of earlier ones.
    /// The drafts of the next batch wait only for a sync, which fewer drafts would not shorten.
    pub fn backlog_since(&self) -> Option<Duration> {
        let queued = self.queue.first_left_over().map(|work| work.arrived);
        queued.into_iter().chain(self.held.since()).min()
    }

    /// Returns true if no proposed batch is waiting for its responses.
    pub fn none_in_flight(&self) -> bool {
        self.in_flight.is_empty()
    }

    /// Returns true if drafts are queued and a batch may be proposed now.
    pub fn may_propose(&self) -> bool {
        let waits = self.awaits_rules() || (self.lost_majority && !self.none_in_flight());
        self.is_ready && !self.queue.is_empty() && !waits && self.has_room()
    }

    /// A shard that is limited by bytes gains nothing from more batches in flight, and its drafts must
    /// wait here, where they count as a backlog.
    fn has_room(&self) -> bool {
        let bytes = || self.in_flight.iter().map(|batch| batch.bytes).sum::<u64>();
        let count = self.in_flight.len();
        count < Self::MIN_IN_FLIGHT || (count < Self::MAX_IN_FLIGHT && bytes() < Self::MAX_BYTES)
    }

    fn len(&self) -> usize {
        let in_flight = self.in_flight.iter().map(|batch| batch.works.len());
        in_flight.sum::<usize>() + self.queue.len()
    }
}

fn applied<T: Ticket>(mut work: Work<T>, outcome: &DraftOutcome, rules: &RuleTable) -> Decision<T> {
    if let Some(refusal) = work
        .probe
        .take()
        .and_then(|probe| probe.refusal_after(outcome))
    {
        return refuse(work, refusal).into();
    }
    match verdict(&work.draft.topic, outcome, Class::Durable) {
        Some(mut verdict) => {
            if let Verdict::Placed(receipt) = &mut verdict {
                receipt.end_after_ms = rules.end_after(&receipt.topic).map(crate::millis);
            }
            Response { work, verdict }.into()
        }
        None => {
            work.ticket.not_placed();
            Decision::Ephemeral(work)
        }
    }
}

fn decided<T>(responses: Vec<Response<T>>) -> Vec<Decision<T>> {
    responses.into_iter().map(Decision::Response).collect()
}

fn unknown<T>(works: Vec<Option<Work<T>>>, why: &str) -> Vec<Response<T>> {
    let to_response = |work| {
        // Injected bug: a proposed draft without a result is reported as definitely not stored.
        let refusal = match bug("B12") {
            true => refusals::deadline_passed(),
            false => refusals::unknown(why),
        };
        refuse(work, refusal)
    };
    works.into_iter().flatten().map(to_response).collect()
}

#[cfg(test)]
mod tests;
