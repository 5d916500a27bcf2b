//! The nodes of a test cluster, on simulated time or on threads of their own.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use fanfare_core::id::{NodeId, ShardId};
use fanfare_server::dev::{self, Act, ClusterHandle, Plan};
use fanfare_server::node::NodeInspector;
use tokio::task::spawn_blocking;

use super::{Setup, simulated};
use crate::port::ensure_free;
use crate::{process, wait};

/// How long a start waits for the ports and the data directory of the node's previous run.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) enum Nodes {
    Simulated(Box<simulated::Nodes>),
    Real(Arc<dev::Cluster>),
}

impl Nodes {
    pub(super) fn start_real(plan: &Plan, setup: Setup) -> Result<Self> {
        let node = move |at| {
            let mut node = setup.node(plan, at);
            let raft = &mut node.config.raft;
            raft.election = process::election().unwrap_or(raft.election);
            node
        };
        dev::Cluster::start(plan, node).map(Self::Real)
    }

    pub(super) async fn act(&self, at: usize, act: Act, plan: &Plan) -> Result<()> {
        let real = match self {
            Self::Simulated(nodes) => return nodes.act(at, act).await,
            Self::Real(real) => Arc::clone(real),
        };
        if act == Act::Start {
            let released = || async { ensure_released(plan, at) };
            // After a timeout, the start itself reports what is in use.
            drop(wait::until("the previous run to end", RELEASE_TIMEOUT, released).await);
        }
        spawn_blocking(move || real.act(at, act)).await?
    }

    pub(super) async fn transfer(&self, at: usize, shard: ShardId, to: NodeId) -> Result<bool> {
        let real = match self {
            Self::Simulated(nodes) => return nodes.with(at, |node| node.transfer(shard, to)),
            Self::Real(real) => Arc::clone(real),
        };
        spawn_blocking(move || real.transfer(at, shard, to)).await?
    }

    pub(super) fn metadata(&self, at: usize) -> Result<ClusterHandle> {
        match self {
            Self::Simulated(nodes) => nodes.metadata(at),
            Self::Real(real) => real.metadata(at),
        }
    }

    pub(super) fn inspector(&self, at: usize) -> Option<NodeInspector> {
        match self {
            Self::Simulated(nodes) => nodes.with(at, |node| node.inspector()).ok(),
            Self::Real(real) => real.inspector(at),
        }
    }

    pub(super) fn ended(&self) -> Option<String> {
        match self {
            Self::Simulated(nodes) => nodes.ended(),
            Self::Real(real) => real.ended(),
        }
    }
}

/// Fails while a node's ports or data directory are in use. They can outlast a kill, in a stalled
/// thread or in a process that another test is spawning.
fn ensure_released(plan: &Plan, at: usize) -> Result<()> {
    let own = plan.nodes[at];
    for address in [own.edge, own.grpc, own.peer, own.ops] {
        ensure_free(address)?;
    }
    if let Ok(lock) = std::fs::File::open(plan.dir.join(format!("n{}/lock", at + 1))) {
        lock.try_lock()?;
        // Closing the file would not unlock it while a new process holds a copy.
        lock.unlock()?;
    }
    Ok(())
}
