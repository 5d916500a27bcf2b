//! The errors of node startup, cluster creation and metadata proposals.

use std::io;
use std::path::PathBuf;

use fanfare_consensus::{IdentityError, StoreMismatch};
use fanfare_core::id::{ClusterId, Generation, NodeId};
use fanfare_core::restore;
use fanfare_core::view::Refusal;
use fanfare_rpc::members::{AdoptError, CallError};

/// The reason why a node cannot rejoin its cluster. It exits with a nonzero status in every case
/// except `Stopped`.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The marker is unusable. The node never falls back to starting empty.
    #[error("the file that identifies the data directory cannot be used")]
    Identity(#[from] IdentityError),
    #[error("the saved copy of the cluster state cannot be used")]
    Hint(#[from] HintError),
    /// The node has lost its data, and cannot return under its old id.
    #[error(
        "{name} is node {node} of cluster {cluster} and has lost its data (data loss), or its data is on another \
         disk than `data`. If it is, start the node on that disk, and nothing is lost. If not, start an empty node \
         under another name, and once it has joined run `fanfare cluster replace {name} OTHER`"
    )]
    DataLoss {
        name: String,
        cluster: ClusterId,
        node: NodeId,
    },
    /// The node is empty, and a cluster that its seeds do not lead to expects a member here.
    #[error(transparent)]
    OldCluster(OldCluster),
    /// The node was empty, and had created a cluster before its old one called.
    #[error(
        "this node started without its data and created a second cluster in {dir}, but its old cluster \
         still runs at {others}. Messages that this node has acknowledged since then are only in {dir}, \
         and the old cluster never gets them by itself. To save them, start this node with another peer \
         address, out of the reach of clients, and run `fanfare export`. Then move {dir} aside. {advice}",
        dir = .0.dir.display(), others = .0.others, advice = .0.advice()
    )]
    SecondCluster(OldCluster),
    /// The store has replicas, but no marker identifies their owner. `put_back` explains the fix.
    #[error("{dir} has a log but no file `identity`. Nothing was changed: {put_back}")]
    MarkerLost { dir: PathBuf, put_back: String },
    /// The marker shows that the node has run before, but part of its store is missing or stale.
    #[error("{dir} has lost part of its data")]
    LogLost {
        dir: PathBuf,
        #[source]
        why: StoreMismatch,
    },
    /// A seed belongs to a cluster with a different name.
    #[error(
        "seed {seed} is a node of cluster `{found}`, and this one belongs to `{name}`: correct `seeds` or \
         `cluster`"
    )]
    OtherCluster {
        seed: String,
        found: String,
        name: String,
    },
    /// The data directory belongs to a cluster with a different name.
    #[error(
        "{dir} is data of cluster `{found}`, and this node is configured for `{name}`: correct `cluster` or \
         `data`. Only if you want to rename the whole cluster: stop all nodes, and delete the file `cluster` \
         from the data directory of each"
    )]
    OtherName {
        dir: PathBuf,
        found: String,
        name: String,
    },
    /// Other nodes know a later start of this node than its directory does.
    #[error(
        "{dir} is an old copy of the data of {name}: it ends with start {found}, and the cluster knows start \
         {known}. It lacks what was written since, so it must not run. Start {name} on the disk that it used \
         last; if that is lost, start an empty node under another name, and once it has joined run `fanfare \
         cluster replace {name} OTHER`"
    )]
    OldCopy {
        dir: PathBuf,
        name: String,
        found: Generation,
        known: Generation,
    },
    /// The directory is a copy, and the node kept running after it was made.
    #[error(
        "{dir} is a copy of the data of {name}, and {name} has written more since. The copy lacks that, so it \
         must not run. Start {name} on the disk that it used last; if that is lost, start an empty node under \
         another name, and once it has joined run `fanfare cluster replace {name} OTHER`"
    )]
    OriginalRanAfterCopy { dir: PathBuf, name: String },
    /// The directory was adopted, but other nodes know a later state of this one.
    #[error(
        "{dir} was adopted as a cold copy, but another node knows what {name} did after the copy was made, so it \
         must not run. If the old cluster is still running, stop it. Otherwise the copies were not made while all \
         nodes were stopped: start only the newest one, and give up the other nodes with `fanfare cluster repair \
         metadata --lost NAMES --accept-data-loss`, and then the same with `all`"
    )]
    CopiesDiffer { dir: PathBuf, name: String },
    /// The other nodes run on cold copies, and this directory has run since those were made.
    #[error(
        "the cluster was started from cold copies, and {dir} is newer than they are, so it must not run. Move it \
         aside, put the copy of {name} in its place, and run `fanfare snapshot adopt` on that. Without a copy, \
         start an empty node under another name, and once it has joined run `fanfare cluster replace {name} OTHER`"
    )]
    NewerThanCopies { dir: PathBuf, name: String },
    /// The marker of a cold copy is unreadable. The node never starts without it.
    #[error("{path} cannot be read: run `fanfare snapshot adopt` again, as the user of the node")]
    ColdCopy { path: PathBuf, source: io::Error },
    /// The node is already running on another copy of its directory.
    #[error(
        "{name} is already running, at {address}: {dir} is a copy of its data, and two copies must not run at \
         the same time"
    )]
    Copied {
        dir: PathBuf,
        name: String,
        address: String,
    },
    /// The data directory belongs to another node of the cluster.
    #[error("{dir} is the data of node {found}, not of {name}: correct `data` or `name`")]
    AnotherNode {
        dir: PathBuf,
        name: String,
        found: String,
    },
    /// A live node already has this name.
    #[error("a node named {name} is already running, as node {node}")]
    NameInUse { name: String, node: NodeId },
    /// The cluster was upgraded, and this binary could not understand its log.
    #[error(
        "the cluster has feature level {level}, and this version only knows levels up to {known}: start a \
         newer version"
    )]
    BinaryTooOld { level: u32, known: u32 },
    /// The metadata group rejected this start.
    #[error("the cluster refuses this node")]
    Refused(#[source] Refusal),
    #[error("the metadata group failed to start")]
    Group(#[from] fanfare_consensus::StartError),
    /// `start` was already called.
    #[error("the node has already joined")]
    Running,
    #[error("the node is stopping")]
    Stopped,
}

/// A cluster that expects one of its members at the address of a node without that member's data.
#[derive(Clone, Debug, thiserror::Error)]
#[error(
    "{dir} is empty, but this address belongs to node {member} of a cluster that still runs at {others}. \
     No second cluster was created, and no message was acknowledged. {}", self.advice()
)]
pub struct OldCluster {
    pub(crate) member: String,
    /// The peer addresses of its other members.
    pub(crate) others: String,
    /// This node's data directory.
    pub(crate) dir: PathBuf,
}

impl OldCluster {
    fn advice(&self) -> String {
        let member = &self.member;
        format!(
            "If the data of {member} is on another disk, or its volume is not mounted, start the node on \
             that disk. If that data is lost, start an empty node under another name, with the old \
             cluster's nodes as `seeds` and without `--single-node`, and once it has joined run `fanfare \
             cluster replace {member} OTHER`. If you do want a new cluster, first stop the old one's \
             nodes"
        )
    }
}

/// The reason why the saved copy of the view cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum HintError {
    #[error("the disk failed at {path}")]
    Disk { path: PathBuf, source: io::Error },
    /// The copy is normally just a hint. But without it and without a log, the node cannot tell
    /// which metadata replica is its own.
    #[error("{path} is missing or corrupt, and the log has no replica of the metadata group")]
    Unusable { path: PathBuf },
}

/// The reason why a cluster was not created. It is always safe to call `init` or `restore` again.
#[derive(Debug, thiserror::Error)]
pub enum InitError {
    #[error("a cluster must have from 1 to {max} shards")]
    Shards { max: usize },
    #[error("seed {seed} does not respond")]
    SeedSilent { seed: String, source: CallError },
    #[error("seed {seed} is a node of cluster `{found}`, and this one belongs to `{name}`")]
    OtherCluster {
        seed: String,
        found: String,
        name: String,
    },
    /// A cluster already exists, or another `init` is in progress.
    #[error("seed {seed} already belongs to cluster {cluster}")]
    SeedTaken { seed: String, cluster: ClusterId },
    #[error(transparent)]
    OldCluster(OldCluster),
    /// Names and addresses must be unique.
    #[error("two seeds are named {name}")]
    NameTwice { name: String },
    #[error("{name} did not accept the new cluster")]
    Adopt { name: String, source: AdoptError },
    #[error("this node already belongs to cluster {cluster}")]
    Member { cluster: ClusterId },
    /// The nodes were adopted, but the metadata group did not confirm the bootstrap in time.
    #[error("the metadata group did not elect a leader in time")]
    NoLeader,
    #[error("the new cluster was refused")]
    Refused(#[source] Refusal),
    #[error("the metadata group failed to start")]
    Begin(#[from] fanfare_consensus::InitializeError),
    #[error(transparent)]
    Restore(#[from] restore::Refusal),
    /// The node is a member, and has not caught up with its cluster yet.
    #[error("the node is waiting for a majority of its cluster")]
    Starting,
    #[error("the node is stopping")]
    Stopped,
}

impl InitError {
    /// Returns true if only an operator can remove the cause.
    #[must_use]
    pub fn is_final(&self) -> bool {
        match self {
            Self::Shards { .. }
            | Self::OtherCluster { .. }
            | Self::OldCluster(_)
            | Self::NameTwice { .. }
            | Self::Member { .. }
            | Self::Refused(_)
            | Self::Restore(_) => true,
            Self::Adopt { source, .. } => !matches!(source, AdoptError::Call(_)),
            // This node is about to be adopted too, if the seed's cluster is just being created.
            Self::SeedTaken { .. }
            | Self::SeedSilent { .. }
            | Self::NoLeader
            | Self::Begin(_)
            | Self::Starting
            | Self::Stopped => false,
        }
    }
}

/// The reason why a proposal has no outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeFailed {
    /// The command was not proposed. Retry later.
    #[error("no leader of the metadata group can be reached")]
    NoLeader,
    /// The command may be committed, now or later. Read the view before retrying.
    #[error("sent, but the outcome is unknown")]
    Unknown,
    /// The command was not proposed.
    #[error("the node is stopping")]
    Stopped,
}

/// Formats an error with its sources, for an RPC response.
pub(crate) fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(source) = next {
        text.push_str(": ");
        text.push_str(&source.to_string());
        next = source.source();
    }
    text
}
