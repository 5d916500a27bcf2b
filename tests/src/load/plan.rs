//! The sizes, times and faults of a load run, which are also flags of `fanfare-load`.

use std::num::NonZeroU64;
use std::path::PathBuf;
use std::time::Duration;

use clap::Parser as _;
use fanfare_client::Transport;
use fanfare_workload::actions::ActionLoad;

use super::clients::ENDLESS;
use super::operation::Operations;

/// What a run does.
#[derive(Clone, Debug, clap::Parser)]
pub struct Plan {
    /// Nodes of the cluster.
    #[arg(long, default_value_t = 3)]
    pub nodes: usize,
    /// Edge nodes, in addition. If there are any, clients connect only to them.
    #[arg(long, default_value_t = 0, conflicts_with = "operations")]
    pub edges: usize,
    /// Kill a third of the edge nodes with -9 at this interval, and start them again at once: in
    /// turn under the same name and under a new one.
    #[arg(long, value_name = "SECONDS", requires = "edges")]
    pub kill_edges_every: Option<NonZeroU64>,
    /// Start the load once the new cluster has balanced its leaders, which takes over a minute. A
    /// gap in a member list then fails the run too.
    #[arg(long, requires = "edges", conflicts_with_all = ["kill_at", "kill_all_at"])]
    pub balanced: bool,
    /// Shards of the cluster.
    #[arg(long, default_value_t = 16)]
    pub shards: u32,
    /// Seconds of load.
    #[arg(long, default_value_t = 60)]
    pub seconds: u64,
    /// Publishes per second, across all topics.
    #[arg(long, default_value_t = 2_000)]
    pub rate: u64,
    /// Topics.
    #[arg(long, default_value_t = 200)]
    pub topics: usize,
    /// Subscribers, spread over topics, transports and nodes.
    #[arg(long, default_value_t = 500)]
    pub subscribers: usize,
    /// Subscribers of a pattern over all topics, in addition. They often leave for a few seconds.
    #[arg(long, default_value_t = 0)]
    pub pattern_readers: usize,
    /// Comma-separated transports of the subscribers. Default: all.
    #[arg(long, value_name = "TRANSPORTS", value_delimiter = ',')]
    pub transport: Vec<Transport>,
    /// Simulated users who join and leave a few topics, with followers of those topics' members.
    #[arg(long, default_value_t = 0)]
    pub people: usize,
    /// Writers of topics that end, each with a reader.
    #[arg(long, default_value_t = 0)]
    pub end_writers: usize,
    /// Clients that set, unset, update and delete the values of two topics.
    #[arg(long, default_value_t = 0)]
    pub state_writers: usize,
    /// Clients that keep a map of those values.
    #[arg(long, default_value_t = 0)]
    pub state_readers: usize,
    /// Publish streams, spread over the nodes.
    #[arg(long, default_value_t = 6)]
    pub streams: usize,
    /// Maximum number of unacknowledged messages per stream.
    #[arg(long, default_value_t = 1_000)]
    pub in_flight: usize,
    /// Bytes of a payload.
    #[arg(long, default_value_t = 128)]
    pub payload: usize,
    /// Second at which the node that leads most shards is killed with -9.
    #[arg(long)]
    pub kill_at: Option<u64>,
    /// Second at which it is started again.
    #[arg(long, requires = "kill_at")]
    pub start_at: Option<u64>,
    /// Second at which all nodes are killed with -9 and immediately restarted.
    #[arg(long)]
    pub kill_all_at: Option<u64>,
    /// Planned operations to run in sequence under load, with operator commands: `all`, or a
    /// comma-separated list of join, drain, remove, replace, transfer, restart. The load ends when
    /// they are done; `--seconds` is ignored.
    #[arg(long, conflicts_with_all = ["kill_at", "kill_all_at"])]
    pub operations: Option<Operations>,
    /// Seconds allowed for one operation, until the cluster is stable again.
    #[arg(long, default_value_t = 180)]
    pub patience: u64,
    /// Messages retained per topic.
    #[arg(long, default_value_t = 1_000_000)]
    pub retain_count: u64,
    /// Bytes retained per topic.
    #[arg(long, default_value_t = 16 << 20)]
    pub retain_bytes: u64,
    /// Seconds that subscribers have to reach the head after the load.
    #[arg(long, default_value_t = 60)]
    pub settle: u64,
    /// Where data, logs and observations go; a temporary directory if absent.
    #[arg(long)]
    pub dir: Option<PathBuf>,
}

impl Plan {
    /// Returns a plan for a load that the test stops, with timeouts long enough for a slow machine.
    pub fn story() -> Self {
        let mut plan = Self::parse_from(["load"]);
        (plan.shards, plan.seconds) = (4, ENDLESS.as_secs());
        (plan.settle, plan.patience) = (300, 300);
        // Keep this low so that even a slow machine responds in time; retries would slow it
        // further.
        plan.in_flight = 50;
        plan
    }

    pub(super) fn actions(&self) -> ActionLoad {
        ActionLoad {
            end_writers: self.end_writers,
            state_writers: self.state_writers,
            state_readers: self.state_readers,
        }
    }

    /// Name of the n-th topic.
    pub fn topic(n: usize) -> String {
        format!("load.{n}")
    }

    /// Time between two publishes of one stream.
    pub fn pace(&self) -> Duration {
        let per_stream = (self.rate as f64 / self.streams as f64).max(0.001);
        Duration::from_secs_f64(1.0 / per_stream)
    }
}
