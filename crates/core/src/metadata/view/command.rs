//! The commands that the metadata group replicates, and their results.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::credential::{ApiKey, KeyDigest, Revoked};
use crate::hook::{Hook, HookChange, HookId};
use crate::id::{ClusterId, DiskId, Generation, NodeId, ReplicaId, ShardId};
use crate::level::ACCESS_RECORDS;
use crate::name::TopicPattern;
use crate::quota::{BadQuota, Quota, TenantPattern};
use crate::rule::{BadRule, CreatePolicy, PatternRules, RuleLayer};
use crate::view::{Addresses, Replica, View};

/// A change to the view. Its effect depends only on the command and the view.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Creates the cluster. It must be the first command, and a second one is refused.
    Bootstrap(Bootstrap),
    /// Creates the cluster from a snapshot, in place of `Bootstrap`. It has the whole first view.
    Restore(Arc<View>),
    /// Adds a node, which gets a node ID and a metadata replica. Repeating it with the same name
    /// and disk returns the same IDs.
    AddNode {
        name: String,
        disk: DiskId,
        level: u32,
        addresses: Addresses,
        /// Known from the start, so that no replica moves to the node before its zone counts. It
        /// requires feature level 11.
        zone: Option<String>,
    },
    /// Records that a node has started, which ends a drain. Repeating it for the same generation
    /// changes nothing.
    NodeStarted {
        node: NodeId,
        generation: Generation,
        disk: DiskId,
        level: u32,
        addresses: Addresses,
    },
    /// Records a node's configured zone, or that it has none. It is refused for an older generation
    /// than the recorded one, and requires feature level 11.
    SetZone {
        node: NodeId,
        generation: Generation,
        zone: Option<String>,
    },
    /// Marks a node as draining: it leads nothing and accepts no new sessions until its next start.
    /// It is refused for an older generation than the recorded one.
    Draining {
        node: NodeId,
        generation: Generation,
    },
    /// Removes a node permanently. It is refused if a group would lose its majority.
    RemoveNode {
        node: NodeId,
    },
    /// Starts decommissioning a node: its replicas move, to `successor` if given, and it is then
    /// removed. If repeated, the last successor applies. It is refused if the other nodes cannot
    /// hold as many replicas of each shard.
    Depart {
        node: NodeId,
        successor: Option<NodeId>,
    },
    /// Cancels a node's departure. Replicas that have already moved stay where they are.
    Stay {
        node: NodeId,
    },
    /// Records that an operator gave up a node's disk. The node counts in no quorum and can never
    /// return.
    RecordDataLoss {
        node: NodeId,
    },
    /// Records that a node started on an empty or incomplete disk. It counts in no quorum until it
    /// starts on its known disk. It is refused if a group would lose its majority.
    MissDisk {
        node: NodeId,
    },
    /// Replaces replicas whose data on this node can no longer be trusted. Each gets a successor
    /// with a new ID on the same node.
    ///
    /// A replica is not replaced until its shard has begun and has a majority without it. Replicas
    /// that the view does not place on the node are ignored.
    ReplicasLost {
        node: NodeId,
        replicas: Vec<ReplicaId>,
    },
    /// Changes the placement of shards. `base` is the view version that the plan is based on. A
    /// leaving replica is taken back if its node is listed again.
    Place {
        base: u64,
        rows: Vec<Placement>,
    },
    /// Re-bootstraps a shard after an operator accepted the loss of its majority. The group
    /// restarts on `node` as one new replica, with the data of that node's replica `from`. `base`
    /// is the view version in which the copies were compared.
    RepairShard {
        base: u64,
        shard: ShardId,
        node: NodeId,
        from: ReplicaId,
    },
    /// Gives each of some lost shards one unloaded replica, on its node in `homes`. `seconds` is the
    /// time since 2026. This and the next command require feature level 12.
    RecreateShards {
        base: u64,
        seconds: u64,
        homes: BTreeMap<ShardId, NodeId>,
    },
    /// Records that the replica of a recreated shard has its state, so that it may start.
    ReplicaLoaded {
        shard: ShardId,
        replica: ReplicaId,
    },
    /// Records that a shard's group has committed the removal of leaving replicas, which may now be
    /// deleted.
    Left {
        shard: ShardId,
        replicas: Vec<ReplicaId>,
    },
    /// Records that a shard's group has its first entry. It is never initialized again, and may now
    /// be moved.
    ShardBegun {
        shard: ShardId,
    },
    /// Adds or replaces the rules of a pattern.
    PutRule {
        pattern: TopicPattern,
        rules: RuleLayer,
    },
    /// Like `PutRule`, with all settings that a pattern can have. The feature level that it
    /// requires depends on which are set, and is at least 5.
    PutPattern {
        pattern: TopicPattern,
        rules: PatternRules,
    },
    DeleteRule {
        pattern: TopicPattern,
    },
    /// Changes the defaults of durable topics. Rules that are not set stay as they are, and the
    /// class is ignored. Requires feature level 9.
    SetDefaults {
        rules: RuleLayer,
    },
    /// Sets whether topics are created automatically, and the topic limit (0 for the default).
    SetCreatePolicy {
        create: CreatePolicy,
        max_topics: u64,
    },
    /// Raises the feature level. It is refused while any node's binary does not support the level.
    SetLevel {
        level: u32,
    },
    /// Records a node's configured history budget, in bytes. It is refused for an older generation
    /// than the recorded one.
    SetBudget {
        node: NodeId,
        generation: Generation,
        history: u64,
    },
    /// Like `SetBudget`, for the bytes of a node's history files. It requires feature level 9.
    SetDiskBudget {
        node: NodeId,
        generation: Generation,
        bytes: u64,
    },
    /// Adds an API key, of which only the digest is stored. This and the next two commands require
    /// feature level 7.
    PutKey {
        digest: KeyDigest,
        key: ApiKey,
    },
    DeleteKey {
        name: String,
    },
    /// Revokes all tokens issued to a subject so far. From feature level 11, the subject may be that
    /// of a tenant.
    Revoke {
        subject: Arc<str>,
        row: Revoked,
    },
    /// Removes the revocation of a subject, if it has one. It requires feature level 11.
    LiftRevocation {
        subject: Arc<str>,
    },
    /// Adds a webhook. This and the next two commands require feature level 10.
    CreateHook {
        hook: Box<Hook>,
    },
    ChangeHook {
        id: HookId,
        change: HookChange,
    },
    /// Deletes a webhook with its backlog.
    DeleteHook {
        id: HookId,
    },
    /// Records the start of a finished snapshot. `now_ms` is the wall time of the proposing node.
    /// This and the next command require feature level 11.
    RecordSnapshot {
        started_ms: u64,
        now_ms: u64,
    },
    /// Changes nothing. Its outcome is a version that has every change from before its proposal.
    Barrier,
    /// Records where a snapshot is kept. This and the next command require feature level 12.
    RecordRepository {
        location: String,
    },
    /// Records the start of a snapshot whose files have all been read back.
    RecordVerified {
        started_ms: u64,
    },
    /// Adds or replaces a quota. With `merge`, the limits that it does not set stay as they are.
    /// This and the next command require feature level 11.
    PutQuota {
        quota: Quota,
        merge: bool,
    },
    DeleteQuota {
        pattern: TenantPattern,
    },
    /// Holds the cluster because a node runs on a cold copy, in which [`View::held_at`] was `after`.
    /// `seconds` is the time since 2026. This and the next three commands require feature level 11.
    AdoptCopy {
        after: u64,
        seconds: u64,
    },
    /// Records that a restore has given a shard's only replica its files, so that it may start.
    ShardLoaded {
        shard: ShardId,
    },
    /// Reports the `seconds` of a missing shard's last `Repair`. If they are the ones that the hold
    /// asks for, the shard is restored. If they are later, the hold asks for the next second.
    ShardRestored {
        shard: ShardId,
        seconds: u64,
    },
    /// Ends the hold, if there is one. It is refused while a shard is missing.
    Resume,
}

/// The initial state of a cluster. The bootstrapping node assigns the IDs of nodes and metadata
/// replicas, because they are needed before the group exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bootstrap {
    pub cluster: ClusterId,
    pub level: u32,
    /// The maximum payload size, in bytes.
    pub payload_limit: u64,
    pub nodes: Vec<NewNode>,
    /// The metadata replicas, one per node.
    pub meta: Vec<Replica>,
    /// Row `i` is shard `i`.
    pub shards: Vec<Placement>,
}

/// A node of a new cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewNode {
    pub id: NodeId,
    pub name: String,
    pub disk: DiskId,
    /// The highest feature level that its binary supports.
    pub level: u32,
    pub addresses: Addresses,
    /// It must be `None` below feature level 11.
    pub zone: Option<String>,
}

/// The target placement of a shard. A node that has a replica, even a leaving one, keeps it. Other
/// nodes get replicas with new IDs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement {
    pub shard: ShardId,
    /// Distinct nodes, in row order.
    pub nodes: Vec<NodeId>,
    /// The preferred leader, which must be one of `nodes`.
    pub preferred: Option<NodeId>,
}

/// The result of applying a command. It is the same on every replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The change is in effect as of this view version, or earlier.
    Done { version: u64 },
    /// The node is a member as of this view version, or earlier. `replica` is its metadata replica.
    Added {
        version: u64,
        node: NodeId,
        replica: ReplicaId,
    },
    /// Nothing changed.
    Refused(Refusal),
}

/// Why a command was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("the cluster was not created yet")]
    NotBootstrapped,
    #[error("the cluster {cluster} was already created")]
    Bootstrapped { cluster: ClusterId },
    /// The proposer made a mistake: duplicate IDs, rows with unknown nodes, or an invalid number of
    /// shards.
    #[error("the request to create the cluster contradicts itself")]
    BadBootstrap,
    #[error("the node's name or an address is empty or too long")]
    BadNode,
    #[error("the cluster has as many nodes as it can have")]
    TooManyNodes,
    #[error("node {node} is not known")]
    UnknownNode { node: NodeId },
    #[error("node {node} was removed; its id is not used again")]
    NodeGone { node: NodeId },
    #[error("the name belongs to node {node}")]
    NameTaken { node: NodeId },
    /// The node runs on a different directory, volume or machine than the one that holds its data.
    #[error("node {node} has disk {recorded}, not this one")]
    WrongDisk { node: NodeId, recorded: DiskId },
    #[error("node {node} lost its data and must be replaced")]
    DataLoss { node: NodeId },
    /// A later start is recorded, so the caller is a stale process or runs on an old copy of its
    /// disk.
    #[error("a later start of node {node} is recorded: generation {recorded}")]
    OldGeneration { node: NodeId, recorded: Generation },
    #[error("the cluster has feature level {level}, which this version does not support")]
    BinaryTooOld { level: u32 },
    #[error("feature level {level} is already reached")]
    LevelNotAbove { level: u32 },
    #[error("node {node} only supports feature levels up to {level}")]
    NodeBelow { node: NodeId, level: u32 },
    /// Run `fanfare cluster upgrade` once every node has a newer binary.
    #[error("this needs feature level {needs}, and the cluster has {level}")]
    LevelBelow { needs: u32, level: u32 },
    /// `shard` identifies the group, and is `None` for the metadata group.
    #[error("a group would no longer have a majority")]
    NoMajority { shard: Option<ShardId> },
    /// `nodes` is the number of other nodes that could hold replicas.
    #[error("shard {shard} has {replicas} replicas, and only {nodes} other nodes could hold them")]
    TooFewNodes {
        shard: ShardId,
        replicas: u32,
        nodes: u32,
    },
    /// The successor is the node itself, is leaving, or has lost its data.
    #[error("node {node} cannot take over replicas")]
    BadSuccessor { node: NodeId },
    /// The plan must be recomputed from this version.
    #[error("the cluster state has changed to version {version}")]
    StalePlan { version: u64 },
    #[error("the placement of shard {shard} contradicts itself or the cluster state")]
    BadPlacement { shard: ShardId },
    #[error("shard {shard} has not started and cannot move")]
    NotBegun { shard: ShardId },
    #[error("shard {shard} is not known")]
    UnknownShard { shard: ShardId },
    #[error("the rule is out of range: {0}")]
    BadRule(BadRule),
    #[error("the rule table is full")]
    RulesFull,
    #[error("there are no rules for this pattern")]
    NoSuchRule,
    #[error("the API key's name or grants are out of range")]
    BadKey,
    #[error("there is already an API key with this name")]
    KeyExists,
    #[error("there is no API key with this name")]
    NoSuchKey,
    #[error("the limit of API keys is reached")]
    KeysFull,
    #[error("no token can have this subject")]
    BadSubject,
    #[error("the limit of revoked subjects is reached")]
    RevokedFull,
    #[error("the hook's name, URL or settings are out of range")]
    BadHook,
    #[error("there is already a hook with this name")]
    HookExists,
    #[error("there is no hook with this name")]
    NoSuchHook,
    #[error("the limit of hooks is reached")]
    HooksFull,
    #[error("a limit of the quota is out of range")]
    BadQuota,
    #[error("{}", BadQuota::Nested(.other.clone()))]
    NestedQuota { other: TenantPattern },
    #[error("{}: delete one first", BadQuota::Full)]
    QuotasFull,
    #[error("there is no quota for this pattern")]
    NoSuchQuota,
    #[error("no quota declares this tenant")]
    NoSuchTenant,
    #[error("shard {shard} is not restored yet")]
    ShardMissing { shard: ShardId },
    #[error("a cluster that was restored with --topic is only for an export, and is never resumed")]
    Scratch,
}

impl Command {
    /// Returns the feature level that the command requires. Binaries below it could not decode it.
    #[must_use]
    pub fn level(&self) -> u32 {
        match self {
            Self::SetZone { .. } | Self::AddNode { zone: Some(_), .. } => crate::level::ZONES,
            // The view has no level before a restore, so its proposer checks those of the nodes.
            Self::Restore(_)
            | Self::Bootstrap(_)
            | Self::AddNode { .. }
            | Self::NodeStarted { .. }
            | Self::Draining { .. }
            | Self::RemoveNode { .. }
            | Self::RecordDataLoss { .. }
            | Self::Place { .. }
            | Self::ShardBegun { .. }
            | Self::PutRule { .. }
            | Self::DeleteRule { .. }
            | Self::SetCreatePolicy { .. }
            | Self::SetLevel { .. } => 1,
            Self::Depart { .. }
            | Self::Stay { .. }
            | Self::ReplicasLost { .. }
            | Self::Left { .. }
            | Self::RepairShard { .. }
            | Self::SetBudget { .. } => 2,
            Self::MissDisk { .. } => 4,
            Self::SetDiskBudget { .. } => crate::level::ON_DISK,
            Self::PutPattern { rules, .. } => rules.level().max(5),
            Self::SetDefaults { .. } => crate::level::ON_DISK,
            Self::RecordSnapshot { .. } | Self::Barrier => crate::level::CLUSTER_SNAPSHOTS,
            Self::RecordRepository { .. } | Self::RecordVerified { .. } => {
                crate::level::KNOWN_REPOSITORIES
            }
            Self::LiftRevocation { .. } => ACCESS_RECORDS,
            Self::Revoke { row, .. } if row.ends_ms.or(row.other_ms).is_some() => ACCESS_RECORDS,
            Self::PutKey { key, .. } if !key.grants.author.is_empty() => {
                crate::level::NAMED_AUTHORS
            }
            Self::CreateHook { hook } if !hook.filter.ends.is_empty() => crate::level::ENDS,
            Self::PutKey { key, .. } if key.made_by.is_some() => ACCESS_RECORDS,
            Self::CreateHook { hook } if hook.made.is_some() => ACCESS_RECORDS,
            Self::ChangeHook { change, .. }
                if change.stamp.is_some() || change.if_revision.is_some() =>
            {
                ACCESS_RECORDS
            }
            Self::PutKey { key, .. } if !key.grants.delete.is_empty() => crate::level::ON_DISK,
            Self::PutKey { key, .. } if !key.grants.presence.is_empty() => crate::level::PRESENCE,
            Self::PutKey { .. } | Self::DeleteKey { .. } | Self::Revoke { .. } => 7,
            Self::CreateHook { .. } | Self::ChangeHook { .. } | Self::DeleteHook { .. } => {
                crate::level::OUTBOUND
            }
            Self::RecreateShards { .. } | Self::ReplicaLoaded { .. } => crate::level::LOST_SHARDS,
            Self::PutQuota { .. } | Self::DeleteQuota { .. } => crate::level::QUOTAS,
            Self::AdoptCopy { .. }
            | Self::ShardLoaded { .. }
            | Self::ShardRestored { .. }
            | Self::Resume => crate::level::HOLD,
        }
    }
}
