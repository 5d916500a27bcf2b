//! The configuration of a test cluster.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use fanfare_core::grant::Grants;
use fanfare_host::{DiskLayer, FailPoints, Faults};
use fanfare_server::barrier::Barriers;
use fanfare_server::config::{Auth, Config, Edge, Role};
use fanfare_server::dev::{Addresses, NodePlan, Plan, Times};
use fanfare_server::token::Claims;

use super::partition::Partition;
use crate::port::free_address;
use crate::wire::machine;

/// The configuration of a test cluster.
#[derive(Clone, Debug, Default)]
pub struct Setup {
    /// The number of founding nodes.
    pub nodes: usize,
    /// Additional nodes that join when the test starts them.
    pub spare: usize,
    /// Edge nodes, named `e1` and so on. Their indexes follow those of the storage nodes.
    pub edges: usize,
    /// The zone of each node. Nodes beyond this list have none.
    pub zones: Vec<&'static str>,
    /// Lets the test cut off a node, on simulated time. The test keeps a clone to control it.
    pub partition: Option<Partition>,
    /// Each node's history budget in bytes, or `None` for the default.
    pub history_budget: Option<u64>,
    /// Each node's `history.disk` in bytes, or `None` for the default.
    pub history_disk: Option<u64>,
    /// The number of shards; 0 means two.
    pub shards: u32,
    /// The number of keys that a shard remembers, or `None` for two million.
    pub shard_keys: Option<usize>,
    /// A shard's limit of active topics, and of absent ones, or `None` for the defaults.
    pub shard_feeds: Option<u64>,
    /// Each node's `presence.bytes`, or `None` for the default.
    pub presence_bytes: Option<u64>,
    /// Each node's log sizes, or `None` for the defaults.
    pub logs: Option<Logs>,
    /// Membership timings, or `None` for the defaults.
    pub times: Option<Times>,
    /// For each node, the points at which the test pauses a membership change.
    pub barriers: Vec<Barriers>,
    /// The disk faults of each node. The test keeps clones to control them.
    pub faults: Vec<Faults>,
    /// An alternative to `faults`, for those that affect only some files.
    pub disk_layers: Vec<Arc<dyn DiskLayer>>,
    /// The task and actor fail points of each node.
    pub fail_points: Vec<FailPoints>,
    /// Token keys and permissions. By default there is no key.
    pub auth: Auth,
    /// Whether anonymous callers are restricted to the grants in `auth.anonymous`.
    pub closed: bool,
    /// Limits of each node.
    pub edge: Edge,
}

impl Setup {
    /// Returns the default configuration with this many nodes.
    pub fn of(nodes: usize) -> Self {
        Self {
            nodes,
            ..Self::default()
        }
    }

    pub(super) fn plan(&self, dir: &Path) -> Result<Plan> {
        let free = || anyhow::Ok(free_address()?.parse()?);
        let nodes = (0..self.nodes + self.spare + self.edges).map(|_| {
            Ok(Addresses {
                edge: free()?,
                grpc: free()?,
                peer: free()?,
                ops: free()?,
            })
        });
        Ok(Plan {
            nodes: nodes.collect::<Result<_>>()?,
            spare: self.spare + self.edges,
            dir: dir.to_owned(),
            shards: if self.shards == 0 { 2 } else { self.shards },
            workers: 2,
            grace: Duration::from_secs(2),
            auth: self.auth.clone(),
            closed: self.closed,
            edge: self.edge.clone(),
        })
    }

    /// Returns the settings of the node at this index.
    pub(super) fn node(&self, plan: &Plan, at: usize) -> NodePlan {
        let mut node = plan.node(at, &Config::default());
        let NodePlan { config, mode, .. } = &mut node;
        if let Some(edge) = at.checked_sub(self.nodes + self.spare) {
            config.role = Role::Edge;
            config.name = format!("e{}", edge + 1);
            config.data = PathBuf::new();
        }
        if let Some(zone) = self.zones.get(at) {
            (*zone).clone_into(&mut config.zone);
        }
        config.history.budget = self.history_budget.unwrap_or(config.history.budget);
        config.history.disk = self.history_disk.unwrap_or(config.history.disk);
        config.presence.bytes = self.presence_bytes.unwrap_or(config.presence.bytes);
        if let Some(logs) = self.logs {
            config.log.segment = logs.segment;
            config.log.snapshot_after = logs.snapshot_after;
            config.log.budget = logs.budget;
        }
        mode.times = self.times;
        mode.shard_keys = self.shard_keys;
        mode.shard_feeds = self.shard_feeds;
        mode.barriers = self.barriers.get(at).cloned().unwrap_or_default();
        mode.fail_points = self.fail_points.get(at).cloned().unwrap_or_default();
        node.disk_layer = match self.faults.get(at) {
            Some(faults) => Some(Arc::new(faults.clone())),
            None => self.disk_layers.get(at).cloned(),
        };
        node
    }
}

/// The sizes that decide when snapshots replace a node's log, as in the `log` section of the
/// configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Logs {
    pub segment: u64,
    pub snapshot_after: u64,
    pub budget: u64,
}

/// Signs a token that grants everything for an hour, if the nodes have a secret.
pub(super) fn operator_token(auth: &Auth) -> Result<Option<String>> {
    if auth.secret.0.is_empty() {
        return Ok(None);
    }
    let all = || Ok::<_, anyhow::Error>(vec![">".parse()?]);
    let claims = Claims {
        subject: "operator".to_owned(),
        grants: Grants {
            subscribe: all()?,
            publish: all()?,
            admin: true,
            ..Grants::default()
        },
        issued_ms: machine::current().clock.wall_ms(),
        lifetime: Duration::from_secs(3_600),
    };
    Ok(Some(claims.sign(&auth.secret.0, &auth.claim)?))
}
