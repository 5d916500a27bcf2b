//! The simulated world of nodes, groups, links and clients, and how a step changes it. All
//! randomness comes from the step's own seed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::level::{KNOWN, ON_DISK};
use fanfare_core::link::Redirect;
use fanfare_core::name::TopicName;
use fanfare_core::publishing::{Publishing, Ticket};
use fanfare_core::rule::RuleTable;

use crate::client::Subscriber;
use crate::group::{Group, Replica};
use crate::link::Link;
use crate::oracle::Oracle;
use crate::plan::{History, Plan, Size};
use crate::publish::{PublishLink, Publisher};
use crate::reads::Call;
use crate::relay::Relay;
use crate::rng::Rng;
use crate::sabotage::Sabotage;
use crate::session::Session;
use crate::storage::StorageLimits;

#[derive(Default)]
pub(crate) struct World {
    pub(crate) now: Duration,
    pub(crate) rng: Rng,
    pub(crate) sabotage: Option<Sabotage>,
    /// False once all faults have stopped.
    pub(crate) faulty: bool,
    pub(crate) shards: u32,
    pub(crate) room: usize,
    /// The cluster's feature level.
    pub(crate) level: u32,
    /// The bytes that a shard may retain in memory.
    pub(crate) share: u64,
    pub(crate) storage: StorageLimits,
    /// The topics that clients use all the time.
    pub(crate) topics: Vec<TopicName>,
    /// The topics of bursts, which only a world with history on disk has.
    pub(crate) quiet: Vec<TopicName>,
    pub(crate) rules: RuleTable,
    pub(crate) nodes: BTreeMap<NodeId, Node>,
    pub(crate) groups: BTreeMap<ShardId, Group>,
    pub(crate) links: BTreeMap<(NodeId, NodeId), Link>,
    pub(crate) publish_links: BTreeMap<(NodeId, NodeId), PublishLink>,
    pub(crate) calls: BTreeMap<u64, Call>,
    /// Pairs of nodes between which nothing is delivered.
    pub(crate) held: BTreeSet<(NodeId, NodeId)>,
    pub(crate) subscribers: Vec<Subscriber>,
    pub(crate) publishers: Vec<Publisher>,
    pub(crate) oracle: Oracle,
    next_id: u64,
    /// The event log, if it is enabled.
    pub(crate) story: Option<Vec<String>>,
}

pub(crate) struct Node {
    up: bool,
    pub(crate) edge: Edge,
}

/// A node's edge state, which a crash loses.
#[derive(Default)]
pub(crate) struct Edge {
    pub(crate) relays: BTreeMap<TopicName, Relay>,
    pub(crate) sessions: BTreeMap<u64, Session>,
    pub(crate) publishing: Publishing,
    /// The publisher, stream and attempt of each unanswered draft.
    pub(crate) tickets: BTreeMap<Ticket, (usize, u64, usize)>,
    /// The shards whose leader is being looked up, and whether the replicas must be queried.
    pub(crate) seeks: BTreeMap<ShardId, bool>,
    pub(crate) known_leaders: BTreeMap<ShardId, Redirect>,
}

/// Time advances in steps of this size, so that timers fire in order.
const TIME_STEP: Duration = Duration::from_millis(250);
/// The longest wait that is cut into steps. Anything longer is one jump of an idle cluster.
const MAX_STEPPED_WAIT: Duration = Duration::from_secs(6);
/// A connection that delivers nothing for this long is considered dead.
const DEAD_LINK_TIMEOUT: Duration = Duration::from_secs(10);

impl World {
    pub(crate) fn new(plan: &Plan, sabotage: Option<Sabotage>) -> Self {
        let Size {
            nodes,
            shards,
            subscribers,
            publishers,
            room,
        } = plan.size;
        let ids: Vec<NodeId> = (1..=nodes).map(NodeId).collect();
        let voters = ids.len().min(3);
        let group = |shard: u32| {
            let mut voters: Vec<NodeId> = ids
                .iter()
                .cycle()
                .skip(shard as usize)
                .take(voters)
                .copied()
                .collect();
            voters.sort();
            (ShardId(shard), Group::new(voters, shards))
        };
        let node = |id: &NodeId| {
            let edge = Edge::default();
            (*id, Node { up: true, edge })
        };
        let names = ["d.a", "d.b", "d.c", "e.a", "e.b"];
        let topics: Vec<TopicName> = names.iter().map(|n| n.parse().expect("a name")).collect();
        let mut rng = Rng::new(plan.seed ^ 0x5eed);
        let mut world = Self {
            now: Duration::from_secs(1),
            sabotage,
            faulty: true,
            shards,
            room,
            level: ON_DISK - 1,
            share: rng.within(1_500, 20_000),
            rules: crate::rules::first(&mut rng),
            nodes: ids.iter().map(node).collect(),
            groups: (0..shards).map(group).collect(),
            oracle: Oracle::new(voters, sabotage.is_some()),
            rng,
            topics,
            ..Self::default()
        };
        if plan.history != History::InMemory {
            world.add_disks(plan.history);
        }
        world.note_rules();
        for number in 0..subscribers {
            let topic = world.rng.pick(&world.topics).expect("some topics");
            world.subscribers.push(Subscriber::new(number, topic));
        }
        for number in 0..publishers {
            let node = world.rng.pick(&ids).expect("some nodes");
            let stream = world.fresh();
            world
                .publishers
                .push(Publisher::new(format!("p{number}"), node, stream));
        }
        for shard in world.groups.keys().copied().collect::<Vec<_>>() {
            let first = world.pick_voter(shard);
            world.elect(shard, first, 0, true);
        }
        world
    }

    fn add_disks(&mut self, history: History) {
        let rng = &mut self.rng;
        self.storage = StorageLimits {
            buffer: [4_000, 20_000, 200_000][rng.below(3)],
            rows: [0, 2, 50][rng.below(3)],
            share: rng.within(12_000, 40_000) * [1, 1, 1, 100][rng.below(4)],
            sweep_at: [1, 3, 8][rng.below(3)],
        };
        if history == History::OnDisk {
            self.level = [ON_DISK, KNOWN, KNOWN][rng.below(3)];
        }
        let name = |number| format!("q.{number}").parse().expect("a name");
        self.quiet = (0..16).map(name).collect();
        self.topics.push(name(15));
        for pattern in ["d.>", "q.>"] {
            self.put_rules(pattern, fanfare_core::rule::Class::Durable);
        }
    }

    pub(crate) fn trace(&mut self, line: impl FnOnce() -> String) {
        if let Some(story) = &mut self.story {
            story.push(format!("    {:>9} {}", self.now.as_millis(), line()));
        }
    }

    /// Returns an unused number.
    pub(crate) fn fresh(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }

    pub(crate) fn is_up(&self, node: NodeId) -> bool {
        self.nodes[&node].up
    }

    pub(crate) fn node_ids(&self) -> Vec<NodeId> {
        self.nodes.keys().copied().collect()
    }

    /// Returns a random node that is up, if there is one.
    pub(crate) fn pick_running_node(&mut self) -> Option<NodeId> {
        let mut nodes = self.node_ids();
        nodes.retain(|node| self.is_up(*node));
        self.rng.pick(&nodes)
    }

    pub(crate) fn pick_voter(&mut self, shard: ShardId) -> NodeId {
        let voters = &self.groups[&shard].voters;
        self.rng.pick(voters).expect("some voters")
    }

    pub(crate) fn is_held(&self, one: NodeId, other: NodeId) -> bool {
        one != other && self.held.contains(&(one.min(other), one.max(other)))
    }

    pub(crate) fn shard_of(&self, topic: &TopicName) -> ShardId {
        topic.shard(self.shards)
    }

    pub(crate) fn group(&mut self, shard: ShardId) -> &mut Group {
        self.groups.get_mut(&shard).expect("shards are fixed")
    }

    pub(crate) fn replica_mut(&mut self, shard: ShardId, node: NodeId) -> &mut Replica {
        self.group(shard).replicas.get_mut(&node).expect("a voter")
    }

    pub(crate) fn edge(&mut self, node: NodeId) -> &mut Edge {
        &mut self.nodes.get_mut(&node).expect("nodes are fixed").edge
    }

    /// Returns the shard and node of every replica.
    pub(crate) fn replicas(&self) -> Vec<(ShardId, NodeId)> {
        let of = |(shard, group): (&ShardId, &Group)| {
            let shard = *shard;
            group
                .voters
                .iter()
                .map(move |node| (shard, *node))
                .collect::<Vec<_>>()
        };
        self.groups.iter().flat_map(of).collect()
    }

    /// Crashes a node, which loses all its memory.
    pub(crate) fn crash(&mut self, node: NodeId) {
        if !self.is_up(node) {
            return;
        }
        self.trace(|| format!("{node} crashes"));
        for (shard, of) in self.replicas() {
            if of == node {
                let group = self.group(shard);
                if group.leader == Some(node) {
                    group.leader = None;
                }
                self.restart_replica(shard, node);
            }
        }
        for other in self.node_ids() {
            self.publish_links.remove(&(node, other));
            self.break_publish(other, node, 0);
            self.break_link(other, node);
            self.break_link(node, other);
        }
        self.drop_publishers(node);
        self.calls.retain(|_, call| call.edge != node);
        for call in self.calls.values_mut() {
            // The response will never arrive.
            if call.target.is_some_and(|(target, _)| target == node) && call.back.is_none() {
                call.stuck_at = None;
            }
        }
        for number in 0..self.subscribers.len() {
            if self.subscribers[number]
                .session
                .is_some_and(|open| open.node == node)
            {
                self.end_session(number, "disconnected");
            }
        }
        if let Some(state) = self.nodes.get_mut(&node) {
            (state.up, state.edge) = (false, Edge::default());
        }
    }

    pub(crate) fn restart(&mut self, node: NodeId) {
        if !self.is_up(node) {
            self.trace(|| format!("{node} starts"));
            if let Some(state) = self.nodes.get_mut(&node) {
                state.up = true;
            }
            for (shard, of) in self.replicas() {
                if of == node {
                    self.notice(shard, node);
                }
            }
        }
    }

    /// Advances time.
    pub(crate) fn wait(&mut self, time: Duration) {
        let leap = time.saturating_sub(MAX_STEPPED_WAIT);
        let mut rest = time - leap;
        while rest > Duration::ZERO {
            let piece = rest.min(TIME_STEP);
            rest -= piece;
            self.now += piece;
            self.tick();
        }
        if leap > Duration::ZERO {
            // Messages in flight do not survive that long.
            for (edge, node) in self.publish_links.keys().copied().collect::<Vec<_>>() {
                self.break_publish(edge, node, 0);
            }
            self.now += leap;
            self.tick();
        }
    }

    fn tick(&mut self) {
        for (shard, node) in self.replicas() {
            self.tick_leadership(shard, node);
        }
        for (edge, node) in self.links.keys().copied().collect::<Vec<_>>() {
            self.tick_link(edge, node);
        }
        for (edge, node) in self.publish_links.keys().copied().collect::<Vec<_>>() {
            let link = self.publish_links.get_mut(&(edge, node));
            let Some(link) = link else { continue };
            if link.up.is_empty() && link.down.is_empty() {
                link.moved = self.now;
            }
            if self.now.saturating_sub(link.moved) >= DEAD_LINK_TIMEOUT {
                self.break_publish(edge, node, 0);
            }
        }
        for node in self.node_ids() {
            self.sweep(node);
            self.tick_sessions(node);
            self.tick_publishing(node);
        }
        self.tick_reads();
    }
}
