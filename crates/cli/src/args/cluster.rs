//! Arguments of `fanfare cluster`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args as Group, Subcommand};

use super::{CommonArgs, ConnectionArgs, Trust, duration};

/// Create, inspect and change a cluster.
#[derive(Debug, Group)]
pub struct Cluster {
    #[command(subcommand)]
    pub command: ClusterCommand,
}

#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    Init(Init),
    Status(Status),
    Shards(Shards),
    Drain(Drain),
    Remove(Remove),
    Replace(Replace),
    Transfer(Transfer),
    Upgrade(Upgrade),
    Repair(Repair),
    Scrub(Scrub),
    ConfirmBudget(ConfirmBudget),
    Resume(Resume),
    Cert(Cert),
}

/// Initialize a new cluster. Run this once, while all nodes in `seeds` are running.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare cluster init --ops http://127.0.0.1:9100 --shards 16
  fanfare cluster init --wait 2m    # idempotent, for scripts

The number of shards cannot be changed later. Each has one leader and three replicas, and the \
fewer there are, the less CPU time a busy cluster needs for each message:
   1  for at most three nodes. The cheapest, but one node leads all topics
   3  for three nodes that each lead a shard. Nodes beyond nine store nothing
  16  for up to 16 nodes. Costs more, above all if publishers wait for acks
  64  for more than 16 nodes. Costs the most, also while idle

Fewer than 16 shards have room for as many topics and idempotency keys as 16.")]
pub struct Init {
    /// Admin address of any node.
    #[arg(long, env = "FANFARE_OPS", default_value = super::DEFAULT_OPS_URL.as_str())]
    pub ops: String,
    #[command(flatten)]
    pub trust: Trust,
    /// Number of shards, 1 to 1024. Wildcards work only with at most 128.
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=1024))]
    pub shards: u32,
    /// Retry for up to this long, such as 90s or 5m, until the node is ready. Also succeeds if the
    /// cluster already exists, with any number of shards.
    #[arg(long, value_parser = duration, value_name = "TIME")]
    pub wait: Option<Duration>,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// Finalize an upgrade by raising the cluster's feature level.
#[derive(Debug, Group)]
#[command(after_help = "\
Example:
  fanfare cluster upgrade

Run this after every node has been restarted with the new release. Until then you can roll back; \
afterwards the old release will no longer start.

Level 9 moves the history to disk. The command first shows how much disk each node may use, and \
fails if a node has less free space than history.")]
pub struct Upgrade {
    /// Do not ask for confirmation.
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub common: CommonArgs,
}

/// Verify all history files now, and erase deleted and trimmed messages from them.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare cluster scrub
  fanfare cluster scrub --timeout 6h --json

Exit code 0 means that every replica is sound, and that nothing deleted or trimmed before the \
command is in any file of a node. With exit code 1, the command names the nodes that are down, \
have damage, or have files that a scrub does not reach, such as those in `quarantine`.

Each node reads its files at `history.copy_rate`, which can take hours. If you interrupt the \
command, the scrub continues.")]
pub struct Scrub {
    /// Stop waiting after this long, such as 90s or 6h, and exit with code 1.
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub timeout: Option<Duration>,
    #[command(flatten)]
    pub common: CommonArgs,
}

/// Put a node's lower history budget into effect, although that trims stored messages.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare cluster confirm-budget n3
  fanfare cluster confirm-budget n3 --yes

If a node starts with a `history.disk` that is too small for what its shards store, the cluster \
keeps the previous value, and `fanfare cluster status` says what the new one would trim. If the \
value is a mistake, correct it and restart the node instead: trimmed messages are gone from all \
replicas.")]
pub struct ConfirmBudget {
    /// The node's name or ID.
    pub node: String,
    /// Do not ask for confirmation. Required without a terminal.
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub common: CommonArgs,
}

/// End the hold of a cluster that was restored from a snapshot or from cold copies.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare cluster resume          # lists what to do first, and asks
  fanfare cluster resume --yes

A held cluster serves only callers with the grant `admin`, and contacts no hook, push service or \
PostgreSQL. Use that time to repeat the erasures, deletions and revocations that it has forgotten. \
The command takes over the outbox tables and the snapshot repository from a cluster of the same name, \
and says so if it could not. It is refused while a shard is not restored, and changes nothing if there is no hold.")]
pub struct Resume {
    /// Do not ask for confirmation. Required without a terminal.
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub common: CommonArgs,
}

/// Recover a shard, or the metadata, that has lost its majority or has no sound copy of a file.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare cluster repair 12    # dry run: show the surviving replicas
  fanfare cluster repair metadata --lost n2,n3 --accept-data-loss
  fanfare cluster repair all --lost n2,n3 --accept-data-loss --wait 5m
  fanfare cluster repair all --empty --accept-data-loss    # without a snapshot

If the missing nodes still have their data, restart them instead, so that nothing is lost.

If two of three disks are destroyed, recover the metadata first, then all shards, then replace \
the lost nodes. The metadata and each shard are recovered from their most up-to-date surviving \
replica. Load a shard without any replica with `fanfare snapshot restore`, or start it with --empty.

A damaged history file is healed from the other replicas. If every replica of the shard reports \
damage, --accept-data-loss gives up the messages that none of them can read.")]
pub struct Repair {
    /// Shard number, `all` for every shard that has no leader or is damaged, or `metadata`.
    #[arg(value_name = "SHARD", value_parser = repair_target)]
    pub target: RepairTarget,
    /// Accept the loss of messages that only the lost replicas had, or that no replica can read.
    /// Subscribers receive a `data_loss` gap.
    #[arg(long)]
    pub accept_data_loss: bool,
    /// Nodes whose data is permanently lost (names or IDs, separated by commas). If one of them
    /// returns, it is rejected.
    #[arg(long, value_delimiter = ',', value_name = "NODES")]
    pub lost: Vec<String>,
    /// Start the shards of which no copy is left without any data. A snapshot cannot be loaded into
    /// them afterwards.
    #[arg(long, requires = "accept_data_loss")]
    pub empty: bool,
    /// Retry for up to this long, such as 90s or 5m. With `all`, wait until every shard has a
    /// leader.
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub wait: Option<Duration>,
    #[command(flatten)]
    pub connection: ConnectionArgs,
    /// Print JSON, one line per shard.
    #[arg(long)]
    pub json: bool,
}

/// The replication groups to repair.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepairTarget {
    Metadata,
    Shard(u32),
    All,
}

fn repair_target(text: &str) -> Result<RepairTarget, String> {
    match text {
        "metadata" => Ok(RepairTarget::Metadata),
        "all" => Ok(RepairTarget::All),
        number => number
            .parse()
            .map(RepairTarget::Shard)
            .map_err(|_| "expected a shard number, `all` or `metadata`".to_owned()),
    }
}

/// Create TLS certificates for nodes, and the certificate authority (CA) that signs them.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare cluster cert --cluster prod n1 n2 n3 --dir certs
  fanfare cluster cert --cluster prod n4 --host n4.example,192.0.2.4 --dir certs
  fanfare cluster cert --cluster prod n1 --renew --dir certs

Writes NODE.pem and NODE.key for each node. The first run also creates ca.pem and ca.key. Nodes \
and clients need ca.pem. Keep ca.key secret: anyone who has it can add nodes to the cluster.

Nodes reload changed files within a minute.")]
pub struct Cert {
    /// Node names, matching `name` in each node's configuration.
    #[arg(required = true, value_name = "NODE")]
    pub nodes: Vec<String>,
    /// Cluster name, matching `cluster` in the nodes' configuration.
    #[arg(long)]
    pub cluster: String,
    /// Directory for the certificates and keys.
    #[arg(long, default_value = ".")]
    pub dir: PathBuf,
    /// Additional host names and IP addresses that clients use for these nodes, separated by
    /// commas. The node's name and `localhost` are always included.
    #[arg(long, value_delimiter = ',')]
    pub host: Vec<String>,
    /// How long the certificates are valid.
    #[arg(long, value_name = "TIME", default_value = "1825d", value_parser = duration)]
    pub expires: Duration,
    /// Renew existing certificates. The keys stay the same, and so do the host names unless --host
    /// is given.
    #[arg(long)]
    pub renew: bool,
    /// Print JSON, one line per node.
    #[arg(long)]
    pub json: bool,
}

/// Show nodes, shards, leaders and replication lag.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare cluster status
  fanfare cluster status --wait 5m    # before you restart the next node
  fanfare cluster status --grpc http://n2:9090 --json")]
pub struct Status {
    #[command(flatten)]
    pub connection: ConnectionArgs,
    /// Print the status again after each change, until interrupted.
    #[arg(long)]
    pub watch: bool,
    /// Wait until the cluster is healthy enough to stop any one node, and print what it is waiting
    /// for. Exits with code 1 after TIME, such as 90s.
    #[arg(long, value_name = "TIME", value_parser = duration, conflicts_with = "watch")]
    pub wait: Option<Duration>,
    /// Include removed nodes.
    #[arg(long)]
    pub all: bool,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// Show the leader and the replicas of each shard.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare cluster shards
  fanfare cluster shards --node n1 --json")]
pub struct Shards {
    /// Show only shards with a replica on this node (name or ID).
    #[arg(long)]
    pub node: Option<String>,
    #[command(flatten)]
    pub common: CommonArgs,
}

/// Move shard leadership and clients off a node before you stop it.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare cluster drain n2
  fanfare cluster drain n2 --timeout 5m --json

The node keeps its data, and serves clients again after a restart. The command fails if a shard \
would lose its majority without the node.

If you interrupt the command, the drain continues. Run it again to see the progress.")]
pub struct Drain {
    /// Node name or ID.
    pub node: String,
    #[command(flatten)]
    pub wait: Wait,
}

/// Permanently remove a node, after moving its replicas to other nodes.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare cluster remove n2
  fanfare cluster remove n2 --no-wait
  fanfare cluster remove n2 --stay              # cancel the removal
  fanfare cluster remove n2 --fewer-replicas    # now, without moving replicas

This also works for a node that is down. The command fails if the other nodes cannot hold all \
replicas, or if a shard has no majority.

A removed node shuts down automatically. Its name can be reused by a node with an empty data \
directory.

If you interrupt the command, the removal continues. Run it again to see the progress.")]
pub struct Remove {
    /// Node name or ID.
    pub node: String,
    /// Remove the node immediately. Its shards have fewer replicas until there are enough nodes
    /// again.
    #[arg(long, conflicts_with = "stay")]
    pub fewer_replicas: bool,
    /// Cancel a removal that is in progress. Replicas that have already moved are not moved back.
    #[arg(long)]
    pub stay: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub wait: Wait,
}

/// Replace a node with a new one, for example after it has lost its data.
#[derive(Debug, Group)]
#[command(after_help = "\
Example, after n2 has lost its disk. On the new machine, with the usual flags:
  fanfare serve --name n4 --data /new/disk --seeds n1:7070,n3:7070 …

Then, from any machine:
  fanfare cluster replace n2 n4

All replicas of the old node are rebuilt, on the new node where possible. The old node is then \
removed permanently.

If you interrupt the command, the replacement continues. Run it again to see the progress.")]
pub struct Replace {
    /// The node to replace: name or ID.
    pub old: String,
    /// The new node, which must have joined the cluster already.
    pub new: String,
    /// Do not ask for confirmation.
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub wait: Wait,
}

/// Transfer the leadership of a shard to another replica.
#[derive(Debug, Group)]
#[command(after_help = "\
Example:
  fanfare cluster transfer 7 n2")]
pub struct Transfer {
    /// Shard number.
    pub shard: u32,
    /// The new leader (name or ID), which must have a replica of the shard.
    pub node: String,
    #[command(flatten)]
    pub wait: Wait,
}

/// Flags of the commands that wait for a long-running cluster change.
#[derive(Clone, Debug, Group)]
pub struct Wait {
    /// How long to wait, such as 90s or 1h. The operation continues in the cluster after a timeout.
    #[arg(long, default_value = "30m", value_parser = duration)]
    pub timeout: Duration,
    /// Return immediately instead of waiting for the operation to finish.
    #[arg(long)]
    pub no_wait: bool,
    /// Print JSON, one line per step.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub connection: ConnectionArgs,
}
