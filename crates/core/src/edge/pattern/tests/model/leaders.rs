//! The model's storage nodes. Each applies the same logs at its own pace, and has a feed with at most
//! one link, whose queues the test moves.

use std::collections::{BTreeSet, VecDeque};

use super::super::place;
use crate::gap::{Gap, GapReason};
use crate::id::{NodeId, ShardId, Term};
use crate::link::{ReadError, Redirect};
use crate::name::{TopicName, TopicPattern};
use crate::pattern_feed::{Backlog, CatchUp, LinkId, PatternFeed};
use crate::pattern_link::{
    FollowUpdate, Followed, MatchRequest, Matched, MatchedItem, Matches, ShardPlace, SingleEvent,
    WideLink,
};
use crate::position::Position;
use crate::shard::Effects;
use crate::testing::{message, topic};

pub(super) const SHARDS: usize = 3;
pub(super) const NODES: [NodeId; 3] = [NodeId(0), NodeId(1), NodeId(2)];
/// Two entries of the greedy pattern exceed this.
const MAX_UNSENT: u64 = 6_000;

pub(super) struct Rng(pub(super) u64);

impl Rng {
    pub(super) fn below(&mut self, bound: usize) -> usize {
        self.0 = (self.0.wrapping_mul(6_364_136_223_846_793_005)).wrapping_add(1);
        (self.0 >> 33) as usize % bound
    }

    pub(super) fn node(&mut self) -> NodeId {
        NODES[self.below(NODES.len())]
    }
}

/// The last digit of a topic is its shard.
pub(super) fn shard_of(topic: &TopicName) -> usize {
    topic.as_str().rsplit('.').next().unwrap().parse().unwrap()
}

struct Link {
    id: LinkId,
    shards: BTreeSet<ShardId>,
    updates: VecDeque<FollowUpdate>,
    events: VecDeque<Followed>,
    catch_ups: VecDeque<CatchUp>,
    /// Set if the link has a single pattern, and so passes both translations.
    wide: Option<WideLink>,
}

struct Node {
    feed: PatternFeed,
    applied: [u64; SHARDS],
    link: Option<Link>,
}

pub(super) struct Leaders {
    /// The effects of each committed entry, from entry 1 on.
    logs: [Vec<Effects>; SHARDS],
    deleted: BTreeSet<Position>,
    leaders: [(NodeId, Term); SHARDS],
    nodes: [Node; 3],
    is_gentle: bool,
    has_old_node: bool,
    published: u64,
}

impl Leaders {
    pub(super) fn new(is_gentle: bool, has_old_node: bool) -> Self {
        Self {
            logs: Default::default(),
            deleted: BTreeSet::new(),
            leaders: NODES.map(|node| (node, Term(1))),
            nodes: NODES.map(|_| Node {
                feed: PatternFeed::new(MAX_UNSENT),
                applied: [0; SHARDS],
                link: None,
            }),
            is_gentle,
            has_old_node,
            published: 0,
        }
    }

    pub(super) fn leader(&self, shard: ShardId) -> (NodeId, Term) {
        self.leaders[shard.0 as usize]
    }

    pub(super) fn heads(&self) -> [ShardPlace; SHARDS] {
        self.logs.each_ref().map(|log| place(log.len() as u64))
    }

    pub(super) fn is_deleted(&self, item: &Matched) -> bool {
        self.deleted.contains(&item.position())
    }

    pub(super) fn matches(
        &self,
        shard: usize,
        pattern: &TopicPattern,
        after: u64,
        through: u64,
    ) -> Vec<Matched> {
        let mut items = Vec::new();
        let entries = (1..=through).zip(&self.logs[shard]).skip(after as usize);
        for (entry, effects) in entries {
            let topics = effects.placed.iter();
            for (topic, messages) in topics.filter(|(topic, _)| pattern.matches(topic)) {
                items.extend(messages.iter().map(|message| {
                    let at = message.position;
                    let item = if self.deleted.contains(&at) {
                        MatchedItem::Gap(Gap::new(GapReason::Deleted, at.before(), at))
                    } else {
                        MatchedItem::Message(message.clone())
                    };
                    let topic = topic.clone();
                    Matched { entry, topic, item }
                }));
            }
        }
        items.sort_by_key(Matched::order);
        items
    }

    pub(super) fn page(&self, request: &MatchRequest) -> Matches {
        let (shard, after) = (request.shard.0 as usize, request.after.index);
        let head = self.logs[shard].len() as u64;
        let goal = request.until.unwrap_or(head);
        let through = goal.min(after + 3);
        Matches {
            gap: None,
            items: self.matches(shard, &request.pattern, after, through),
            through: place(through),
            more: through < goal,
            read_at: head,
            baseline: None,
        }
    }

    pub(super) fn publish(&mut self, rng: &mut Rng) {
        let (shard, mut effects) = (rng.below(SHARDS), Effects::default());
        for _ in 0..=rng.below(2) {
            let (name, count) = match rng.below(6) {
                // Some entries fill more than one run.
                0 if rng.below(20) == 0 => (format!("greedy.{shard}"), 260),
                0 => (format!("greedy.{shard}"), 20),
                1 => (format!("other.{shard}"), 1),
                _ => (format!("t.{}.{shard}", rng.below(3)), 1 + rng.below(2)),
            };
            for _ in 0..count {
                self.published += 1;
                let message = message(Position::new(1, self.published), [b'x'; 100]);
                effects
                    .placed
                    .entry(topic(&name))
                    .or_default()
                    .push(message);
            }
        }
        self.commit(shard, effects);
    }

    pub(super) fn delete_message(&mut self, rng: &mut Rng) {
        let shard = rng.below(SHARDS);
        let recent = self.logs[shard].iter().rev().nth(rng.below(3));
        if let Some((topic, messages)) = recent.and_then(|entry| entry.placed.iter().next()) {
            self.deleted.insert(messages[0].position);
            let effects = Effects {
                erased: vec![topic.clone()],
                ..Effects::default()
            };
            self.commit(shard, effects);
        }
    }

    /// A new leader commits an entry of its own. The old one notices at its next tick.
    pub(super) fn elect(&mut self, shard: usize, node: NodeId) {
        self.leaders[shard] = (node, Term(self.leaders[shard].1.0 + 1));
        self.commit(shard, Effects::default());
    }

    fn commit(&mut self, shard: usize, effects: Effects) {
        self.logs[shard].push(effects);
        self.apply(self.leaders[shard].0, shard);
    }

    fn apply(&mut self, node: NodeId, shard: usize) {
        let Node { feed, applied, .. } = &mut self.nodes[node.0 as usize];
        for effects in &self.logs[shard][applied[shard] as usize..] {
            applied[shard] += 1;
            let head = place(applied[shard]);
            feed.note(ShardId(shard as u32), head, effects, |_| true);
        }
    }

    pub(super) fn open(&mut self, node: NodeId) {
        let Node { feed, link, .. } = &mut self.nodes[node.0 as usize];
        link.get_or_insert_with(|| Link {
            id: feed.open(),
            shards: BTreeSet::new(),
            updates: VecDeque::new(),
            events: VecDeque::new(),
            catch_ups: VecDeque::new(),
            wide: (self.has_old_node && node == NODES[0]).then(WideLink::default),
        });
    }

    pub(super) fn close(&mut self, node: NodeId) {
        let Node { feed, link, .. } = &mut self.nodes[node.0 as usize];
        if let Some(link) = link.take() {
            while feed.close(link.id) {}
        }
    }

    /// Queues an update of the edge. Returns false if the link closes.
    pub(super) fn send(&mut self, node: NodeId, update: FollowUpdate) -> bool {
        let link = self.nodes[node.0 as usize].link.as_mut().unwrap();
        let Some(wide) = &mut link.wide else {
            link.updates.push_back(update);
            return true;
        };
        let was_open = wide.pattern().is_some();
        let Some(shards) = wide.update(update) else {
            return false;
        };
        let opening = wide.pattern().filter(|_| !was_open).cloned();
        let opening = opening.map(FollowUpdate::single).unwrap_or_default();
        link.updates.push_back(FollowUpdate { shards, ..opening });
        true
    }

    pub(super) fn receive(&mut self, node: NodeId, count: usize) -> Vec<Followed> {
        let Some(link) = &mut self.nodes[node.0 as usize].link else {
            return Vec::new();
        };
        let events = link.events.drain(..count.min(link.events.len()));
        let translate = |event| match &link.wide {
            Some(wide) => wide.translate(SingleEvent::from(event)),
            None => vec![event],
        };
        events.flat_map(translate).collect()
    }

    /// Lets every link end the shards that its node has lost, and report on the others.
    pub(super) fn tick(&mut self) {
        for (id, node) in NODES.into_iter().zip(&mut self.nodes) {
            let Some(link) = &mut node.link else { continue };
            for shard in link.shards.clone() {
                if self.leaders[shard.0 as usize].0 == id {
                    let head = place(node.applied[shard.0 as usize]);
                    node.feed.report(link.id, shard, head);
                } else {
                    node.feed.unfollow(link.id, shard);
                    link.shards.remove(&shard);
                    link.events.push_back(ended(shard));
                }
            }
        }
    }

    pub(super) fn step(&mut self, node: NodeId, rng: &mut Rng) {
        let shard = rng.below(SHARDS);
        match rng.below(40) {
            0 if !self.is_gentle => self.install_snapshot(node, shard),
            0..8 => self.apply(node, shard),
            8..20 => self.read_update(node),
            20..30 => {
                let may_list = self.is_gentle || rng.below(4) != 0;
                self.catch_up(node, may_list, rng.below(12));
            }
            _ => self.flush(node),
        }
    }

    pub(super) fn settle(&mut self, node: NodeId) {
        let has_work = |link: &Link| !link.updates.is_empty() || !link.catch_ups.is_empty();
        while (self.nodes[node.0 as usize].link.as_ref()).is_some_and(has_work) {
            self.read_update(node);
            self.catch_up(node, true, usize::MAX);
        }
        self.flush(node);
    }

    fn install_snapshot(&mut self, node: NodeId, shard: usize) {
        let (head, node) = (self.heads()[shard], &mut self.nodes[node.0 as usize]);
        node.applied[shard] = head.index;
        if let Some(link) = &node.link {
            node.feed.skip(link.id, ShardId(shard as u32), head);
        }
    }

    fn read_update(&mut self, id: NodeId) {
        let node = &mut self.nodes[id.0 as usize];
        let Some(link) = &mut node.link else { return };
        let Some(update) = link.updates.pop_front() else {
            return;
        };
        let head = |shard: ShardId| place(node.applied[shard.0 as usize]);
        for number in update.removed {
            node.feed.remove(link.id, number);
        }
        for (number, pattern) in update.added {
            assert!(node.feed.add(link.id, number, pattern));
        }
        for shard in &link.shards {
            node.feed.report(link.id, *shard, head(*shard));
        }
        for follow in update.shards {
            if self.leaders[follow.shard.0 as usize].0 == id {
                let catch_up = node.feed.follow(link.id, &follow, head(follow.shard));
                link.catch_ups.extend(catch_up);
                link.shards.insert(follow.shard);
            } else {
                link.events.push_back(ended(follow.shard));
            }
        }
    }

    /// Runs the oldest catch-up, which gives up after `pages` pages.
    fn catch_up(&mut self, node: NodeId, may_list: bool, pages: usize) {
        let at = node.0 as usize;
        let Some(link) = &mut self.nodes[at].link else {
            return;
        };
        let (id, Some(mut catch_up)) = (link.id, link.catch_ups.pop_front()) else {
            return;
        };
        if let Some(request) = catch_up.listing().filter(|_| may_list) {
            let (shard, after) = (request.shard.0 as usize, request.after.index);
            for item in self.matches(shard, &request.pattern, after, u64::MAX) {
                (self.nodes[at].feed).on_listed(id, &mut catch_up, &item.topic);
            }
            catch_up.end_listing();
        }
        for _ in 0..pages {
            let Some(request) = catch_up.next_request() else {
                break;
            };
            catch_up.on_page(Some(self.page(&request)));
        }
        self.nodes[at].feed.release(id, catch_up);
    }

    fn flush(&mut self, node: NodeId) {
        let Node { feed, link, .. } = &mut self.nodes[node.0 as usize];
        if let Some(link) = link {
            let taken = feed.take(link.id).into_iter();
            link.events.extend(taken.flat_map(Backlog::into_events));
        }
    }
}

fn ended(shard: ShardId) -> Followed {
    let why = ReadError::Reroute(Redirect::default());
    Followed::Ended { shard, why }
}
