//! A model of nodes that exchange heartbeats. Each node is the preferred leader of one shard, of which all
//! nodes have a replica.

use super::super::*;

const STEP: Duration = Duration::from_millis(250);
pub(super) const FAR: Duration = Duration::from_millis(200);

pub(super) fn secs(n: u64) -> Duration {
    Duration::from_secs(n)
}

struct Node {
    fitness: Fitness,
    verdict: Verdict,
    hung_since: Option<Duration>,
    heard: BTreeMap<u64, Option<Condition>>,
}

#[derive(Default)]
pub(super) struct Cluster {
    now: Duration,
    nodes: BTreeMap<u64, Node>,
    blocked: Vec<(u64, u64)>,
    /// When a call last succeeded in each direction.
    called: BTreeMap<(u64, u64), Duration>,
    leaders: Vec<u64>,
    moves: usize,
    /// The directions in which only new connections fail, and since when.
    refused: Vec<((u64, u64), Duration)>,
    pub(super) far: Vec<u64>,
    pub(super) votes_only: Vec<u64>,
    /// The nodes of an earlier release, which report no condition.
    pub(super) old: Vec<u64>,
    pub(super) edge_faults: Vec<EdgeFault>,
}

impl Cluster {
    pub(super) fn of(size: u64) -> Self {
        let node = |id| Node {
            fitness: Fitness::new(NodeId(id), secs(30)),
            verdict: Verdict::default(),
            hung_since: None,
            heard: BTreeMap::new(),
        };
        let mut cluster = Self {
            nodes: (1..=size).map(|id| (id, node(id))).collect(),
            leaders: (1..=size).collect(),
            ..Self::default()
        };
        cluster.run(secs(10));
        cluster
    }

    /// Blocks the calls in exactly these directions.
    pub(super) fn block(&mut self, directions: &[(u64, u64)]) {
        self.blocked = directions.to_vec();
    }

    /// Blocks these directions as if no call in them had ever succeeded.
    pub(super) fn block_from_start(&mut self, directions: &[(u64, u64)]) {
        self.block(directions);
        self.called.retain(|pair, _| !directions.contains(pair));
    }

    pub(super) fn refuse_new_connections(&mut self, direction: (u64, u64)) {
        self.refused.push((direction, self.now));
    }

    /// Makes the disks of exactly these nodes hang.
    pub(super) fn hang(&mut self, hung: &[u64]) {
        for (id, node) in &mut self.nodes {
            node.hung_since = hung
                .contains(id)
                .then(|| node.hung_since.unwrap_or(self.now));
        }
    }

    pub(super) fn leaders(&self) -> Vec<u64> {
        self.leaders.clone()
    }

    pub(super) fn moves(&self) -> usize {
        self.moves
    }

    pub(super) fn verdict(&self, node: u64) -> &Verdict {
        &self.nodes[&node].verdict
    }

    pub(super) fn unfit(&self, node: u64) -> Vec<(u64, Unfit)> {
        let unfit = self.verdict(node).unfit.iter();
        unfit.map(|(node, why)| (node.0, *why)).collect()
    }

    pub(super) fn faults(&self, node: u64) -> Vec<Fault> {
        faults(&self.reports(node), self.verdict(node))
    }

    pub(super) fn run(&mut self, time: Duration) {
        let (end, ids) = (self.now + time, self.ids());
        while self.now < end {
            self.now += STEP;
            // Half of the nodes send their heartbeats in each step.
            let phase = u64::from(self.now.subsec_millis().is_multiple_of(500));
            for &from in ids.iter().filter(|id| *id % 2 == phase) {
                ids.iter().for_each(|to| self.call(from, *to));
            }
            for id in &ids {
                let reports = self.reports(*id);
                let node = self.nodes.get_mut(id).unwrap();
                node.verdict = node.fitness.round(self.now, &reports);
            }
            self.move_leaders();
        }
    }

    fn ids(&self) -> Vec<u64> {
        self.nodes.keys().copied().collect()
    }

    fn call(&mut self, from: u64, to: u64) {
        if from == to || self.blocked.contains(&(from, to)) {
            return;
        }
        self.called.insert((from, to), self.now);
        for (sender, receiver) in [(from, to), (to, from)] {
            let condition = (!self.old.contains(&sender)).then_some(self.condition(sender));
            let receiver = self.nodes.get_mut(&receiver).unwrap();
            receiver.heard.insert(sender, condition);
        }
    }

    fn condition(&self, id: u64) -> Condition {
        let silence =
            |direction| self.now - self.called.get(&direction).copied().unwrap_or_default();
        let link = |other| Link {
            unanswered: match self.refused.iter().find(|(its, _)| *its == (id, other)) {
                Some((_, since)) => self.now - *since,
                None => silence((id, other)),
            },
            unheard: silence((other, id)),
            round_trip: self.called.get(&(id, other)).map(|_| {
                match self.far.contains(&id) || self.far.contains(&other) {
                    true => FAR,
                    false => Duration::from_millis(2),
                }
            }),
        };
        let others = self.ids().into_iter().filter(|other| *other != id);
        let seen = self.edge_faults.iter().filter(|fault| fault.target.0 != id);
        let node = &self.nodes[&id];
        Condition {
            links: others.map(|other| (NodeId(other), link(other))).collect(),
            edge_faults: seen.cloned().collect(),
            stall: self.now - node.hung_since.unwrap_or(self.now),
            votes_only: self.votes_only.contains(&id),
            unfit: node.verdict.unfit.get(&NodeId(id)).copied(),
        }
    }

    fn reports(&self, id: u64) -> Reports {
        let own = self.condition(id);
        let report = |node: u64| {
            let link = own.links.get(&NodeId(node)).copied().unwrap_or_default();
            NodeReport {
                age: link.unanswered.min(link.unheard),
                condition: match node == id {
                    true => Some(own.clone()),
                    false => self.nodes[&id].heard.get(&node).cloned().flatten(),
                },
                ..NodeReport::default()
            }
        };
        let nodes = self.ids().into_iter();
        Reports {
            nodes: nodes.map(|node| (NodeId(node), report(node))).collect(),
            timeout: secs(3),
        }
    }

    /// Lets each leader hand over to a better node, and returns shards to fit nodes of a whole network.
    fn move_leaders(&mut self) {
        let voters: Vec<NodeId> = self.ids().into_iter().map(NodeId).collect();
        for (at, preferred) in self.ids().into_iter().enumerate() {
            let leader = self.leaders[at];
            let Verdict {
                successors, unfit, ..
            } = self.verdict(leader);
            let better = voters.iter().filter(|node| {
                successors.should_take_over(**node, &voters)
                    && !self.blocked.contains(&(leader, node.0))
            });
            let better = better.min_by_key(|node| successors.rank(**node));
            let may_return = self.blocked.is_empty()
                && self.refused.is_empty()
                && !unfit.contains_key(&NodeId(preferred));
            let next = better
                .map(|node| node.0)
                .or(may_return.then_some(preferred));
            if let Some(next) = next.filter(|next| *next != leader) {
                self.leaders[at] = next;
                self.moves += 1;
            }
        }
    }
}
