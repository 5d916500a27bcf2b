//! Safety checks for node changes: no shard may lose its majority, no node may leave unless
//! others can take its replicas, and no sound node may leave while another has a fault.
//!
//! The checks trust each shard's leader rather than the view, because a planned replica may not
//! vote yet, and one that is no longer planned may still vote.

use std::collections::{BTreeMap, BTreeSet};

use fanfare_core::code::Code;
use fanfare_core::id::{NodeId, ReplicaId};
use fanfare_core::membership::CAUGHT_UP;
use fanfare_core::receipt::Refusal;
use fanfare_core::view::{Command, Node, NodeState, Outcome, Replica, ShardRow, StoreState, View};
use fanfare_rpc::public::{Fault, ShardStatus};

use super::names;

/// The cluster as this node sees it when a change is requested.
#[derive(Clone, Copy)]
pub(super) struct ClusterState<'a> {
    pub(super) view: &'a View,
    /// Nodes that are known to be running.
    pub(super) alive: &'a BTreeSet<NodeId>,
    /// Nodes that are presumed dead. The state of a node in neither set is unknown.
    pub(super) suspected: &'a BTreeSet<NodeId>,
    /// The status of each shard, in the order of the view.
    pub(super) shards: &'a [ShardStatus],
    pub(super) faults: &'a [Fault],
    /// The replicas that are not known to have caught up.
    pub(super) behind: &'a BTreeSet<ReplicaId>,
}

impl ClusterState<'_> {
    /// Checks that the cluster has no fault, unless taking `node` out is a remedy for one, or changes
    /// nothing because the node is dead or already leaving.
    pub(super) fn check_faults(&self, node: &Node) -> Result<(), Refusal> {
        let is_out = self.suspected.contains(&node.id)
            || node.state == NodeState::Draining
            || self.view.departing.contains_key(&node.id);
        let other = self.faults.iter().find(|fault| !fault.involves(node.id));
        let Some(fault) = other.filter(|_| !is_out && !self.is_to_blame(node.id)) else {
            return Ok(());
        };
        let why = format!(
            "{} should stay while the cluster has a fault: {}. Repair that first, or take the faulty node \
             out: see `fanfare cluster status`",
            node.name, fault.detail
        );
        Err(Refusal::new(Code::NoQuorum, why))
    }

    /// Returns true if a fault is the node's own. A broken link belongs to the end that has more
    /// faults, or to both. If nobody can call n1, each other node has a broken link, but n1 is the cause.
    fn is_to_blame(&self, node: NodeId) -> bool {
        let of = |node| self.faults.iter().filter(move |fault| fault.involves(node));
        of(node).any(|fault| {
            let mut ends = fault.caller.into_iter().chain([fault.node]);
            ends.all(|end| of(end).count() <= of(node).count())
        })
    }

    /// Returns a fault that keeps the replicas on `id` from counting once `without` has stopped. A
    /// distant node still stores, and an edge node has no part in a majority.
    fn impairment(&self, id: NodeId, without: NodeId) -> Option<&Fault> {
        self.faults.iter().find(|fault| {
            let is_harmless =
                fault.kind == Fault::DISTANT || fault.caller.is_some_and(NodeId::is_edge);
            fault.node == id && !is_harmless && !fault.involves(without)
        })
    }

    /// Checks that every shard can continue without `node`, because a drained node will be stopped.
    pub(super) fn can_drain(&self, node: &Node) -> Result<(), Refusal> {
        if !self.alive.contains(&node.id) {
            let why = format!(
                "{} does not respond: it is not running, so there is nothing to drain",
                node.name
            );
            return Err(Refusal::new(Code::InvalidArgument, why).field("node"));
        }
        self.check_shards(node, |row, status| {
            self.keeps_majority(row, status, node.id)
        })
    }

    /// Checks that every shard survives the immediate loss of `node` and its replicas. If the node
    /// is already dead, it is enough that the shard has a leader. A node that is given up has nothing
    /// left to lose.
    pub(super) fn can_lose(&self, node: &Node) -> Result<(), Refusal> {
        if !self.view.may_have_data(node.id) {
            return Ok(());
        }
        let runs = !self.suspected.contains(&node.id);
        self.check_shards(node, |row, status| match runs {
            true => self.keeps_majority(row, status, node.id),
            false => status.leader.is_some(),
        })
    }

    /// Returns true if other nodes can take over the replicas of a dead node before it is removed.
    pub(super) fn can_rebuild(&self, node: &Node) -> bool {
        let depart = Command::Depart {
            node: node.id,
            successor: None,
        };
        let mut rows = self.view.shards.iter().zip(self.shards);
        rows.all(|(row, status)| row.replica_on(node.id).is_none() || status.leader.is_some())
            && !matches!(self.view.clone().apply(&depart), Outcome::Refused(_))
    }

    /// Checks that the replicas of `node` can move: their shards need a leader, and enough other
    /// nodes must be available. A departing node stops serving clients at once, so the move must
    /// not get stuck.
    pub(super) fn can_move(&self, node: &Node, successor: Option<NodeId>) -> Result<(), Refusal> {
        if self.view.departing.get(&node.id) == Some(&successor) {
            return Ok(());
        }
        self.check_shards(node, |_, status| status.leader.is_some())?;
        let mut rows = self.view.shards.iter();
        let Some(absent) = rows.find_map(|row| self.absent(row, node.id)) else {
            return Ok(());
        };
        let why = format!(
            "no other node can take over some replicas of {} now: {} first, or add a node",
            node.name,
            self.remedy(&absent)
        );
        Err(Refusal::new(Code::NoQuorum, why))
    }

    /// Returns the unavailable nodes that keep a shard from having all its replicas without
    /// `leaver`. Also returns `None` if the cluster has too few nodes altogether, which the
    /// metadata group rejects.
    fn absent(&self, row: &ShardRow, leaver: NodeId) -> Option<Vec<NodeId>> {
        row.replica_on(leaver)?;
        let stays = |node: &&Node| {
            let counts = node.store == StoreState::ReadWrite;
            counts && node.id != leaver && !self.view.departing.contains_key(&node.id)
        };
        let stay = self.view.member_nodes().filter(stays).map(|node| node.id);
        // A draining node keeps its replicas but gets no new ones.
        let there = |id: &NodeId| {
            self.is_up(*id) || (self.alive.contains(id) && row.replica_on(*id).is_some())
        };
        let (there, absent): (Vec<_>, Vec<_>) = stay.partition(there);
        let wanted = row.replicas.len();
        (there.len() < wanted && there.len() + absent.len() >= wanted).then_some(absent)
    }

    /// Returns true if the shard keeps a majority without the node, whichever of its joining and
    /// leaving replicas currently vote.
    fn keeps_majority(&self, row: &ShardRow, status: &ShardStatus, without: NodeId) -> bool {
        let Some(leader) = status.leader else {
            return false;
        };
        let near = |replica: &Replica| {
            let mut behind = status.behind.iter();
            replica.node == leader || behind.any(|(id, n)| *id == replica.id && *n < CAUGHT_UP)
        };
        let is_sound = |r: &Replica| {
            !self.behind.contains(&r.id) && self.impairment(r.node, without).is_none()
        };
        let counts =
            |r: &Replica| r.node != without && self.is_up(r.node) && near(r) && is_sound(r);
        let lacking = row.present().filter(|replica| !counts(replica)).count();
        // A lost replica votes until its successor does.
        let known = |id| row.present().any(|replica| replica.id == id);
        let strays = status.behind.iter().filter(|(id, _)| !known(*id)).count();
        lacking + strays <= row.replicas.len().saturating_sub(1) / 2
            && self.voters_keep_majority(row, status, without)
    }

    /// Returns true if the current voters have a majority without the node. A replica that has
    /// nearly caught up may not vote yet. While the voters change, the list is empty and this is
    /// false. Older binaries report no voters, and pass.
    fn voters_keep_majority(&self, row: &ShardRow, status: &ShardStatus, without: NodeId) -> bool {
        let Some(voters) = &status.voters else {
            return true;
        };
        let counts =
            |r: &&Replica| voters.contains(&r.id) && r.node != without && self.is_up(r.node);
        row.present().filter(counts).count() > voters.len() / 2
    }

    /// Returns true if the node is reachable, has its data and is not about to be stopped.
    fn is_up(&self, id: NodeId) -> bool {
        let node = self.view.nodes.get(&id);
        let stays =
            |node: &Node| node.state == NodeState::Active && node.store == StoreState::ReadWrite;
        self.alive.contains(&id) && node.is_some_and(stays)
    }

    /// Returns an error if a shard with a replica on `node` fails `is_safe`.
    fn check_shards(
        &self,
        node: &Node,
        is_safe: impl Fn(&ShardRow, &ShardStatus) -> bool,
    ) -> Result<(), Refusal> {
        let rows = self.view.shards.iter().zip(self.shards);
        let mut has = rows.filter(|(row, _)| row.present().any(|r| r.node == node.id));
        let Some((row, status)) = has.find(|(row, status)| !is_safe(row, status)) else {
            return Ok(());
        };
        let others = row.replicas.iter().map(|r| r.node);
        let others = others.filter(|id| *id != node.id && !self.is_up(*id));
        let lacking: Vec<NodeId> = others.collect();
        let kept = row
            .replicas
            .iter()
            .filter(|r| self.view.may_have_data(r.node));
        let kept = kept.count();
        let others = || row.replicas.iter().filter(|r| r.node != node.id);
        let fault = others().find_map(|r| self.impairment(r.node, node.id));
        let votes = |r: &&Replica| status.voters.iter().flatten().any(|id| *id == r.id);
        let behind = others().filter(votes).find(|r| self.behind.contains(&r.id));
        let what = if kept == 0 {
            "no copy of it is left, so run `fanfare snapshot restore` or `fanfare cluster repair --empty` first".to_owned()
        } else if status.leader.is_none() && kept * 2 <= row.replicas.len() {
            "most of its replicas are lost, so run `fanfare cluster repair all` first".to_owned()
        } else if status.leader.is_none() && !lacking.is_empty() {
            let remedy = self.remedy(&lacking);
            format!("{remedy} first, or run `fanfare cluster repair all` if the disks are lost")
        } else if !lacking.is_empty() {
            format!("{} first", self.remedy(&lacking))
        } else if self.view.member_nodes().count() < 3 {
            "add a node first: a cluster of two nodes cannot lose one".to_owned()
        } else if let Some(fault) = fault {
            format!("{}. Repair that first", fault.detail)
        } else if let Some(replica) = behind {
            let name = names(self.view, [replica.node].into_iter());
            format!("{name} is catching up: wait with `fanfare cluster status --wait` first")
        } else {
            "its replicas are moving or electing a leader: wait with `fanfare cluster status --wait` first".to_owned()
        };
        let why = format!(
            "shard {} would have no majority without {}: {what}",
            row.id, node.name
        );
        Err(Refusal::new(Code::NoQuorum, why))
    }

    /// Returns the action that would make these unavailable nodes available.
    fn remedy(&self, ids: &[NodeId]) -> String {
        let mut by_verb: BTreeMap<&str, Vec<NodeId>> = BTreeMap::new();
        for id in ids {
            let node = self.view.nodes.get(id);
            let verb = match node.is_some_and(|node| node.store == StoreState::ReadWrite) {
                false => "replace",
                true if self.alive.contains(id) => "restart",
                true => "start",
            };
            by_verb.entry(verb).or_default().push(*id);
        }
        let describe = |(verb, ids): (&str, Vec<NodeId>)| {
            format!("{verb} {}", names(self.view, ids.into_iter()))
        };
        let all: Vec<String> = by_verb.into_iter().map(describe).collect();
        all.join(" and ")
    }
}
