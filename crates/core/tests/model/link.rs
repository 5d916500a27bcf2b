//! Delivery links between edges and leaders: the messages in flight in both directions, the
//! leader's send queue, and the edge's digest checks.

use std::collections::VecDeque;
use std::time::Duration;

use fanfare_core::attach::{LinkId, Listener, SendQueue};
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::link::{Attach, AttachId, EdgeMessage, Ended, LeaderMessage, Live};
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_core::relay::AttachmentTracker;

use crate::active_topics::Pending;
use crate::leadership::Leadership;
use crate::relay::Work;
use crate::world::World;

/// A link from an edge to a leader.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) id: LinkId,
    pub(crate) up: VecDeque<EdgeMessage>,
    pub(crate) queue: SendQueue,
    pub(crate) down: VecDeque<LeaderMessage>,
    following: AttachmentTracker<TopicName>,
    next: u64,
    digest_at: Duration,
}

impl Link {
    pub(crate) fn new(id: u64, now: Duration) -> Self {
        Self {
            id: LinkId(id),
            up: VecDeque::new(),
            queue: SendQueue::default(),
            down: VecDeque::new(),
            following: AttachmentTracker::default(),
            next: 0,
            digest_at: now,
        }
    }

    /// Sends a request to follow a topic.
    pub(crate) fn attach(
        &mut self,
        shard: ShardId,
        topic: &TopicName,
        after: Option<Position>,
        now: Duration,
    ) -> AttachId {
        let id = AttachId(self.next);
        self.next += 1;
        let topic = topic.clone();
        self.following
            .on_attach_request(id, shard, topic.hash64(), topic.clone(), now);
        let attach = Attach {
            id,
            shard,
            topic,
            after,
        };
        self.up.push_back(EdgeMessage::Attach(vec![attach]));
        id
    }

    pub(crate) fn detach(&mut self, id: AttachId) -> Option<TopicName> {
        let topic = self.following.detach_locally(id)?;
        self.up.push_back(EdgeMessage::Detach(vec![id]));
        Some(topic)
    }
}

impl World {
    /// Returns the leader's link with this ID, unless it has broken.
    pub(crate) fn link_at(&mut self, leader: NodeId, id: LinkId) -> Option<&mut Link> {
        let mut links = self.links.iter_mut();
        links
            .find(|((_, to), link)| *to == leader && link.id == id)
            .map(|(_, link)| link)
    }

    /// Describes the state of a lagging session, for a failure report.
    pub(crate) fn describe(&self, edge: NodeId, id: u64) -> String {
        let state = &self.nodes[&edge].edge;
        let Some(session) = state.sessions.get(&id) else {
            return "no session".to_owned();
        };
        let Some(relay) = state.relays.get(&session.topic) else {
            return format!("no relay; {session:?}");
        };
        let links = self.links.iter().filter(|((of, _), _)| *of == edge);
        let links: Vec<_> = links.collect();
        let (topic, wanted) = (&relay.topic, relay.wanted);
        format!("{session:?}; relay {topic:?} wanted {wanted:?}; links {links:?}")
    }

    /// Delivers an edge's next message to the leader.
    pub(crate) fn deliver_to_leader(&mut self, edge: NodeId, leader: NodeId) {
        let Some(link) = self.links.get_mut(&(edge, leader)) else {
            return;
        };
        let id = link.id;
        match link.up.pop_front() {
            Some(EdgeMessage::Attach(requests)) => {
                for request in requests {
                    self.on_attach(leader, id, request);
                }
            }
            Some(EdgeMessage::Detach(ids)) => {
                for gone in ids {
                    self.on_detach(leader, Listener { link: id, id: gone });
                }
            }
            Some(EdgeMessage::Credit(bytes)) => link.queue.credit(bytes),
            None => {}
        }
    }

    /// Moves the next message from the leader's send queue to the wire.
    pub(crate) fn pump(&mut self, edge: NodeId, leader: NodeId) -> bool {
        let Some(link) = self.links.get_mut(&(edge, leader)) else {
            return false;
        };
        let message = link.queue.next_message();
        let is_sent = message.is_some();
        link.down.extend(message);
        is_sent
    }

    /// Delivers a leader's next message to the edge.
    pub(crate) fn deliver_to_edge(&mut self, edge: NodeId, leader: NodeId) {
        let now = self.now;
        let Some(link) = self.links.get_mut(&(edge, leader)) else {
            return;
        };
        let id = link.id;
        let Some(message) = link.down.pop_front() else {
            return;
        };
        let following = &mut link.following;
        match message {
            LeaderMessage::Attached(attached) => {
                let topic = match &attached.live {
                    Live::Yes(run) => following.moved(attached.id, run.end(), now),
                    Live::No => following.ended(attached.id),
                };
                if let Some(topic) = topic {
                    let on = (leader, id, attached.id);
                    self.relay_work(edge, &topic, on, Work::Attached(attached));
                }
            }
            LeaderMessage::Run(attach, run, _) => {
                let topic = following.moved(attach, run.end(), now);
                link.up.push_back(EdgeMessage::Credit(run.cost()));
                if let Some(topic) = topic {
                    self.relay_work(edge, &topic, (leader, id, attach), Work::Run(run));
                }
            }
            LeaderMessage::Ended(attach, why) => {
                if let Some(topic) = following.ended(attach) {
                    self.relay_work(edge, &topic, (leader, id, attach), Work::Ended(why));
                }
            }
            LeaderMessage::Digest { shard, count, sum } => {
                if following.digest(shard, count, sum, now) {
                    self.reattach_shard(edge, leader, shard);
                }
            }
        }
    }

    /// Restarts all attachments of a shard on a link.
    fn reattach_shard(&mut self, edge: NodeId, leader: NodeId, shard: ShardId) {
        let gone = self.links[&(edge, leader)].following.of(shard);
        self.oracle.reach("link: distrusted");
        self.trace(|| format!("edge {edge} does not trust {leader} with {shard} any more"));
        self.reattach(edge, leader, gone);
    }

    /// Restarts these attachments of a link.
    fn reattach(&mut self, edge: NodeId, leader: NodeId, gone: Vec<AttachId>) {
        for attach in gone {
            let Some(link) = self.links.get_mut(&(edge, leader)) else {
                return;
            };
            let id = link.id;
            if let Some(topic) = link.detach(attach) {
                self.relay_work(edge, &topic, (leader, id, attach), Work::Lost);
            }
        }
    }

    /// Sends the digests that are due, and detects missing ones.
    pub(crate) fn tick_link(&mut self, edge: NodeId, leader: NodeId) {
        let now = self.now;
        let held = self.is_held(edge, leader);
        let Some(link) = self.links.get_mut(&(edge, leader)) else {
            return;
        };
        if now.saturating_sub(link.digest_at) >= Duration::from_secs(1)
            && link.queue.responses_waiting() == 0
            && !held
        {
            link.digest_at = now;
            let digests: Vec<_> = link.queue.digests().collect();
            link.down.extend(digests);
        }
        let (silent, late) = (link.following.silent(now), link.following.late(now));
        for shard in silent {
            self.reattach_shard(edge, leader, shard);
        }
        self.reattach(edge, leader, late);
    }

    /// Breaks the link at both ends, losing the messages in flight.
    pub(crate) fn break_link(&mut self, edge: NodeId, leader: NodeId) {
        let Some(link) = self.links.remove(&(edge, leader)) else {
            return;
        };
        self.detach_listeners(leader, |who| who.link == link.id);
        for (attach, topic) in link.following.into_all() {
            self.relay_work(edge, &topic, (leader, link.id, attach), Work::Lost);
        }
    }

    /// Removes the listeners that match `which` from all feeds of a leader.
    fn detach_listeners(&mut self, leader: NodeId, which: impl Fn(&Listener) -> bool) {
        for lead in self.leaderships(leader) {
            for (_, active) in lead.topics.iter_mut() {
                let gone: Vec<Listener> = active.feed.listeners().iter().filter(&which).collect();
                for who in gone {
                    active.feed.detach(who);
                }
            }
        }
    }

    /// Handles an edge's request to end an attachment, which may still be waiting.
    fn on_detach(&mut self, leader: NodeId, who: Listener) {
        self.detach_listeners(leader, |listener| *listener == who);
        let is_gone = |one: &Pending| matches!(one, Pending::Attach(link, attach) if *link == who.link && attach.id == who.id);
        for lead in self.leaderships(leader) {
            lead.topics.withdraw(is_gone);
            lead.handover.withdraw(is_gone);
        }
        if let Some(link) = self.link_at(leader, who.link) {
            link.queue.detach(who.id);
        }
    }

    fn leaderships(&mut self, node: NodeId) -> impl Iterator<Item = &mut Leadership> {
        let groups = self.groups.values_mut();
        groups.filter_map(move |group| group.replicas.get_mut(&node)?.lead.as_deref_mut())
    }

    /// Simulates a full send queue for one of a leader's listeners.
    pub(crate) fn squeeze(&mut self, shard: ShardId, leader: NodeId) {
        let at = self.rng.next();
        self.with_leadership(shard, leader, |world, lead| {
            let all: Vec<(TopicName, Listener)> = lead
                .topics
                .iter()
                .flat_map(|(topic, active)| {
                    let all = active.feed.listeners().iter();
                    all.map(|who| (topic.clone(), who))
                })
                .collect();
            let Some((topic, who)) = all.get(at as usize % all.len().max(1)) else {
                return;
            };
            if let Some(active) = lead.topics.get_mut(topic) {
                active.feed.detach(*who);
            }
            world.end_attachment(leader, who.link, who.id, Ended::Lagging);
        });
    }
}
