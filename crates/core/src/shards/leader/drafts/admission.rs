//! Decides whether a leader queues a draft, holds it until there is room, or refuses it.

use std::time::Duration;

use super::Drafts;
use super::held::Shortage;
use crate::leader::maintenance::takes_rules;
use crate::leader::pools::{Ahead, Pools};
use crate::leader::work::{Decision, Response, Standing, Ticket, Work, refuse};
use crate::leader::{Probe, refusals};
use crate::level::{ENDS, OUTBOUND};
use crate::name::TopicName;
use crate::receipt::Refusal;
use crate::rule::Class;
use crate::shard::Shard;

/// Why a draft is not queued.
enum Obstacle {
    Passing(Shortage),
    Lasting(Refusal),
}

impl<T: Ticket> Drafts<T> {
    /// Admits a new or retried draft. Returns `None` if it was queued or held.
    ///
    /// `charge` applies the quota to a durable draft, and is told whether others of its topic may
    /// be stored ahead of it.
    pub fn admit(
        &mut self,
        mut work: Work<T>,
        now: Duration,
        standing: &Standing,
        shard: &Shard,
        pools: &mut Pools,
        charge: impl FnOnce(&mut Work<T>, bool) -> Result<(), Refusal>,
    ) -> Option<Decision<T>> {
        // This is normalized here and not on apply, where replicas of older releases must reach the
        // same result.
        work.draft.normalize_expectation();
        work.probe = None;
        if work.number == 0 {
            self.last_number += 1;
            work.number = self.last_number;
            pools.traffic.note(&work.draft.topic, work.draft.cost());
        }
        if work.ticket.must_reroute() || !standing.leads {
            // A redirect promises that no later draft of the run is in the log without a response.
            if work.number < self.last_proposed && !self.none_in_flight() {
                self.held.add(work, Shortage::Bytes);
                return None;
            }
            return Some(Decision::Reroute(work));
        }
        if !standing.has_majority {
            return Some(refuse(work, refusals::no_quorum(standing.replicas_differ)).into());
        }
        if let Err(refusal) = work.ticket.check_order() {
            return Some(refuse(work, refusal).into());
        }
        if !self.is_ready {
            self.queue.push(work);
            return None;
        }
        if let Some(shortage) = self.held.ahead_of(&work) {
            self.held.add(work, shortage);
            return None;
        }
        let topic = &work.draft.topic;
        if shard.lacks_rules_for(topic, &self.wanted_rules) {
            let refusal = if !standing.has_room {
                refusals::storage_full()
            } else if !takes_rules(shard) {
                refusals::rules_behind()
            } else {
                // The rules take one entry, which is too short a time to make a publisher retry.
                self.awaited_rules.get_or_insert(self.wanted_rules.version);
                self.pending.add(&work);
                self.queue.push(work);
                return None;
            };
            return Some(refuse(work, refusal).into());
        }
        let is_outbox_row = work.draft.outbox_row().is_some();
        let key_can_expire = work.draft.key.is_some() && !is_outbox_row;
        if key_can_expire && shard.key_has_expired(topic, work.key_age_ms(now)) {
            let refusal = refusals::key_too_old(&work.draft);
            return Some(refuse(work, refusal).into());
        }
        let has_action = work.draft.content.meta.action().is_some();
        let refused = |refusal| Err(Obstacle::Lasting(refusal));
        let admitted = match shard.class_of(topic) {
            _ if is_outbox_row && shard.level() < OUTBOUND => refused(refusals::outbox_not_ready()),
            _ if has_action && shard.level() < ENDS => refused(refusals::actions_not_ready()),
            Class::Ephemeral if is_outbox_row => refused(refusals::outbox_ephemeral()),
            // An earlier draft, admitted while the topic was durable, would be overtaken (C3).
            Class::Ephemeral if self.pending.topics.has(topic) => {
                Err(Obstacle::Passing(Shortage::ClassChange))
            }
            Class::Ephemeral => return Some(Decision::Ephemeral(work)),
            Class::Durable if !standing.has_room => refused(refusals::storage_full()),
            Class::Durable if standing.is_history_full => refused(refusals::history_full()),
            Class::Durable if standing.are_buffers_full => {
                Err(Obstacle::Passing(Shortage::Buffers))
            }
            Class::Durable if !pools.may_queue(topic, self.pending.bytes, self.max_bytes) => {
                Err(Obstacle::Passing(Shortage::Bytes))
            }
            Class::Durable => self.take_room(&mut work, shard, pools, charge),
        };
        match admitted {
            Ok(()) => {
                self.pending.add(&work);
                self.queue.push(work);
            }
            Err(Obstacle::Passing(shortage)) => self.held.add(work, shortage),
            Err(Obstacle::Lasting(refusal)) => return Some(refuse(work, refusal).into()),
        }
        None
    }

    /// Charges a durable draft to its tenant and to the shard's pools, or makes it a probe.
    fn take_room(
        &self,
        work: &mut Work<T>,
        shard: &Shard,
        pools: &mut Pools,
        charge: impl FnOnce(&mut Work<T>, bool) -> Result<(), Refusal>,
    ) -> Result<(), Obstacle> {
        let ahead = Ahead {
            drafts: self.len() as u64,
            of_topic: self.pending.storable(&work.draft.topic),
            value_bytes: self.pending.value_bytes,
        };
        let charged = charge(work, ahead.of_topic > 0);
        let Err(refusal) = charged.and_then(|()| pools.admit(&work.draft, ahead, shard)) else {
            return Ok(());
        };
        let in_doubt = self.in_doubt_until.is_some();
        match Probe::instead_of(refusal, &work.draft, shard, in_doubt) {
            Ok(probe) => {
                work.probe = Some(probe);
                Ok(())
            }
            Err(refusal) if !refusals::is_trims_behind(&refusal) => Err(Obstacle::Lasting(refusal)),
            Err(_) if pools.awaits_trim(&work.draft.topic) => {
                Err(Obstacle::Passing(Shortage::Trim))
            }
            Err(_) => Err(Obstacle::Passing(Shortage::Count)),
        }
    }

    /// Returns true if drafts wait for room. The caller must then call [`Self::expire_held`] and
    /// [`Self::release_held`] many times a second, and the latter also after each batch.
    pub fn holds_drafts(&self) -> bool {
        !self.held.is_empty()
    }

    /// Returns the topics whose drafts wait for room.
    pub fn held_topics(&self) -> impl Iterator<Item = &TopicName> {
        self.held.topics()
    }

    /// Returns the held drafts whose shortage has passed, which the caller must admit again in this
    /// order, before any other draft.
    pub fn release_held(&mut self, standing: &Standing, pools: &mut Pools) -> Vec<Work<T>> {
        let mut bytes = self.pending.bytes;
        self.held.release(|work, shortage| {
            let topic = &work.draft.topic;
            let lasts = match shortage {
                Shortage::ClassChange => return !self.pending.topics.has(topic),
                Shortage::Bytes => false,
                Shortage::Buffers => standing.are_buffers_full,
                Shortage::Trim => pools.awaits_trim(topic),
                Shortage::Count => pools.awaits_count(topic),
            };
            let has_room = !lasts && pools.may_queue(topic, bytes, self.max_bytes);
            if has_room {
                bytes += work.draft.cost();
            }
            has_room
        })
    }

    /// Returns `overloaded` for the held drafts that have used up most of their timeout.
    pub fn expire_held(&mut self, now: Duration) -> Vec<Response<T>> {
        self.held.expire(now)
    }
}
