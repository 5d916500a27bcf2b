//! Applies commands to the view. The result depends only on the view and the command.

use std::collections::BTreeSet;

use crate::id::{DiskId, Generation, NodeId, ReplicaId, ShardId};
use crate::level;
use crate::name::TopicPattern;
use crate::rule::{PatternRules, RuleLayer, RuleTable};
use crate::view::{
    Addresses, Bootstrap, Command, NewNode, Node, NodeState, Outcome, Refusal, Replica, ShardRow,
    StoreState, View, zones,
};

/// Maximum length of a node name in bytes, since it is used as a DNS label.
const MAX_NAME: usize = 63;
/// Maximum length of an address, in bytes.
const MAX_ADDRESS: usize = 261;

impl View {
    /// Applies a committed command. A command that is refused, or is already in effect, changes
    /// nothing, not even the version.
    pub fn apply(&mut self, command: &Command) -> Outcome {
        let done = match command {
            Command::Bootstrap(bootstrap) => self.bootstrap(bootstrap),
            Command::Restore(restored) => self.restore(restored),
            _ if !self.is_bootstrapped() => Err(Refusal::NotBootstrapped),
            _ if command.level() > self.level => Err(Refusal::LevelBelow {
                needs: command.level(),
                level: self.level,
            }),
            Command::AddNode {
                name,
                disk,
                level,
                addresses,
                zone,
            } => {
                return self
                    .add_node(name, *disk, *level, addresses, zone.as_deref())
                    .unwrap_or_else(Outcome::Refused);
            }
            Command::NodeStarted {
                node,
                generation,
                disk,
                level,
                addresses,
            } => self.node_started(*node, *generation, *disk, *level, addresses),
            Command::SetZone {
                node,
                generation,
                zone,
            } => self.set_zone(*node, *generation, zone.as_deref()),
            Command::Draining { node, generation } => self.draining(*node, *generation),
            Command::RemoveNode { node } => self.remove_node(*node),
            Command::Depart { node, successor } => self.depart(*node, *successor),
            Command::Stay { node } => self.stay(*node),
            Command::RecordDataLoss { node } => self.record_data_loss(*node),
            Command::MissDisk { node } => self.mark_disk_missing(*node),
            Command::ReplicasLost { node, replicas } => self.replicas_lost(*node, replicas),
            Command::Place { base, rows } => self.place(*base, rows),
            Command::RepairShard {
                base,
                shard,
                node,
                from,
            } => self.repair_shard(*base, *shard, *node, *from),
            Command::RecreateShards {
                base,
                seconds,
                homes,
            } => self.recreate_shards(*base, *seconds, homes),
            Command::ReplicaLoaded { shard, replica } => Ok(self.replica_loaded(*shard, *replica)),
            Command::Left { shard, replicas } => self.left(*shard, replicas),
            Command::ShardBegun { shard } => self.shard_begun(*shard),
            Command::PutRule { pattern, rules } => self.put_rules(pattern, &rules.clone().into()),
            Command::PutPattern { pattern, rules } => self.put_rules(pattern, rules),
            Command::DeleteRule { pattern } => match self.rules.remove(pattern) {
                true => Ok(self.rules_changed()),
                false => Err(Refusal::NoSuchRule),
            },
            Command::SetDefaults { rules } => self.set_defaults(rules),
            Command::SetCreatePolicy { create, max_topics } => {
                self.rules.create = *create;
                self.rules.max_topics = *max_topics;
                Ok(self.rules_changed())
            }
            Command::SetLevel { level } => self.set_level(*level),
            Command::SetBudget {
                node,
                generation,
                history,
            } => self.set_budget(*node, *generation, *history, |n| &mut n.history_budget),
            Command::SetDiskBudget {
                node,
                generation,
                bytes,
            } => self.set_budget(*node, *generation, *bytes, |n| &mut n.history_disk),
            Command::PutKey { digest, key } => self.put_key(*digest, key),
            Command::DeleteKey { name } => self.delete_key(name),
            Command::Revoke { subject, row } => self.revoke(subject, *row),
            Command::LiftRevocation { subject } => Ok(self.lift_revocation(subject)),
            Command::RecordSnapshot { started_ms, now_ms } => {
                Ok(self.record_snapshot(*started_ms, *now_ms))
            }
            Command::Barrier => Ok(self.version),
            Command::RecordRepository { location } => Ok(self.record_repository(location)),
            Command::RecordVerified { started_ms } => Ok(self.record_verified(*started_ms)),
            Command::CreateHook { hook } => self.create_hook(hook),
            Command::ChangeHook { id, change } => self.change_hook(*id, change),
            Command::DeleteHook { id } => self.delete_hook(*id),
            Command::PutQuota { quota, merge } => self.put_quota(quota, *merge),
            Command::DeleteQuota { pattern } => self.delete_quota(pattern),
            Command::AdoptCopy { after, seconds } => Ok(self.adopt_copy(*after, *seconds)),
            Command::ShardLoaded { shard } => Ok(self.shard_loaded(*shard)),
            Command::ShardRestored { shard, seconds } => Ok(self.shard_restored(*shard, *seconds)),
            Command::Resume => self.resume(),
        };
        match done {
            Ok(version) => Outcome::Done { version },
            Err(refusal) => Outcome::Refused(refusal),
        }
    }

    pub(super) fn changed(&mut self) -> u64 {
        self.version += 1;
        self.version
    }

    fn put_rules(&mut self, pattern: &TopicPattern, rules: &PatternRules) -> Result<u64, Refusal> {
        let checked = rules.check_at(self.level, self.payload_limit);
        checked.map_err(Refusal::BadRule)?;
        match self.rules.put(pattern.clone(), rules.clone()) {
            true => Ok(self.rules_changed()),
            false => Err(Refusal::RulesFull),
        }
    }

    fn set_defaults(&mut self, rules: &RuleLayer) -> Result<u64, Refusal> {
        let defaults = RuleLayer {
            class: None,
            ..rules.with(&self.rules.defaults)
        };
        let checked = defaults.check_at(self.level, self.payload_limit);
        checked.map_err(Refusal::BadRule)?;
        if defaults == self.rules.defaults {
            return Ok(self.version);
        }
        self.rules.defaults = defaults;
        Ok(self.rules_changed())
    }

    fn rules_changed(&mut self) -> u64 {
        self.rules.version = self.changed();
        self.version
    }

    fn bootstrap(&mut self, new: &Bootstrap) -> Result<u64, Refusal> {
        if self.is_bootstrapped() {
            return Err(Refusal::Bootstrapped {
                cluster: self.cluster,
            });
        }
        if !is_valid(new) {
            return Err(Refusal::BadBootstrap);
        }
        let nodes = new.nodes.iter().map(|node| {
            let row = Node {
                id: node.id,
                name: node.name.clone(),
                generation: Generation(0),
                level: node.level,
                disk: node.disk,
                store: StoreState::ReadWrite,
                state: NodeState::Active,
                addresses: node.addresses.clone(),
                zone: node.zone.clone(),
                history_budget: 0,
                history_disk: 0,
            };
            (node.id, row)
        });
        let mut view = Self {
            cluster: new.cluster,
            level: new.level,
            payload_limit: new.payload_limit,
            nodes: nodes.collect(),
            meta: new.meta.clone(),
            ..Self::empty()
        };
        view.next_node = 1 + new.nodes.iter().map(|node| node.id.0).max().unwrap_or(0);
        view.next_replica = 1 + new.meta.iter().map(|r| r.id.0).max().unwrap_or(0);
        for row in &new.shards {
            let replicas = row
                .nodes
                .iter()
                .map(|node| view.new_replica(*node))
                .collect();
            view.shards.push(ShardRow {
                id: row.shard,
                replicas,
                leaving: Vec::new(),
                preferred: row.preferred,
                begun: false,
                repaired: None,
            });
        }
        view.changed();
        if new.level >= level::ON_DISK {
            // The version makes each shard wait for this table before it accepts topics.
            view.rules.defaults = RuleTable::initial_defaults();
            view.rules.version = view.version;
        }
        *self = view;
        Ok(self.version)
    }

    pub(super) fn new_replica(&mut self, node: NodeId) -> Replica {
        let id = ReplicaId(self.next_replica);
        self.next_replica += 1;
        Replica { id, node }
    }

    fn add_node(
        &mut self,
        name: &str,
        disk: DiskId,
        level: u32,
        addresses: &Addresses,
        zone: Option<&str>,
    ) -> Result<Outcome, Refusal> {
        if !names_are_valid(name, addresses) || !zones::is_valid(zone, self.level) {
            return Err(Refusal::BadNode);
        }
        if level < self.level {
            return Err(Refusal::BinaryTooOld { level: self.level });
        }
        if let Some(known) = self.node_named(name) {
            let node = known.id;
            return match self.meta_on(node) {
                Some(replica) if known.disk == disk && known.store == StoreState::ReadWrite => {
                    Ok(Outcome::Added {
                        version: self.version,
                        node,
                        replica,
                    })
                }
                _ => Err(Refusal::NameTaken { node }),
            };
        }
        if self.member_nodes().count() >= Self::MAX_NODES {
            return Err(Refusal::TooManyNodes);
        }
        let node = NodeId(self.next_node);
        self.next_node += 1;
        let replica = self.new_replica(node);
        self.meta.push(replica);
        let row = Node {
            id: node,
            name: name.to_owned(),
            generation: Generation(0),
            level,
            disk,
            store: StoreState::ReadWrite,
            state: NodeState::Active,
            addresses: addresses.clone(),
            zone: zone.map(str::to_owned),
            history_budget: 0,
            history_disk: 0,
        };
        self.nodes.insert(node, row);
        Ok(Outcome::Added {
            version: self.changed(),
            node,
            replica: replica.id,
        })
    }

    fn node_started(
        &mut self,
        id: NodeId,
        generation: Generation,
        disk: DiskId,
        level: u32,
        addresses: &Addresses,
    ) -> Result<u64, Refusal> {
        let (version, least) = (self.version, self.level);
        let missed = self.missed.contains(&id);
        let node = self.present(id)?;
        if node.store == StoreState::DataLoss && !missed {
            return Err(Refusal::DataLoss { node: id });
        }
        if node.disk != disk {
            let recorded = node.disk;
            return Err(Refusal::WrongDisk { node: id, recorded });
        }
        if generation < node.generation {
            let recorded = node.generation;
            return Err(Refusal::OldGeneration { node: id, recorded });
        }
        if level < least {
            return Err(Refusal::BinaryTooOld { level: least });
        }
        if !names_are_valid(&node.name, addresses) {
            return Err(Refusal::BadNode);
        }
        if generation > node.generation {
            node.generation = generation;
            node.level = level;
            node.addresses = addresses.clone();
            node.state = NodeState::Active;
        } else if addresses.peer != node.addresses.peer {
            // Two machines have the same identity, since a running node never changes its address.
            // This affects only the response and not the view, so it needs no feature level.
            return Err(Refusal::NameTaken { node: id });
        } else if !missed {
            return Ok(version);
        }
        match missed {
            true => Ok(self.mark_disk_found(id)),
            false => Ok(self.changed()),
        }
    }

    fn draining(&mut self, id: NodeId, generation: Generation) -> Result<u64, Refusal> {
        let version = self.version;
        let node = self.present(id)?;
        if generation < node.generation {
            let recorded = node.generation;
            return Err(Refusal::OldGeneration { node: id, recorded });
        }
        if node.state == NodeState::Draining {
            return Ok(version);
        }
        node.state = NodeState::Draining;
        Ok(self.changed())
    }

    fn set_budget(
        &mut self,
        id: NodeId,
        generation: Generation,
        bytes: u64,
        field: fn(&mut Node) -> &mut u64,
    ) -> Result<u64, Refusal> {
        let version = self.version;
        let node = self.present(id)?;
        if generation < node.generation {
            let recorded = node.generation;
            return Err(Refusal::OldGeneration { node: id, recorded });
        }
        if std::mem::replace(field(node), bytes) == bytes {
            return Ok(version);
        }
        Ok(self.changed())
    }

    fn shard_begun(&mut self, shard: ShardId) -> Result<u64, Refusal> {
        let version = self.version;
        match self.row_mut(shard) {
            None => Err(Refusal::UnknownShard { shard }),
            Some(row) if row.begun => Ok(version),
            Some(row) => {
                row.begun = true;
                Ok(self.changed())
            }
        }
    }

    pub(super) fn row_mut(&mut self, shard: ShardId) -> Option<&mut ShardRow> {
        self.shards.get_mut(usize::try_from(shard.0).ok()?)
    }

    fn set_level(&mut self, level: u32) -> Result<u64, Refusal> {
        if level <= self.level {
            return Err(Refusal::LevelNotAbove { level: self.level });
        }
        if let Some(below) = self.member_nodes().find(|node| node.level < level) {
            return Err(Refusal::NodeBelow {
                node: below.id,
                level: below.level,
            });
        }
        self.level = level;
        Ok(self.changed())
    }

    /// Returns a node, or an error if it is unknown or was removed.
    pub(super) fn present(&mut self, id: NodeId) -> Result<&mut Node, Refusal> {
        match self.nodes.get_mut(&id) {
            None => Err(Refusal::UnknownNode { node: id }),
            Some(node) if node.state == NodeState::Gone => Err(Refusal::NodeGone { node: id }),
            Some(node) => Ok(node),
        }
    }
}

fn names_are_valid(name: &str, addresses: &Addresses) -> bool {
    let others = [&addresses.edge, &addresses.grpc, &addresses.ops];
    (1..=MAX_NAME).contains(&name.len())
        && (1..=MAX_ADDRESS).contains(&addresses.peer.len())
        && others.iter().all(|at| at.len() <= MAX_ADDRESS)
}

fn is_valid(new: &Bootstrap) -> bool {
    let ids: BTreeSet<NodeId> = new.nodes.iter().map(|node| node.id).collect();
    let names: BTreeSet<&str> = new.nodes.iter().map(|node| node.name.as_str()).collect();
    let meta: BTreeSet<ReplicaId> = new.meta.iter().map(|r| r.id).collect();
    let meta_nodes: BTreeSet<NodeId> = new.meta.iter().map(|r| r.node).collect();
    let nodes = (1..=View::MAX_NODES).contains(&new.nodes.len())
        && ids.len() == new.nodes.len()
        && names.len() == new.nodes.len()
        && new
            .nodes
            .iter()
            .all(|node| node.level >= new.level && names_are_valid(&node.name, &node.addresses));
    let has_valid_zone = |node: &NewNode| zones::is_valid(node.zone.as_deref(), new.level);
    let nodes = nodes && new.nodes.iter().all(has_valid_zone);
    let replicas = meta.len() == new.meta.len() && meta_nodes == ids && new.meta.len() == ids.len();
    let numbered = (0_u32..).zip(&new.shards).all(|(at, row)| {
        row.shard.0 == at && row.is_valid() && row.nodes.iter().all(|node| ids.contains(node))
    });
    nodes && replicas && numbered && (1..=View::MAX_SHARDS).contains(&new.shards.len())
}
