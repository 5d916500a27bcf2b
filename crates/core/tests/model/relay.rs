//! The relays of an edge. `core::relay` follows each topic, and this module performs its effects:
//! attaching, reading pages, and offering blocks to sessions.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::attach::LinkId;
use fanfare_core::gap::Page;
use fanfare_core::id::{NodeId, ShardId, Term};
use fanfare_core::link::{AttachId, Attached, Ended, Redirect, Run};
use fanfare_core::message::Message;
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_core::receipt::Refusal;
use fanfare_core::relay::{self, Block, LINGER, RunStorage, Span};

use crate::link::Link;
use crate::reads::{ReadKind, Requester};
use crate::session::Items;
use crate::world::World;

/// Where a relay is attached.
pub(crate) type On = (NodeId, LinkId, AttachId);
type Effect = relay::Effect<On, Items>;

/// The relay of one topic at an edge.
#[derive(Default)]
pub(crate) struct Relay {
    pub(crate) topic: relay::FollowedTopic<On, Items>,
    /// If set, the relay must be attached, but not before this time.
    pub(crate) wanted: Option<Duration>,
    failures: u32,
    pub(crate) members: BTreeSet<u64>,
    idle_since: Option<Duration>,
}

/// A message received on an attachment.
pub(crate) enum Work {
    Attached(Attached),
    Run(Run),
    Ended(Ended),
    Lost,
}

/// The size of a tail. It is small, so that readers fall out of it.
const TAIL_BYTES: u64 = 1_200;

/// Stores runs unchanged, and gives up on holes early.
struct Whole;

impl RunStorage for Whole {
    type Run = Items;
    const PAGES: u32 = 3;

    fn keep(&self, _: Span, run: Run) -> (Items, u64) {
        let bytes = run.cost();
        (Items::new(run.messages), bytes)
    }
}

impl World {
    fn relay(&mut self, edge: NodeId, topic: &TopicName) -> Option<&mut Relay> {
        self.edge(edge).relays.get_mut(topic)
    }

    /// Acquires a relay, which is kept while sessions use it.
    pub(crate) fn lease(&mut self, edge: NodeId, topic: &TopicName) {
        let now = self.now;
        let known = self.edge(edge).relays.contains_key(topic);
        let relay = self.edge(edge).relays.entry(topic.clone()).or_default();
        relay.idle_since = None;
        if relay.topic.revive() || !known {
            relay.wanted = Some(now);
        }
    }

    /// Attaches a relay that needs it, at the assumed leader of its shard.
    pub(crate) fn attach(&mut self, edge: NodeId, topic: &TopicName) {
        let (now, shard) = (self.now, self.shard_of(topic));
        let Some(relay) = self.relay(edge, topic) else {
            return;
        };
        if relay.wanted.take().is_none() {
            return;
        }
        let failures = relay.failures;
        let assumed_leader = match failures > 1 {
            true => self.seek(edge, shard).and_then(|found| found.leader),
            false => Some(self.assumed_leader(edge, shard).0),
        };
        let leader =
            assumed_leader.filter(|leader| self.is_up(*leader) && !self.is_held(edge, *leader));
        let Some(leader) = leader else {
            return self.perform(edge, topic, vec![Effect::Pause, Effect::Attach]);
        };
        let id = self.fresh();
        let after = self.nodes[&edge].edge.relays[topic].topic.resume();
        let link = self.links.entry((edge, leader));
        let link = link.or_insert_with(|| Link::new(id, now));
        let (link_id, attach) = (link.id, link.attach(shard, topic, after, now));
        if let Some(relay) = self.relay(edge, topic) {
            relay.topic.attach((leader, link_id, attach));
        }
    }

    /// Handles a message on one of a relay's attachments, which may no longer be the current one.
    pub(crate) fn relay_work(&mut self, edge: NodeId, topic: &TopicName, on: On, work: Work) {
        let (now, shard) = (self.now, self.shard_of(topic));
        let is_on = |relay: &mut Relay| relay.topic.is_on(&on);
        if !self.relay(edge, topic).is_some_and(is_on) {
            return;
        }
        if let Work::Ended(Ended::NotLeader(redirect)) = work {
            self.learn(edge, shard, redirect);
        }
        let (leader, term) = self.assumed_leader(edge, shard);
        let known = Redirect {
            leader: Some(leader),
            term,
        };
        let came = matches!(&work, Work::Run(run) if !run.messages.is_empty());
        if let Work::Ended(Ended::StreamEnded) = work {
            self.oracle.reach("relay: stream ended");
        }
        let Some(Relay { topic: relay, .. }) = self.relay(edge, topic) else {
            return;
        };
        let mut effects = Vec::new();
        match work {
            Work::Attached(attached) => relay.attached(&on, attached, &Whole, now, &mut effects),
            Work::Run(run) => relay.run(&on, run, &Whole, now, &mut effects),
            Work::Ended(why) => relay.ended(&on, on.0, &why, known, &mut effects),
            Work::Lost => relay.lost(&on, &mut effects),
        }
        if came && effects.is_empty() {
            self.oracle.reach("relay: known run");
        }
        self.perform(edge, topic, effects);
    }

    /// Handles the result of reading a page to fill a hole.
    pub(crate) fn on_relay_page(
        &mut self,
        edge: NodeId,
        topic: &TopicName,
        pages: u32,
        result: Result<Page, Refusal>,
    ) {
        let now = self.now;
        let Some(Relay { topic: relay, .. }) = self.relay(edge, topic) else {
            return;
        };
        let mut effects = Vec::new();
        let came = result.is_ok();
        relay.page(pages, result, &Whole, now, &mut effects);
        if came && !effects.is_empty() {
            self.oracle.reach("relay: page");
        }
        if effects.contains(&Effect::WakeSessions) {
            self.oracle.reach("relay: begins at head");
        }
        self.perform(edge, topic, effects);
    }

    /// Performs a relay's effects.
    fn perform(&mut self, edge: NodeId, topic: &TopicName, effects: Vec<Effect>) {
        let now = self.now;
        for effect in effects {
            let relay = self.relay(edge, topic).expect("only a relay has effects");
            match effect {
                Effect::Served(..) => relay.failures = 0,
                // The model's sessions read the rules when they need them.
                Effect::SendRules => {}
                Effect::Offer(block) => {
                    if let Block::Run(span, items) = &block {
                        self.check_run(topic, span.after, items);
                    }
                    self.offer(edge, topic, &[block], false);
                }
                Effect::WakeSessions => self.offer(edge, topic, &[], true),
                Effect::SendNotFound => {
                    for session in relay.members.clone() {
                        self.lose_topic(edge, session);
                    }
                }
                Effect::Detach(on) => {
                    self.oracle.reach("relay: hole");
                    self.end_attachment_of(edge, on);
                }
                Effect::Pause => relay.failures += 1,
                Effect::Attach => {
                    // Exponential backoff.
                    let pause = match relay.failures {
                        0 => Duration::ZERO,
                        failures => Duration::from_millis(25 << failures.min(5)),
                    };
                    relay.wanted = Some(now + pause);
                }
                Effect::Read { after, pages } => {
                    let what = ReadKind::Page {
                        after,
                        leader: true,
                    };
                    self.start_read(edge, topic, what, Requester::Relay(pages));
                }
            }
        }
        if let Some(relay) = self.relay(edge, topic) {
            relay.topic.trim(TAIL_BYTES);
        }
    }

    /// Sends a detach request to the leader, if the link still exists.
    fn end_attachment_of(&mut self, edge: NodeId, (leader, link, id): On) {
        if let Some(known) = self.links.get_mut(&(edge, leader))
            && known.id == link
        {
            known.detach(id);
        }
    }

    /// Checks that a relay's run consists of contiguous messages of its topic.
    fn check_run(&mut self, topic: &TopicName, after: Position, messages: &[Arc<Message>]) {
        let mut last = after;
        for message in messages {
            let at = message.position;
            let begins = at.offset.0 == 1 && at.epoch > last.epoch;
            let slot = self
                .oracle
                .truth(topic)
                .slots
                .get(&at)
                .map(|slot| slot.draft);
            let same = slot == crate::oracle::Oracle::draft_of(message);
            let fits = (at == last.next() || begins) && same;
            self.oracle.inside(fits, "TAIL", || {
                format!("{topic}: {at} follows {last} in a run, placed: {slot:?}")
            });
            last = at;
        }
    }

    /// Drops relays that have been unused for a while.
    pub(crate) fn sweep(&mut self, edge: NodeId) {
        let now = self.now;
        let mut gone = Vec::new();
        self.edge(edge).relays.retain(|_, relay| {
            let used = !relay.members.is_empty();
            relay.idle_since = match used {
                true => None,
                false => relay.idle_since.or(Some(now)),
            };
            let kept = relay.idle_since.is_none_or(|since| now - since < LINGER);
            if !kept {
                gone.extend(relay.topic.forget());
            }
            kept
        });
        for on in gone {
            self.end_attachment_of(edge, on);
        }
    }

    /// Returns the leader and term that an edge assumes. A guess has term 0.
    pub(crate) fn assumed_leader(&self, edge: NodeId, shard: ShardId) -> (NodeId, Term) {
        let learnt = self.nodes[&edge]
            .edge
            .known_leaders
            .get(&shard)
            .copied()
            .unwrap_or_default();
        let guess = self.groups[&shard].voters[0];
        match learnt.leader {
            Some(leader) => (leader, learnt.term),
            None => (guess, Term(0)),
        }
    }

    /// Records a node's redirect. Returns false if it adds nothing new.
    pub(crate) fn learn(&mut self, edge: NodeId, shard: ShardId, redirect: Redirect) -> bool {
        let now = self.now;
        let edge = self.edge(edge);
        let known = edge.known_leaders.entry(shard).or_default();
        let named = redirect.leader.is_some() && known.leader.is_none();
        let news = redirect.term > known.term || (redirect.term == known.term && named);
        if news {
            *known = redirect;
            edge.publishing.leader(now, shard, Some(redirect));
        }
        news
    }

    /// Asks the replicas who leads. Only those that are reachable in time respond.
    pub(crate) fn seek(&mut self, edge: NodeId, shard: ShardId) -> Option<Redirect> {
        let voters = self.groups[&shard].voters.clone();
        let mut best: Option<Redirect> = None;
        for node in voters {
            let late = self.faulty && self.rng.one_in(3);
            if late || !self.is_up(node) || self.is_held(edge, node) {
                continue;
            }
            let response = self.redirect(shard, node);
            let better = best.is_none_or(|best| response.term > best.term);
            if response.leader.is_some() && better {
                best = Some(response);
            }
        }
        if let Some(best) = best {
            self.learn(edge, shard, best);
        }
        best
    }
}
