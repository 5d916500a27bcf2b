//! Simulated publishers, the edge's publishing state, and the publish links to leaders.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use fanfare_core::code::{Code, Outcome};
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::link::{PublishReply, PublishRequest, Redirect, Verdict};
use fanfare_core::message::{ContentType, Draft, Key};
use fanfare_core::millis;
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_core::publishing::Effect;
use fanfare_core::receipt::{Receipt, Refusal};

use crate::leadership::{Origin, Work};
use crate::sabotage::Sabotage;
use crate::world::World;

/// A publisher. It has one connection at a time, which is one publish stream.
#[derive(Default)]
pub(crate) struct Publisher {
    pub(crate) name: String,
    node: NodeId,
    stream: u64,
    /// Keyed drafts that are resent until their outcome is known.
    pub(crate) retries: VecDeque<u64>,
    /// All its keyed drafts.
    keyed: Vec<u64>,
}

/// A publish link from an edge to a node.
#[derive(Default)]
pub(crate) struct PublishLink {
    pub(crate) id: u64,
    pub(crate) up: VecDeque<PublishRequest>,
    pub(crate) down: VecDeque<PublishReply>,
    /// The highest closed run of each stream.
    pub(crate) closed: BTreeMap<(ShardId, u64), u32>,
    /// When the link last delivered something or was empty.
    pub(crate) moved: Duration,
}

impl Publisher {
    pub(crate) fn new(name: String, node: NodeId, stream: u64) -> Self {
        Self {
            name,
            node,
            stream,
            ..Self::default()
        }
    }
}

impl World {
    /// Publishes a new draft.
    pub(crate) fn publish(&mut self, publisher: usize, topic: &TopicName, keyed: bool) {
        let expect = match self.rng.below(12) {
            0 => Some(self.oracle.truth(topic).acked),
            1 => Some(Position::NONE),
            _ => None,
        };
        let padding = self.padding();
        self.publish_expecting(publisher, topic, keyed, expect, padding);
    }

    /// Publishes a new draft with an optional expected head, and this many bytes of padding.
    pub(crate) fn publish_expecting(
        &mut self,
        publisher: usize,
        topic: &TopicName,
        keyed: bool,
        expect: Option<Position>,
        padding: usize,
    ) {
        let now_ms = millis(self.now);
        let draft = self.oracle.draft(topic, keyed, expect, padding, now_ms);
        if keyed {
            self.publishers[publisher].keyed.push(draft);
        }
        self.send(publisher, draft, false);
    }

    /// Resends a keyed draft: one with an unknown outcome, or else any of the publisher's.
    pub(crate) fn again(&mut self, publisher: usize) {
        let retry = self.publishers[publisher].retries.pop_front();
        let keyed = self.publishers[publisher].keyed.clone();
        let Some(draft) = retry.or_else(|| self.rng.pick(&keyed)) else {
            return;
        };
        let young = retry.is_none() && self.rng.one_in(4);
        let other = retry.is_none() && self.rng.one_in(6);
        match other {
            true => self.send_other(publisher, draft),
            false => self.send(publisher, draft, young),
        }
    }

    /// Reuses a draft's key with another payload, which must fail while the key is remembered
    /// (C11).
    fn send_other(&mut self, publisher: usize, draft: u64) {
        let now_ms = millis(self.now);
        let Some(row) = self.oracle.draft_row(draft).cloned() else {
            return;
        };
        let other = self.oracle.draft(&row.topic, false, None, 0, now_ms);
        if let Some(other) = self.oracle.draft_row(other) {
            other.key = row.key;
            other.sent_ms = row.sent_ms;
        }
        self.send(publisher, other, false);
    }

    /// Makes one attempt. If `young` is set, the publisher omits the key's age.
    pub(crate) fn send(&mut self, publisher: usize, draft: u64, young: bool) {
        let Publisher { node, .. } = self.publishers[publisher];
        if !self.is_up(node) {
            let Some(node) = self.pick_running_node() else {
                return;
            };
            self.publishers[publisher].node = node;
            self.publishers[publisher].stream = self.fresh();
        }
        let Publisher { node, stream, .. } = self.publishers[publisher];
        let name = self.publishers[publisher].name.clone();
        let now = self.now;
        let Some(row) = self.oracle.draft_row(draft) else {
            return;
        };
        row.aged &= !young;
        let age = if young { 0 } else { millis(now) - row.sent_ms };
        let key = row.key.clone().map(Bytes::from).map(Key::new);
        let wire = Draft {
            key: key.map(|key| key.expect("a short key")),
            key_age_ms: if row.key.is_some() { age } else { 0 },
            expect: row.expect,
            ..Draft::new(
                row.topic.clone(),
                ContentType::default(),
                row.payload.clone(),
            )
        };
        let shard = self.shard_of(&wire.topic);
        let deadline = now + Duration::from_millis(self.rng.within(500, 5_000));
        let op = self.oracle.sent(draft, &name, stream, node.0);
        let edge = self.edge(node);
        let ticket = edge
            .publishing
            .submit(now, stream, shard, wire, deadline, false);
        edge.tickets.insert(ticket, (publisher, stream, op));
        self.publishing_effects(node);
    }

    /// Breaks a publisher's connection, so that its pending responses are lost.
    pub(crate) fn hang_up(&mut self, publisher: usize) {
        let Publisher { node, stream, .. } = self.publishers[publisher];
        let edge = self.edge(node);
        edge.publishing.close(stream);
        let gone = edge.tickets.extract_if(.., |_, (of, ..)| *of == publisher);
        let gone: Vec<usize> = gone.map(|(_, (_, _, op))| op).collect();
        for op in gone {
            self.op_ended(publisher, op, Err(connection_broke()));
        }
        let nodes = self.node_ids();
        let node = self.rng.pick(&nodes).unwrap_or(node);
        self.publishers[publisher].node = node;
        self.publishers[publisher].stream = self.fresh();
    }

    /// Breaks the connections of all publishers of a crashed node.
    pub(crate) fn drop_publishers(&mut self, node: NodeId) {
        let gone = std::mem::take(&mut self.edge(node).tickets);
        for (publisher, _, op) in gone.into_values() {
            self.op_ended(publisher, op, Err(connection_broke()));
        }
    }

    fn op_ended(&mut self, publisher: usize, op: usize, result: Result<Receipt, Refusal>) {
        self.trace(|| format!("sending {op}: {result:?}"));
        self.oracle.ended(op, &result);
        let draft = self.oracle.draft_of_op(op);
        let again = result.is_err_and(|refusal| refusal.outcome == Outcome::Unknown);
        if again && self.publishers[publisher].keyed.contains(&draft) {
            self.publishers[publisher].retries.push_back(draft);
        }
    }

    /// Performs the effects of an edge's publishing state.
    pub(crate) fn publishing_effects(&mut self, node: NodeId) {
        let definite = self.sabotage == Some(Sabotage::RefuseProposed);
        loop {
            let effects: Vec<Effect> = self.edge(node).publishing.effects().collect();
            if effects.is_empty() {
                return;
            }
            for effect in effects {
                match effect {
                    Effect::FindLeader {
                        shard,
                        bypass_cache,
                    } => {
                        self.edge(node).seeks.insert(shard, bypass_cache);
                    }
                    Effect::Respond(ticket, result) => {
                        if let Some((publisher, _, op)) = self.edge(node).tickets.remove(&ticket) {
                            let result = result.map_err(|refusal| match definite {
                                true => Refusal::for_publish(Code::DeadlineExceeded, "too late"),
                                false => refusal,
                            });
                            self.op_ended(publisher, op, result);
                        }
                    }
                }
            }
        }
    }

    /// Completes an edge's leader lookup for a shard.
    pub(crate) fn find_leader(&mut self, edge: NodeId, shard: ShardId) {
        let Some(bypass_cache) = self.edge(edge).seeks.remove(&shard) else {
            return;
        };
        let (leader, term) = self.assumed_leader(edge, shard);
        // A guess has no term, so it could not tell a deposed leader from a newer one (C3).
        let found = match bypass_cache || term.0 == 0 {
            true => self.seek(edge, shard),
            false => Some(Redirect {
                leader: Some(leader),
                term,
            }),
        };
        let now = self.now;
        self.edge(edge).publishing.leader(now, shard, found);
        self.publishing_effects(edge);
    }

    /// Writes the edge's next request to the link of a node.
    pub(crate) fn take_request(&mut self, edge: NodeId, node: NodeId) {
        let now = self.now;
        if !self.is_up(node) {
            self.edge(edge).publishing.link_lost(now, node);
            return self.publishing_effects(edge);
        }
        let Some(request) = self.edge(edge).publishing.take(now, node) else {
            return self.publishing_effects(edge);
        };
        let id = self.fresh();
        let link = self
            .publish_links
            .entry((edge, node))
            .or_insert_with(|| PublishLink {
                id,
                moved: now,
                ..PublishLink::default()
            });
        link.up.push_back(request);
        self.publishing_effects(edge);
    }

    /// Lets the node read the next request of a link.
    pub(crate) fn serve_request(&mut self, edge: NodeId, node: NodeId) {
        let now = self.now;
        let Some(link) = self.publish_links.get_mut(&(edge, node)) else {
            return;
        };
        let Some(request) = link.up.pop_front() else {
            return;
        };
        link.moved = now;
        let shard = request.shard;
        let ticket = Origin {
            edge,
            link: link.id,
            seq: request.seq,
            stream: request.stream,
            run: request.run,
            closed: false,
        };
        let work = Work {
            draft: request.draft,
            ticket,
            probe: None,
            number: 0,
            arrived: now,
            deadline: now + Duration::from_millis(request.timeout_ms.into()),
        };
        if self.groups[&shard].replicas.contains_key(&node) {
            self.on_draft(shard, node, work);
        } else {
            self.send_verdict(shard, node, &work, Verdict::Reroute(Redirect::default()));
        }
    }

    /// Sends the node's response to a request.
    pub(crate) fn send_verdict(
        &mut self,
        shard: ShardId,
        node: NodeId,
        work: &Work,
        verdict: Verdict,
    ) {
        let from = &work.ticket;
        let link = self.publish_links.get_mut(&(from.edge, node));
        let Some(link) = link.filter(|link| link.id == from.link) else {
            return;
        };
        if matches!(verdict, Verdict::Reroute(_)) {
            self.oracle.reach("publish: rerouted");
            let closed = link.closed.entry((shard, from.stream)).or_insert(from.run);
            *closed = from.run.max(*closed);
        }
        let seq = from.seq;
        link.down.push_back(PublishReply { seq, verdict });
    }

    /// Delivers the next verdict of a link to the edge.
    pub(crate) fn deliver_verdict(&mut self, edge: NodeId, node: NodeId) {
        let now = self.now;
        let Some(link) = self.publish_links.get_mut(&(edge, node)) else {
            return;
        };
        let Some(response) = link.down.pop_front() else {
            return;
        };
        link.moved = now;
        if let Verdict::Reroute(redirect) = response.verdict
            && let Some(shard) = self.edge(edge).publishing.shard_of(response.seq)
        {
            self.learn(edge, shard, redirect);
        }
        self.edge(edge).publishing.on_response(now, response);
        self.publishing_effects(edge);
    }

    /// Breaks a publish link. The node still reads up to `read` unread requests.
    pub(crate) fn break_publish(&mut self, edge: NodeId, node: NodeId, read: usize) {
        let now = self.now;
        for _ in 0..read {
            self.serve_request(edge, node);
        }
        if self.publish_links.remove(&(edge, node)).is_some() {
            self.oracle.reach("publish: link lost");
            self.edge(edge).publishing.link_lost(now, node);
            self.publishing_effects(edge);
        }
    }

    pub(crate) fn tick_publishing(&mut self, edge: NodeId) {
        let now = self.now;
        self.edge(edge).publishing.tick(now);
        self.publishing_effects(edge);
    }
}

fn connection_broke() -> Refusal {
    Refusal::for_publish(Code::OutcomeUnknown, "the connection broke")
}
