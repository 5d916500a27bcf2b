//! The publishing logic of an edge.
//!
//! It decides which draft goes to which leader in which run, what is resent after a redirect or a
//! broken link, and when an outcome is unknown. The caller owns the links and looks up leaders.
//!
//! A draft is a message that has no position yet. A lane holds one publish stream's drafts for one
//! shard. A run is the part of a lane that is sent to one leader, until a redirect.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::time::Duration;

use foldhash::fast::FixedState;

use crate::code::{Code, Outcome};
use crate::holds::Turn;
use crate::id::{NodeId, ShardId};
use crate::link::{PublishReply, PublishRequest, Verdict};
use crate::message::{Ack, Draft};
use crate::receipt::{Receipt, Refusal};

mod bursts;
mod lane;
mod leaders;
mod resend;

use bursts::Bursts;
use lane::{Lane, LeaderState, PendingDraft, Shard};

/// Identifies a draft. Tickets increase with each call of [`Publishing::submit`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// Identifies a publish stream of this edge.
pub type StreamId = u64;

/// An action for the caller to perform.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Deliver the final result of a draft.
    Respond(Ticket, Result<Receipt, Refusal>),
    /// Find the shard's leader and call [`Publishing::leader`], even on failure. If `bypass_cache`
    /// is set, the cached leader was wrong or is unresponsive, so the replicas must be queried.
    FindLeader { shard: ShardId, bypass_cache: bool },
}

/// All drafts of an edge that are in flight.
///
/// Each draft gets exactly one result. A draft that may have been proposed is never reported as
/// [`Outcome::NotPlaced`], and is resent only if it has an idempotency key.
#[derive(Debug, Default)]
pub struct Publishing {
    shards: BTreeMap<ShardId, Shard>,
    /// The shards in which each stream has a lane.
    streams: HashMap<StreamId, Vec<ShardId>, FixedState>,
    /// The lanes with drafts to send, by node. Each lane appears at most once.
    ready: BTreeMap<NodeId, VecDeque<(ShardId, StreamId)>>,
    /// The drafts that were sent and have no response, by sequence number.
    sent: HashMap<u64, (ShardId, StreamId, Ticket), FixedState>,
    deadlines: BTreeSet<(Duration, Ticket, ShardId, StreamId)>,
    /// Timers for shards, which end a backoff or check for an unresponsive leader.
    timers: BTreeSet<(Duration, ShardId)>,
    bursts: Bursts,
    next_ticket: u64,
    next_seq: u64,
    effects: Vec<Effect>,
}

impl Publishing {
    /// If a leader sends no response for this long, it is looked up again, and abandoned if another
    /// node leads.
    pub const LEADER_SILENCE_TIMEOUT: Duration = Duration::from_secs(1);
    /// Maximum backoff between two leader lookups.
    pub const MAX_BACKOFF: Duration = Duration::from_millis(500);
    const INITIAL_BACKOFF: Duration = Duration::from_millis(10);
    /// Maximum number of unanswered drafts per shard. Further drafts wait here.
    ///
    /// A node stops reading a link that has too many, so without this limit one unresponsive shard
    /// would block all shards that the node leads. It is half of that number, and lets one busy topic fill
    /// the largest window of admission.
    pub const WINDOW: usize = 4_096;

    /// Submits a draft. Drafts of one stream and topic are stored in the order of these calls (C3
    /// in docs/contract.md).
    ///
    /// The draft gets its result no later than the first [`tick`](Self::tick) at or after
    /// `deadline`. If `in_order` is set, it is refused when the previous draft of its topic is
    /// refused for a temporary reason.
    pub fn submit(
        &mut self,
        now: Duration,
        stream: StreamId,
        shard: ShardId,
        draft: Draft,
        deadline: Duration,
        in_order: bool,
    ) -> Ticket {
        self.bursts.load += bursts::weight(&draft);
        self.next_ticket += 1;
        let ticket = Ticket(self.next_ticket);
        let row = self.shards.entry(shard).or_default();
        let lane = row.lanes.entry(stream).or_insert_with(|| {
            self.streams.entry(stream).or_default().push(shard);
            Lane::default()
        });
        lane.pending_drafts.insert(
            ticket,
            Box::new(PendingDraft {
                draft,
                submitted: now,
                deadline,
                seq: None,
                maybe_stored: false,
                in_order,
            }),
        );
        self.deadlines.insert((deadline, ticket, shard, stream));
        self.hold_if_busy(shard, ticket);
        self.mark_ready(shard, stream);
        ticket
    }

    /// Closes a stream. Drafts that it has already submitted continue.
    pub fn close(&mut self, stream: StreamId) {
        for shard in self.streams.remove(&stream).unwrap_or_default() {
            let row = self.shards.entry(shard).or_default();
            if let Some(lane) = row.lanes.get_mut(&stream) {
                lane.closed = true;
                if lane.pending_drafts.is_empty() {
                    row.lanes.remove(&stream);
                }
            }
        }
    }

    /// Returns the next request for a node's link, if any. A returned draft counts as sent, so it
    /// may be proposed.
    pub fn take(&mut self, now: Duration, node: NodeId) -> Option<PublishRequest> {
        loop {
            let (shard, stream) = self.ready.get_mut(&node)?.pop_front()?;
            let row = self.shards.entry(shard).or_default();
            let Some(lane) = row.lanes.get_mut(&stream) else {
                continue;
            };
            lane.queued = false;
            if row.leader_state != LeaderState::Known(node)
                || lane.leader_generation != row.leader_generation
            {
                continue;
            }
            let Some((&ticket, pending)) = lane.pending_drafts.range_mut(lane.cursor..).next()
            else {
                continue;
            };
            let awaits_burst = row.held_from.is_some_and(|from| ticket >= from);
            if awaits_burst || row.outstanding.sent >= Self::WINDOW {
                lane.queued = true;
                row.held.push_back(stream);
                continue;
            }
            if pending.deadline <= now {
                self.expire(ticket, shard, stream);
                continue;
            }
            let turn = turn(ticket, &pending.draft, pending.in_order);
            if let Err(refusal) = lane.holds.admit(&pending.draft.topic, turn) {
                self.finish(ticket, shard, stream, |pending| {
                    Err(match pending.maybe_stored {
                        true => unknown("an earlier attempt got no response"),
                        false => refusal,
                    })
                });
                continue;
            }
            self.next_seq += 1;
            pending.seq = Some(self.next_seq);
            self.sent.insert(self.next_seq, (shard, stream, ticket));
            let request = PublishRequest {
                seq: self.next_seq,
                stream,
                run: lane.run,
                shard,
                draft: pending.draft_with_age(now),
                timeout_ms: millis(pending.deadline.saturating_sub(now)).max(1),
                in_order: pending.in_order,
            };
            lane.cursor = Ticket(ticket.0 + 1);
            lane.sent += 1;
            let check_at = row.outstanding.on_sent(now);
            if row.check_at.is_none() {
                self.set_timer(shard, check_at);
            }
            self.mark_ready(shard, stream);
            return Some(request);
        }
    }

    /// Returns the nodes for which requests are waiting.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        let waiting = self.ready.iter().filter(|(_, lanes)| !lanes.is_empty());
        waiting.map(|(node, _)| *node)
    }

    /// Returns the shard of an unanswered request.
    pub fn shard_of(&self, seq: u64) -> Option<ShardId> {
        self.sent.get(&seq).map(|sent| sent.0)
    }

    /// Handles a leader's response. It is ignored unless its request is still outstanding.
    pub fn on_response(&mut self, now: Duration, response: PublishReply) {
        let Some((shard, stream, ticket)) = self.sent.get(&response.seq).copied() else {
            return;
        };
        let row = self.shards.entry(shard).or_default();
        let Some(lane) = row.lanes.get(&stream) else {
            return;
        };
        let current = lane.leader_generation == row.leader_generation
            && matches!(row.leader_state, LeaderState::Known(_));
        if current {
            row.outstanding.on_response(now);
        }
        match response.verdict {
            Verdict::Reroute(redirect) => {
                self.reroute(shard, stream, ticket, false);
                if current {
                    self.drop_leader(now, shard, Some(redirect));
                }
                self.mark_ready(shard, stream);
            }
            Verdict::Placed(receipt) => {
                row.failures = if current { 0 } else { row.failures };
                let result = self.check_receipt_order(shard, stream, ticket, receipt);
                self.finish(ticket, shard, stream, |_| result);
            }
            Verdict::Refused(refusal) => {
                row.failures = if current { 0 } else { row.failures };
                self.finish(ticket, shard, stream, |pending| {
                    Err(match (pending.maybe_stored, refusal.outcome) {
                        (true, _) => unknown(
                            "an earlier attempt got no response, and a later one was refused",
                        ),
                        (false, Outcome::None) => refusal.as_publish(),
                        (false, Outcome::NotPlaced | Outcome::Unknown) => refusal,
                    })
                });
            }
        }
    }

    /// Handles a link that was lost or could not be opened. Its requests will get no response.
    pub fn link_lost(&mut self, now: Duration, node: NodeId) {
        let shards: Vec<ShardId> = self.shards.keys().copied().collect();
        for shard in shards {
            let row = self.shards.entry(shard).or_default();
            let led = row.leader_state == LeaderState::Known(node);
            let lost = row
                .lanes
                .iter()
                .filter(|(_, l)| l.sent > 0 && l.node == node);
            let lost: Vec<StreamId> = lost.map(|(stream, _)| *stream).collect();
            for &stream in &lost {
                self.on_lane_lost(shard, stream);
            }
            if led {
                self.drop_leader(now, shard, None);
            }
            for stream in lost {
                self.mark_ready(shard, stream);
            }
        }
    }

    /// Expires the drafts and fires the shard timers that are due at `now`, and starts the next
    /// burst if it is due. Call this after other inputs, before taking requests.
    pub fn tick(&mut self, now: Duration) {
        while let Some(&(at, ticket, shard, stream)) = self.deadlines.first() {
            if at > now {
                break;
            }
            self.expire(ticket, shard, stream);
        }
        while let Some(&(at, shard)) = self.timers.first() {
            if at > now {
                break;
            }
            self.timers.pop_first();
            self.on_shard_timer(now, shard);
        }
        self.start_burst_if_due(now);
    }

    /// Returns when [`tick`](Self::tick) next has work to do.
    pub fn next_wake(&self) -> Option<Duration> {
        let deadline = self.deadlines.first().map(|first| first.0);
        let check_at = self.timers.first().map(|first| first.0);
        [deadline, check_at, self.bursts.next_wake()]
            .into_iter()
            .flatten()
            .min()
    }

    /// Fails all drafts: with `draining` if they cannot have been proposed, and otherwise with an
    /// unknown outcome.
    pub fn end(&mut self) {
        while let Some(&(_, ticket, shard, stream)) = self.deadlines.first() {
            self.finish(ticket, shard, stream, |pending| {
                Err(if pending.maybe_proposed() {
                    unknown("the node stopped before the response arrived")
                } else {
                    Refusal::for_publish(
                        Code::Draining,
                        "the node stopped before sending the message",
                    )
                })
            });
        }
    }

    /// Returns the number of drafts without a result.
    pub fn len(&self) -> usize {
        self.deadlines.len()
    }

    /// Returns true if every draft has its result.
    pub fn is_empty(&self) -> bool {
        self.deadlines.is_empty()
    }

    /// Drains the pending effects, in order.
    pub fn effects(&mut self) -> impl Iterator<Item = Effect> {
        self.effects.drain(..)
    }

    /// Makes the shard's held lanes ready again, as many as fit into its window.
    fn release(&mut self, shard: ShardId) {
        let row = self.shards.entry(shard).or_default();
        let LeaderState::Known(node) = row.leader_state else {
            return;
        };
        let room = Self::WINDOW.saturating_sub(row.outstanding.sent);
        let some = row.held.drain(..room.min(row.held.len()));
        let ready = some.map(|stream| (shard, stream));
        self.ready.entry(node).or_default().extend(ready);
    }

    /// Marks a lane as ready if it has drafts to send, starting a new run if the leader has
    /// changed. A new run waits for the responses of the previous one, whose drafts may still be
    /// rerouted.
    fn mark_ready(&mut self, shard: ShardId, stream: StreamId) {
        let row = self.shards.entry(shard).or_default();
        let Some(lane) = row.lanes.get_mut(&stream) else {
            return;
        };
        if lane.pending_drafts.range(lane.cursor..).next().is_none() {
            return;
        }
        match row.leader_state {
            LeaderState::Idle => {
                let bypass_cache = row.failures > 0;
                self.look_up(shard, bypass_cache);
            }
            LeaderState::Known(node) => {
                if lane.leader_generation != row.leader_generation && lane.sent == 0 {
                    lane.run += u32::from(lane.leader_generation > 0);
                    lane.leader_generation = row.leader_generation;
                    lane.node = node;
                }
                if lane.leader_generation == row.leader_generation && !lane.queued {
                    lane.queued = true;
                    self.ready
                        .entry(node)
                        .or_default()
                        .push_back((shard, stream));
                }
            }
            LeaderState::LookingUp | LeaderState::BackingOff => {}
        }
    }

    fn expire(&mut self, ticket: Ticket, shard: ShardId, stream: StreamId) {
        let row = self.shards.entry(shard).or_default();
        let led = matches!(row.leader_state, LeaderState::Known(_));
        self.finish(ticket, shard, stream, |pending| {
            Err(if pending.maybe_proposed() {
                unknown("timed out waiting for a response")
            } else if led {
                Refusal::for_publish(Code::DeadlineExceeded, "timed out before it was sent")
            } else {
                Refusal::for_publish(Code::NoQuorum, "the topic's shard has no leader")
            })
        });
    }

    /// Emits the result of a draft and removes it.
    fn finish(
        &mut self,
        ticket: Ticket,
        shard: ShardId,
        stream: StreamId,
        result: impl FnOnce(&PendingDraft) -> Result<Receipt, Refusal>,
    ) {
        let row = self.shards.entry(shard).or_default();
        let Some(lane) = row.lanes.get_mut(&stream) else {
            return;
        };
        let Some(pending) = lane.pending_drafts.remove(&ticket) else {
            return;
        };
        self.bursts.load -= bursts::weight(&pending.draft);
        self.deadlines
            .remove(&(pending.deadline, ticket, shard, stream));
        if let Some(seq) = pending.seq {
            self.sent.remove(&seq);
            self.bursts.on_finished(seq);
            lane.sent -= 1;
            row.outstanding.settle_one();
        }
        let result = result(&pending).map_err(|refusal| match refusal.topic {
            Some(_) => refusal,
            None => refusal.topic(pending.draft.topic.clone()),
        });
        if let Err(refusal) = &result {
            let turn = turn(ticket, &pending.draft, pending.in_order);
            lane.holds.note(&pending.draft.topic, turn, refusal);
        }
        let first = lane.pending_drafts.first_key_value();
        let oldest_pending = first.map_or(u64::MAX, |(ticket, _)| ticket.0);
        lane.holds.settle(&pending.draft.topic, oldest_pending);
        self.effects.push(Effect::Respond(ticket, result));
        let over = lane.closed && lane.pending_drafts.is_empty();
        if over {
            row.lanes.remove(&stream);
        } else {
            self.mark_ready(shard, stream);
        }
        if !self.awaits_burst(shard) {
            self.release(shard);
        }
    }
}

/// Returns a draft's [`Turn`]. Tickets are in the order in which drafts must be stored.
fn turn(Ticket(number): Ticket, draft: &Draft, in_order: bool) -> Turn {
    Turn {
        number,
        in_order,
        expects_response: draft.ack == Ack::Committed,
    }
}

fn unknown(detail: &str) -> Refusal {
    Refusal::for_publish(Code::OutcomeUnknown, detail)
}

fn millis(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod random_tests;
#[cfg(test)]
mod tests;
