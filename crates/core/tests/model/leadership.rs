//! A shard's leader in the model. `core::leader::Drafts` decides about drafts, and this module
//! proposes them and sends the responses.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::id::{NodeId, ShardId, Term};
use fanfare_core::leader::{
    self, ActiveTopics, BatchEnd, BatchId, Decision, Drafts, Handover, Maintenance, NextBatch,
    Response, Standing, refusals,
};
use fanfare_core::level::ON_DISK;
use fanfare_core::link::{Ended, Redirect, Verdict};
use fanfare_core::millis;
use fanfare_core::name::TopicName;
use fanfare_core::position::{Epoch, Position};
use fanfare_core::receipt::Refusal;
use fanfare_core::rule::Class;
use fanfare_core::shard::{Batch, Command, DraftOutcome, Effects, EpochBlock, Outcome, Secret};

use crate::active_topics::{ActiveTopic, Pending};
use crate::sabotage::Sabotage;
use crate::sweep::Sweep;
use crate::world::World;

/// Where to send a draft's response.
#[derive(Clone, Debug)]
pub(crate) struct Origin {
    pub(crate) edge: NodeId,
    pub(crate) link: u64,
    pub(crate) seq: u64,
    pub(crate) stream: u64,
    pub(crate) run: u32,
    /// True if its run had been rerouted when it was last checked.
    pub(crate) closed: bool,
}

/// In the model, only the edge keeps the order after a refusal.
impl leader::Ticket for Origin {
    fn must_reroute(&self) -> bool {
        self.closed
    }

    fn check_order(&self) -> Result<(), Refusal> {
        Ok(())
    }

    fn refuse_later(&self, _: &Refusal) {}

    fn propose(&mut self) {}

    fn not_placed(&mut self) {}
}

/// A draft at its leader.
pub(crate) type Work = leader::Work<Origin>;

/// The state of one leadership.
pub(crate) struct Leadership {
    pub(crate) term: Term,
    pub(crate) passed: Duration,
    pub(crate) looked: Duration,
    pub(crate) topics: ActiveTopics<ActiveTopic, Pending>,
    /// The active topics that were created or deleted, and whether the rules changed.
    pub(crate) changed: BTreeSet<TopicName>,
    pub(crate) rules_changed: bool,
    pub(crate) block: Option<EpochBlock>,
    /// True if waiting requests should be retried.
    pub(crate) retry: bool,
    pub(crate) maintenance: Maintenance,
    /// The log index of the maintenance proposal in flight.
    pub(crate) maintenance_at: Option<usize>,
    pub(crate) sweep: Option<Sweep>,
    pub(crate) handover: Handover<Pending>,
    pub(crate) drafts: Drafts<Origin>,
    /// The batches by log index, except those that can never be committed.
    places: BTreeMap<usize, BatchId>,
}

/// The number of epochs reserved at once. It is small, so that they run out.
pub(crate) const EPOCHS: u32 = 3;

impl Leadership {
    fn new(term: Term, running_ms: u64, now: Duration) -> Self {
        Self {
            term,
            passed: Duration::from_millis(running_ms),
            looked: now,
            topics: ActiveTopics::new(Secret([9; 32])),
            changed: BTreeSet::new(),
            rules_changed: false,
            block: None,
            retry: false,
            maintenance: Maintenance::default(),
            maintenance_at: None,
            sweep: None,
            handover: Handover::default(),
            drafts: Drafts::new(term, 64 << 20),
            places: BTreeMap::new(),
        }
    }

    pub(crate) fn has_topic_changes(&self) -> bool {
        self.rules_changed
            || !self.changed.is_empty()
            || (self.retry && (self.topics.is_waiting() || self.topics.wants_epochs()))
            || self.topics.iter().any(|(_, active)| active.news)
    }
}

impl World {
    pub(crate) fn begin_leadership(&mut self, shard: ShardId, node: NodeId, term: Term) {
        let now = self.now;
        if let Some(replica) = self.group(shard).replicas.get_mut(&node) {
            let running_ms = replica.rows.running_ms();
            replica.lead = Some(Box::new(Leadership::new(term, running_ms, now)));
        }
        self.trace(|| format!("{node} begins to serve {shard} in term {}", term.0));
        self.readmit(shard, node);
    }

    /// Runs a closure on a leadership, which is taken out of the world in the meantime.
    pub(crate) fn with_leadership<T>(
        &mut self,
        shard: ShardId,
        node: NodeId,
        act: impl FnOnce(&mut Self, &mut Leadership) -> T,
    ) -> Option<T> {
        let replica = self.group(shard).replicas.get_mut(&node);
        let mut lead = replica.and_then(|replica| replica.lead.take())?;
        let done = act(self, &mut lead);
        if let Some(replica) = self.group(shard).replicas.get_mut(&node) {
            replica.lead = Some(lead);
        }
        Some(done)
    }

    /// Returns the shard's running time at its leader. It stops while there is no majority.
    pub(crate) fn running_ms(&self, lead: &mut Leadership, shard: ShardId, node: NodeId) -> u64 {
        let step = self.now.saturating_sub(lead.looked);
        lead.looked = self.now;
        if self.has_lease(shard, node) {
            lead.passed += step;
        }
        millis(lead.passed)
    }

    pub(crate) fn redirect(&self, shard: ShardId, node: NodeId) -> Redirect {
        let group = &self.groups[&shard];
        group
            .replicas
            .get(&node)
            .map_or_else(Redirect::default, |replica| replica.follows)
    }

    fn standing(&self, shard: ShardId, node: NodeId) -> Standing {
        let is_full = self.groups[&shard].replicas[&node].budget.is_full;
        Standing {
            is_history_full: is_full,
            are_buffers_full: false,
            leads: true,
            has_majority: self.has_lease(shard, node),
            replicas_differ: false,
            has_room: true,
        }
    }

    /// Handles a new or retried draft.
    pub(crate) fn on_draft(&mut self, shard: ShardId, node: NodeId, mut work: Work) {
        let from = &mut work.ticket;
        let link = self.publish_links.get(&(from.edge, node));
        let link = link.filter(|link| link.id == from.link);
        let closed = link.and_then(|link| link.closed.get(&(shard, from.stream)));
        from.closed = closed.is_some_and(|closed| from.run <= *closed);
        let standing = self.standing(shard, node);
        let mut slot = Some(work);
        self.with_leadership(shard, node, |world, lead| {
            let Some(work) = slot.take() else { return };
            if lead.handover.is_under_way() && !work.ticket.closed {
                world.oracle.reach("handover: a draft is held");
                lead.handover.hold(Pending::Publish(work)).ok();
                return;
            }
            if !world.load(shard, node, &work.draft.topic) && !work.ticket.closed {
                let verdict = Verdict::Refused(refusals::row_unreadable());
                return world.send_verdict(shard, node, &work, verdict);
            }
            if world.level >= ON_DISK {
                lead.drafts.want_rules(&world.rules);
            }
            let rows = &world.groups[&shard].replicas[&node].rows;
            // Without a share they admit any protected bytes, which the files must survive too.
            let pools = &mut leader::Pools::default();
            let decision =
                (lead.drafts).admit(work, world.now, &standing, rows, pools, |_, _| Ok(()));
            if let Some(decision) = decision {
                world.carry_out(shard, node, lead, decision);
            }
            if world.sabotage == Some(Sabotage::PassLog) {
                for held in lead.drafts.expire_held(Duration::MAX) {
                    world.publish_ephemeral(shard, node, lead, held.work);
                }
            }
        });
        if let Some(work) = slot {
            self.reroute(shard, node, &work);
        }
    }

    fn carry_out(
        &mut self,
        shard: ShardId,
        node: NodeId,
        lead: &mut Leadership,
        decision: Decision<Origin>,
    ) {
        match decision {
            Decision::Response(response) => self.respond(shard, node, response),
            Decision::Reroute(work) => self.reroute(shard, node, &work),
            Decision::Ephemeral(work) => self.publish_ephemeral(shard, node, lead, work),
        }
    }

    pub(crate) fn respond(&mut self, shard: ShardId, node: NodeId, response: Response<Origin>) {
        self.send_verdict(shard, node, &response.work, response.verdict);
    }

    /// Closes the open batch and proposes it.
    pub(crate) fn propose_batch(&mut self, shard: ShardId, node: NodeId) {
        let early = self.sabotage == Some(Sabotage::AckAtPropose);
        self.with_leadership(shard, node, |world, lead| {
            let mut refused = Vec::new();
            let closed = lead.drafts.next_batch(world.now, 0, &mut refused);
            for response in refused {
                world.respond(shard, node, response);
            }
            let Some(NextBatch { id, batch, .. }) = closed else {
                return;
            };
            if early {
                let guess = world.guess(shard, node, &batch);
                let end = BatchEnd::Applied(lead.term, Outcome::Placed(guess));
                lead.drafts.record_end(id, end);
                world.respond_to_settled(shard, node, lead);
            }
            let running_ms = world.running_ms(lead, shard, node);
            if let Some(place) = world.propose(shard, node, running_ms, Command::Place(batch)) {
                lead.places.insert(place, id);
            }
        });
    }

    /// B2: guesses the positions of a batch before it is committed.
    fn guess(&self, shard: ShardId, node: NodeId, batch: &Batch) -> Vec<DraftOutcome> {
        let mut ahead: BTreeMap<&TopicName, Position> = BTreeMap::new();
        let rows = &self.groups[&shard].replicas[&node].rows;
        let mut outcomes = Vec::new();
        for draft in &batch.drafts {
            let head = rows.head(&draft.topic).unwrap_or_default();
            let at = ahead.entry(&draft.topic).or_insert(head);
            *at = at.next();
            outcomes.push(DraftOutcome::Placed {
                position: *at,
                dedup_remaining_ms: None,
            });
        }
        outcomes
    }

    fn respond_to_settled(&mut self, shard: ShardId, node: NodeId, lead: &mut Leadership) {
        while let Some(responses) = lead.drafts.next_responses(&self.standing(shard, node)) {
            for decision in responses {
                self.carry_out(shard, node, lead, decision);
            }
        }
    }

    /// Reports an applied entry to the oracle.
    pub(crate) fn applied(
        &mut self,
        shard: ShardId,
        node: NodeId,
        outcome: &Outcome,
        effects: &Effects,
        first: bool,
    ) {
        if effects.rules_changed || self.now > Duration::from_secs(70_000) {
            self.oracle.forget();
        }
        if first {
            for (topic, counter) in &effects.deleted {
                self.oracle.deleted(topic, *counter);
            }
            for topic in &effects.created {
                let info = self.groups[&shard].replicas[&node].rows.get(topic);
                // The epoch in an ephemeral topic's row does not belong to a stream.
                if let Some(info) = info.filter(|info| info.rules.class == Class::Durable) {
                    self.oracle.made(topic, info.head.epoch);
                }
            }
            let mut windows: BTreeMap<Position, u64> = BTreeMap::new();
            if let Outcome::Placed(outcomes) = outcome {
                for draft_outcome in outcomes {
                    if let DraftOutcome::Placed {
                        position,
                        dedup_remaining_ms: Some(window),
                    } = draft_outcome
                    {
                        windows.insert(*position, *window);
                    }
                }
            }
            let now_ms = self.groups[&shard].replicas[&node].rows.running_ms();
            for (topic, messages) in &effects.placed {
                for message in messages {
                    let window = windows.get(&message.position).copied();
                    self.oracle.placed(topic, message, true, now_ms, window);
                }
            }
        }
        let rows = &self.groups[&shard].replicas[&node].rows;
        // This includes forgotten topics. For history on disk, the ledger reports the starts.
        let in_memory = self.topics.iter().filter(|_| !rows.is_paged());
        for info in in_memory.filter_map(|topic| rows.get(topic)) {
            let dense = info.start.offset <= info.head.offset.next();
            self.oracle.inside(dense, "HOLE", || format!("{info:?}"));
            if info.rules.class == Class::Durable {
                self.oracle.trimmed(&info.name, info.start);
            }
        }
    }

    /// Reports an applied entry to the leader.
    pub(crate) fn on_applied(
        &mut self,
        shard: ShardId,
        node: NodeId,
        place: usize,
        term: Term,
        outcome: Outcome,
        effects: &Effects,
    ) {
        self.with_leadership(shard, node, |world, lead| {
            lead.note(term, effects);
            if lead.maintenance_at == Some(place) {
                lead.maintenance_at = None;
                lead.maintenance.on_ended(false);
                lead.retry = true;
            }
            if let Some(id) = lead.places.remove(&place) {
                lead.drafts.record_end(id, BatchEnd::Applied(term, outcome));
                world.respond_to_settled(shard, node, lead);
            }
        });
        self.readmit(shard, node);
    }

    /// Admits drafts again once the shard has begun, or has the rules or the room that they need.
    fn readmit(&mut self, shard: ShardId, node: NodeId) {
        let group = &self.groups[&shard];
        let rows = &group.replicas[&node].rows;
        let begun = rows.accepts_topics(true);
        if !begun {
            return;
        }
        let waiting = self.with_leadership(shard, node, |world, lead| {
            let mut waiting = lead.drafts.on_shard_ready();
            let rows = &world.groups[&shard].replicas[&node].rows;
            let (standing, pools) = (world.standing(shard, node), &mut leader::Pools::default());
            waiting.extend(lead.drafts.check_rules(&standing, rows));
            waiting.extend(lead.drafts.release_held(&standing, pools));
            waiting
        });
        for work in waiting.unwrap_or_default() {
            self.on_draft(shard, node, work);
        }
    }

    /// Ends a leadership. Proposed drafts get an unknown outcome, and the rest are rerouted.
    pub(crate) fn step_down(&mut self, shard: ShardId, node: NodeId, mut lead: Leadership) {
        let redirect = self.redirect(shard, node);
        for response in lead.drafts.abandon(Vec::new(), redirect) {
            self.respond(shard, node, response);
        }
        let (topics, waiting) = lead.topics.close();
        for active in topics {
            self.end_topic(node, active, &Ended::NotLeader(redirect));
        }
        let held = lead.handover.end(self.now).map(|over| over.held);
        for pending in held.unwrap_or_default().into_iter().chain(waiting) {
            match pending {
                Pending::Attach(link, attach) => {
                    self.end_attachment(node, link, attach.id, Ended::NotLeader(redirect));
                }
                Pending::Publish(work) => self.reroute(shard, node, &work),
            }
        }
    }

    pub(crate) fn reroute(&mut self, shard: ShardId, node: NodeId, work: &Work) {
        let redirect = self.redirect(shard, node);
        self.send_verdict(shard, node, work, Verdict::Reroute(redirect));
    }

    pub(crate) fn refuse(&mut self, shard: ShardId, node: NodeId, work: &Work, code: Code) {
        let refusal = Refusal::for_publish(code, code.title());
        self.send_verdict(shard, node, work, Verdict::Refused(refusal));
    }
}

impl Leadership {
    fn note(&mut self, term: Term, effects: &Effects) {
        if effects.block_ended {
            self.block = None;
        }
        if effects.reserved.is_some() && term == self.term {
            self.block = effects.reserved;
        }
        let ended = effects.deleted.iter().map(|(topic, _)| topic);
        for topic in effects.created.iter().chain(ended) {
            if let Some(active) = self.topics.get_mut(topic) {
                active.news = true;
                self.changed.insert(topic.clone());
            }
        }
        for topic in &effects.erased {
            if let Some(active) = self.topics.get_mut(topic) {
                active.news = true;
            }
        }
        for (topic, messages) in &effects.placed {
            if let Some(active) = self.topics.get_mut(topic) {
                active.placed.extend_from_slice(messages);
                active.news = true;
            }
        }
        self.rules_changed |= effects.rules_changed;
        if effects.repaired {
            let all = self.topics.iter_mut();
            all.for_each(|(_, active)| active.news = true);
        }
    }
}

/// Takes one of the reserved epochs.
pub(crate) fn next_epoch(block: &mut Option<EpochBlock>) -> Option<Epoch> {
    let EpochBlock { first, last } = block.take()?;
    if first < last {
        let first = Epoch(first.0 + 1);
        *block = Some(EpochBlock { first, last });
    }
    Some(first)
}
