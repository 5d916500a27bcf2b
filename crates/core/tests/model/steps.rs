//! The actions that can happen next, and the execution of a plan's steps.

use std::time::Duration;

use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::level::{KNOWN, ON_DISK, TRIMS_ON_REQUEST};
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_core::rule::Class;
use fanfare_core::shard::Command;

use crate::plan::{Kind, Step};
use crate::rng::Rng;
use crate::world::World;

/// An action that is due.
#[derive(Clone, Debug)]
enum Act {
    Commit(ShardId),
    Apply(ShardId, NodeId),
    Propose(ShardId, NodeId),
    Maintenance(ShardId, NodeId),
    Flush(ShardId, NodeId),
    Budget(ShardId, NodeId),
    Sweep(ShardId, NodeId),
    HandOver(ShardId, NodeId),
    News(ShardId, NodeId),
    DeliverToLeader(NodeId, NodeId),
    DeliverToEdge(NodeId, NodeId),
    Take(NodeId, NodeId),
    Serve(NodeId, NodeId),
    Verdict(NodeId, NodeId),
    Find(NodeId, ShardId),
    Attach(NodeId, TopicName),
    Drain(NodeId, u64),
    Route(u64),
    ServeRead(u64),
    DeliverRead(u64),
    Read(usize),
}

impl World {
    /// Returns all actions that are due.
    fn due(&self) -> Vec<Act> {
        let mut due = Vec::new();
        for (shard, group) in &self.groups {
            if !group.pending.is_empty() && group.leader.is_some() && self.majority_up(*shard) {
                due.push(Act::Commit(*shard));
            }
            for (node, replica) in &group.replicas {
                if !self.is_up(*node) {
                    continue;
                }
                if self.may_apply(*shard, *node) {
                    due.push(Act::Apply(*shard, *node));
                }
                if self.flush_due(replica) {
                    due.push(Act::Flush(*shard, *node));
                }
                if self.budget_due(replica) {
                    due.push(Act::Budget(*shard, *node));
                }
                if self.sweep_due(*shard, *node, replica) {
                    due.push(Act::Sweep(*shard, *node));
                }
                let Some(lead) = &replica.lead else {
                    continue;
                };
                if lead.drafts.may_propose() {
                    due.push(Act::Propose(*shard, *node));
                }
                if lead.has_topic_changes() {
                    due.push(Act::News(*shard, *node));
                }
                if lead.handover.is_settling() && lead.drafts.none_in_flight() {
                    due.push(Act::HandOver(*shard, *node));
                }
                if self.maintenance_due(*shard, *node) {
                    due.push(Act::Maintenance(*shard, *node));
                }
            }
        }
        for ((edge, node), link) in &self.links {
            if self.is_held(*edge, *node) {
                continue;
            }
            if !link.up.is_empty() {
                due.push(Act::DeliverToLeader(*edge, *node));
            }
            if !link.down.is_empty() || link.queue.responses_waiting() > 0 || link.queue.live() > 0
            {
                due.push(Act::DeliverToEdge(*edge, *node));
            }
        }
        for ((edge, node), link) in &self.publish_links {
            if self.is_held(*edge, *node) {
                continue;
            }
            if !link.up.is_empty() {
                due.push(Act::Serve(*edge, *node));
            }
            if !link.down.is_empty() {
                due.push(Act::Verdict(*edge, *node));
            }
        }
        for (node, state) in &self.nodes {
            due.extend(state.edge.publishing.nodes().map(|to| Act::Take(*node, to)));
            due.extend(
                state
                    .edge
                    .seeks
                    .keys()
                    .map(|shard| Act::Find(*node, *shard)),
            );
            for (topic, relay) in &state.edge.relays {
                if relay.wanted.is_some_and(|at| at <= self.now) {
                    due.push(Act::Attach(*node, topic.clone()));
                }
            }
            for (id, session) in &state.edge.sessions {
                if self.may_drain(session) {
                    due.push(Act::Drain(*node, *id));
                }
                let reader = &self.subscribers[session.subscriber];
                if !reader.stalled && !session.wire.queue.is_empty() {
                    due.push(Act::Read(session.subscriber));
                }
            }
        }
        for (id, call) in &self.calls {
            if call.target.is_none() && call.not_before <= self.now {
                due.push(Act::Route(*id));
            } else if call.back.is_some() {
                let held = call
                    .target
                    .is_some_and(|(node, _)| self.is_held(call.edge, node));
                if !held {
                    due.push(Act::DeliverRead(*id));
                }
            } else if self.may_serve(call) {
                due.push(Act::ServeRead(*id));
            }
        }
        due
    }

    /// Performs an action. Returns true if it had an effect.
    fn act(&mut self, act: Act) -> bool {
        match act {
            Act::Commit(shard) => {
                let count = 1 + self.rng.below(3);
                self.commit(shard, count);
            }
            Act::Apply(shard, node) => {
                for _ in 0..=self.rng.below(3) {
                    self.apply(shard, node);
                }
            }
            Act::Propose(shard, node) => self.propose_batch(shard, node),
            Act::Maintenance(shard, node) => self.maintenance(shard, node),
            Act::Flush(shard, node) => self.flush(shard, node),
            Act::Budget(shard, node) => self.enforce_budget(shard, node),
            Act::Sweep(shard, node) => self.continue_sweep(shard, node),
            Act::HandOver(shard, node) => self.hand_over(shard, node),
            Act::News(shard, node) => self.on_topic_changes(shard, node),
            Act::DeliverToLeader(edge, node) => self.deliver_to_leader(edge, node),
            Act::DeliverToEdge(edge, node) => {
                let pumped = self.pump(edge, node);
                let waits = self
                    .links
                    .get(&(edge, node))
                    .is_some_and(|l| !l.down.is_empty());
                if !self.faulty || !self.rng.one_in(4) {
                    self.deliver_to_edge(edge, node);
                }
                return pumped || waits;
            }
            Act::Take(edge, node) => self.take_request(edge, node),
            Act::Serve(edge, node) => self.serve_request(edge, node),
            Act::Verdict(edge, node) => self.deliver_verdict(edge, node),
            Act::Find(edge, shard) => self.find_leader(edge, shard),
            Act::Attach(edge, topic) => self.attach(edge, &topic),
            Act::Drain(edge, id) => self.drain(edge, id),
            Act::Route(id) => self.route(id),
            Act::ServeRead(id) => self.serve_read(id),
            Act::DeliverRead(id) => self.deliver_read_reply(id),
            Act::Read(number) => self.read(number),
        }
        true
    }

    /// Performs `count` due actions in random order.
    pub(crate) fn run(&mut self, count: u32) {
        for _ in 0..count {
            let due = self.due();
            let Some(act) = self.rng.pick(&due) else {
                return;
            };
            self.act(act);
        }
    }

    /// Performs actions until none is due. Returns false if that does not terminate.
    pub(crate) fn settle(&mut self) -> bool {
        for _ in 0..2_000 {
            let due = self.due();
            let mut moved = false;
            for act in due {
                moved |= self.act(act);
            }
            if !moved || self.oracle.broken.is_some() {
                return true;
            }
        }
        false
    }

    fn pair(&mut self) -> (NodeId, NodeId) {
        let nodes = self.node_ids();
        let one = self.rng.pick(&nodes).expect("some nodes");
        let other = self.rng.pick(&nodes).expect("some nodes");
        (one, other)
    }

    fn replica(&mut self) -> (ShardId, NodeId) {
        let replicas = self.replicas();
        self.rng.pick(&replicas).expect("some replicas")
    }

    pub(crate) fn step(&mut self, step: Step) {
        self.rng = Rng::new(step.rng);
        let (one, other) = self.pair();
        let (shard, node) = self.replica();
        let topic = self.rng.pick(&self.topics).expect("some topics");
        let publisher = self.rng.below(self.publishers.len());
        let subscriber = self.rng.below(self.subscribers.len());
        match step.kind {
            Kind::Run(count) => self.run(count),
            Kind::Settle => {
                self.settle();
            }
            Kind::Wait(ms) => self.wait(Duration::from_millis(ms)),
            Kind::Publish => {
                let most = if self.rng.one_in(5) { 20 } else { 5 };
                for _ in 0..=self.rng.below(most) {
                    let keyed = self.rng.one_in(2);
                    self.publish(publisher, &topic, keyed);
                }
            }
            Kind::Resend => self.again(publisher),
            Kind::DisconnectPublisher => self.hang_up(publisher),
            Kind::Subscribe => {
                let as_new_reader = self.rng.one_in(3);
                self.subscribe(subscriber, as_new_reader);
            }
            Kind::Drop => {
                self.end_session(subscriber, "disconnected");
                if self.rng.one_in(2) {
                    self.subscribe(subscriber, false);
                }
            }
            Kind::Stall => {
                let stalled = &mut self.subscribers[subscriber].stalled;
                *stalled = !*stalled;
            }
            Kind::Elect => {
                let keep = self.rng.below(4);
                let notifies_old = self.rng.one_in(2);
                self.elect(shard, node, keep, notifies_old);
            }
            Kind::Transfer => self.transfer(shard, node),
            Kind::NotifyDeposed => self.notice(shard, node),
            Kind::Crash => self.crash(one),
            Kind::Restart => self.restart(one),
            Kind::Snapshot if self.is_up(node) => self.snapshot(shard, node),
            Kind::InstallSnapshot => {
                let to = self.pick_voter(shard);
                if self.is_up(node) && self.is_up(to) {
                    self.install(shard, node, to);
                }
            }
            Kind::Flush if self.is_up(node) => self.flush(shard, node),
            Kind::Merge if self.is_up(node) => self.merge(shard, node),
            Kind::Snapshot | Kind::Flush | Kind::Merge => {}
            Kind::PauseLink => {
                self.held.insert((one.min(other), one.max(other)));
            }
            Kind::Release => self.held.clear(),
            Kind::Break => {
                let read = self.rng.below(4);
                self.break_publish(one, other, read);
                if self.rng.one_in(2) {
                    self.break_link(one, other);
                }
            }
            Kind::DropMessage | Kind::DuplicateMessage => {
                self.garble(one, other, step.kind == Kind::DropMessage)
            }
            Kind::LoseRead => {
                let ids: Vec<u64> = self.calls.keys().copied().collect();
                let lost = self.rng.pick(&ids);
                if let Some(call) = lost.and_then(|id| self.calls.get_mut(&id)) {
                    call.back = None;
                }
            }
            Kind::OutboxFull => self.squeeze(shard, node),
            Kind::Rules => self.change_rules(),
            Kind::Create | Kind::Delete | Kind::Trim | Kind::OwnRules => {
                self.command(&topic, step.kind)
            }
            Kind::Forget => self.forget_idle(shard, node),
            Kind::Upgrade => self.level = KNOWN,
            Kind::Burst => self.burst(publisher),
            Kind::DeleteMessages => self.delete_messages(&topic),
            Kind::Evict => self.evict(shard, node, 0),
            Kind::Sweep => self.begin_sweep(shard, self.groups[&shard].leader.unwrap_or(node)),
            Kind::Inspect => drop(self.inspect(shard, node)),
            Kind::Browse => self.browse(shard, node, &topic),
            Kind::Damage => self.damage(shard, node),
            Kind::Mend => self.mend(shard),
        }
    }

    /// Drops or duplicates a message from a leader.
    fn garble(&mut self, edge: NodeId, leader: NodeId, is_lost: bool) {
        while self.pump(edge, leader) {}
        let Some(link) = self.links.get_mut(&(edge, leader)) else {
            return;
        };
        let at = self.rng.below(link.down.len());
        // Only the digests reveal, after a while, that the end of an attachment was lost.
        if let Some(message) = link.down.remove(at).filter(|_| !is_lost) {
            link.down.insert(at, message.clone());
            link.down.insert(at, message);
        }
    }

    /// Creates, changes, deletes or trims a topic, if its shard has a leader.
    fn command(&mut self, topic: &TopicName, kind: Kind) {
        let shard = self.shard_of(topic);
        let Some(leader) = self.groups[&shard].leader else {
            return;
        };
        if !self.load(shard, leader, topic) {
            return;
        }
        let rows = &self.groups[&shard].replicas[&leader].rows;
        let (begun, info) = (rows.begun(), rows.get(topic));
        // The replica's running time is never above the leader's.
        let running_ms = rows.running_ms();
        let topic = topic.clone();
        let command = match (kind, info) {
            (Kind::Delete, _) => {
                self.oracle.delete_requested(&topic);
                Command::Delete { topic, epoch: None }
            }
            (Kind::Trim, Some(info)) if rows.level() >= TRIMS_ON_REQUEST => {
                let offset = self.rng.within(0, info.head.offset.0);
                let through = Position::new(info.head.epoch.0, offset);
                Command::TrimThrough { topic, through }
            }
            (Kind::Trim, Some(info)) => Command::Trim {
                topic,
                epoch: info.head.epoch,
                through: info.start.offset,
            },
            (Kind::OwnRules, Some(info)) if rows.level() >= ON_DISK => {
                let own = crate::rules::layer(&mut self.rng, info.rules.class);
                let whole = self.rng.one_in(2);
                self.oracle.truth(&topic).conflated = true;
                Command::SetOwn { topic, own, whole }
            }
            (Kind::Trim, None) | (Kind::OwnRules, _) => return,
            (_, info) => {
                let is_forgotten = info.is_some_and(|info| info.forgotten.is_some());
                let class = match self.rng.one_in(4) {
                    true => Class::Ephemeral,
                    false => Class::Durable,
                };
                if is_forgotten && class == Class::Ephemeral {
                    // Its previous stream ends, as if the topic were deleted.
                    self.oracle.delete_requested(&topic);
                }
                let own = crate::rules::layer(&mut self.rng, class);
                self.oracle.truth(&topic).conflated = true;
                Command::Create { topic, own }
            }
        };
        self.trace(|| format!("{command:?}"));
        if begun {
            self.propose(shard, leader, running_ms, command);
        }
    }
}
