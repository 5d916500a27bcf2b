//! The flags of `fanfare-load`.

use std::path::PathBuf;

use fanfare_tests::load::Plan;

use crate::disk_loss::Recovery;

const EXAMPLES: &str = "Examples:
  Kill the node that leads most shards at second 20, start it again at 40:
    fanfare-load --seconds 60 --rate 2000 --topics 200 --subscribers 500 --kill-at 20 --start-at 40
  Kill all nodes at second 20, and restart them immediately:
    fanfare-load --seconds 60 --kill-all-at 20
  Kill a node while 300 simulated users join and leave:
    fanfare-load --seconds 90 --rate 200 --subscribers 20 --people 300 --kill-at 20 --start-at 40
  Serve the clients through 30 edge nodes, and kill a third of them every 10 s:
    fanfare-load --edges 30 --kill-edges-every 10 --seconds 90 --rate 200 --subscribers 120 --people 100
  Follow 10,000 topics with a pattern, while they are created and the nodes restart:
    fanfare-load --operations restart --topics 10000 --rate 500 --subscribers 0 --pattern-readers 3
  Kill a node while 20 clients change values, and 200 keep a map of them:
    fanfare-load --rate 200 --subscribers 0 --state-writers 20 --state-readers 200 --kill-at 20 --start-at 40
  Destroy three of five disks, and load the lost shards from a snapshot:
    fanfare-load --nodes 5 --lose-disks snapshot --rate 200 --topics 64 --subscribers 128
  Run every planned operation in turn, under load:
    fanfare-load --operations all --rate 1000 --subscribers 200
  Measure the write pauses of a rolling restart with TLS and 3,000 subscribers:
    fanfare-load --operations restart --tls --rate 200 --subscribers 3000 --transport ws";

/// Put load on a cluster of local processes and verify the contract.
#[derive(Clone, Debug, clap::Parser)]
#[command(name = "fanfare-load", after_help = EXAMPLES)]
pub struct Args {
    #[command(flatten)]
    pub plan: Plan,
    /// The binary of an older release that the nodes start with, for the operation `upgrade`.
    #[arg(long, requires = "operations")]
    pub old_binary: Option<PathBuf>,
    /// Verify compatibility with that release: all of its flags, settings, metrics and JSON members
    /// must still exist, and its CLI must work with the new nodes.
    #[arg(long, requires = "old_binary")]
    pub keeps_programs: bool,
    /// Run no load. Store data with this binary of an older release, and verify that it stays whole
    /// through kills, a rollback and `cluster upgrade`.
    #[arg(long, value_name = "BINARY", conflicts_with_all = ["operations", "json"])]
    pub stored_by: Option<PathBuf>,
    /// Use TLS between nodes and for clients. Only for transfer and restart, because a node that is
    /// added later would have no certificate.
    #[arg(long, requires = "operations", conflicts_with = "old_binary")]
    pub tls: bool,
    /// Destroy the three disks of shard 0 under load, and recover in this way. It needs five nodes.
    #[arg(long, value_name = "RECOVERY", conflicts_with_all = ["operations", "stored_by", "edges", "kill_at", "kill_all_at"])]
    pub lose_disks: Option<Recovery>,
    /// Print the outcome as JSON.
    #[arg(long)]
    pub json: bool,
}
