//! Arguments of `fanfare snapshot`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgGroup, Args as Group, Subcommand};

use super::{AdoptArgs, CommonArgs, duration};

/// Back up the whole cluster to a directory or to S3, and restore it.
#[derive(Debug, Subcommand)]
pub enum SnapshotCommand {
    Create(SnapshotCreate),
    List(SnapshotList),
    Verify(SnapshotVerify),
    Prune(SnapshotPrune),
    Restore(SnapshotRestore),
    Claim(SnapshotClaim),
    Adopt(AdoptArgs),
}

/// Where the snapshots are kept.
#[derive(Debug, Group)]
pub struct RepositoryArgs {
    /// The repository: a directory, or `s3://BUCKET/PREFIX`.
    #[arg(value_name = "REPO")]
    pub location: PathBuf,
    /// Without S3 credentials in the environment, ask the metadata service of this machine or
    /// container for those of its role.
    #[arg(long)]
    pub instance_role: bool,
}

/// Take a snapshot of the running cluster.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare snapshot create /backups/fanfare
  fanfare snapshot create s3://backups/fanfare --instance-role
  fanfare snapshot create /backups/fanfare --full    # heals damaged files

The snapshot has everything that was acknowledged before the command started. Only the files that \
the repository lacks are uploaded. A directory is created if it does not exist.

If some shards cannot be copied, the others are saved as a partial snapshot, and the exit code is 1.

S3 is configured by AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_REGION. Other servers than \
Amazon's also need AWS_ENDPOINT_URL, and AWS_ALLOW_HTTP=true if they have no TLS.

A snapshot is not encrypted, and has messages, the secrets of hooks and the keys of devices.")]
pub struct SnapshotCreate {
    #[command(flatten)]
    pub repository: RepositoryArgs,
    /// Upload every file, even if the repository has it.
    #[arg(long)]
    pub full: bool,
    /// Start an empty repository where the cluster has had snapshots before.
    #[arg(long)]
    pub new_repository: bool,
    #[command(flatten)]
    pub common: CommonArgs,
}

/// List the snapshots of a repository, the oldest first.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare snapshot list /backups/fanfare
  fanfare snapshot list s3://backups/fanfare --json | jq -r .id

Snapshots share their files, so the repository is smaller than the sum of their sizes.")]
pub struct SnapshotList {
    #[command(flatten)]
    pub repository: RepositoryArgs,
    /// Print JSON, one line per snapshot.
    #[arg(long)]
    pub json: bool,
}

/// Read every file of the snapshots, and name those that are damaged or missing.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare snapshot verify /backups/fanfare
  fanfare snapshot verify /backups/fanfare --id 1794625200123-5e1f09ac

The exit code is 1 if a file is bad, or if there is no complete snapshot.")]
pub struct SnapshotVerify {
    #[command(flatten)]
    pub repository: RepositoryArgs,
    /// Verify only this snapshot. Default: all of them.
    #[arg(long)]
    pub id: Option<fanfare_snapshot::SnapshotId>,
    /// Verify only the snapshot that `restore` would choose.
    #[arg(long, conflicts_with = "id")]
    pub newest: bool,
    /// With --newest, tell the cluster if it is intact, for the alert. Only this needs a cluster.
    #[arg(long, requires = "newest", conflicts_with = "id")]
    pub record: bool,
    #[command(flatten)]
    pub common: CommonArgs,
}

/// Make this cluster the owner of a repository, in place of a relative.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare snapshot claim /backups/fanfare

Only the owner can add snapshots. `fanfare cluster resume` does this for a restored cluster that \
has the name of the old one. No snapshot is changed, and the other cluster can claim it back.")]
pub struct SnapshotClaim {
    #[command(flatten)]
    pub repository: RepositoryArgs,
    #[command(flatten)]
    pub common: CommonArgs,
}

/// Delete old snapshots, and the files that no other snapshot needs.
#[derive(Debug, Group)]
#[command(group(ArgGroup::new("keep").required(true).multiple(true)))]
#[command(after_help = "\
Examples:
  fanfare snapshot prune /backups/fanfare --keep-last 7
  fanfare snapshot prune /backups/fanfare --keep-last 3 --keep-within 30d

A snapshot stays if either flag selects it, and the newest one always stays. While `fanfare \
snapshot create` runs, nothing is deleted and the exit code is 1.")]
pub struct SnapshotPrune {
    #[command(flatten)]
    pub repository: RepositoryArgs,
    /// Keep this many of the newest snapshots.
    #[arg(long, value_name = "N", group = "keep")]
    pub keep_last: Option<usize>,
    /// Keep the snapshots that are at most this old, such as `30d`.
    #[arg(long, value_name = "TIME", group = "keep", value_parser = time_to_keep)]
    pub keep_within: Option<Duration>,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// Parses `--keep-within`. Units ignore case, so a month written as `1M` would keep one minute.
fn time_to_keep(raw: &str) -> Result<Duration, String> {
    if raw.trim_end().ends_with('M') {
        return Err("`M` is ambiguous: write `30d` for a month, or `1m` for a minute".to_owned());
    }
    duration(raw)
}

/// Create a cluster from a snapshot, or load the shards that a running cluster has lost.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare snapshot restore /backups --ops http://n1:9100 --grpc http://n1:9090
  fanfare snapshot restore s3://backups/fanfare --id 1794625200123-5e1f09ac
  fanfare snapshot restore /backups --topic orders    # onto a scratch node

Start any number of nodes with empty data directories first, without `fanfare cluster init`. The cluster is created through --ops, \
which may need FANFARE_OPS_TOKEN. Its shards are sent through --grpc, which needs the grant `admin`: \
a token, or an API key that the snapshot has.

The cluster then serves only administrators until `fanfare cluster resume`. Until then you can run \
this command again, and it loads the shards that are missing.

In a running cluster, the command loads only the shards for which `fanfare cluster repair` has found no \
copy. They serve at once, and the other shards keep their newer messages.")]
pub struct SnapshotRestore {
    #[command(flatten)]
    pub repository: RepositoryArgs,
    /// The snapshot. Default: the owner's newest complete one, or that of an unfinished restore.
    #[arg(long)]
    pub id: Option<fanfare_snapshot::SnapshotId>,
    /// Load only the shard of this topic, for `fanfare export`. The cluster can never be resumed.
    #[arg(long, value_name = "NAME")]
    pub topic: Option<String>,
    /// Load files of messages even if they are damaged or missing. `fanfare cluster repair` then
    /// gives up the messages that cannot be read. For lost shards, also allow an older snapshot than
    /// the cluster's newest.
    #[arg(long)]
    pub accept_data_loss: bool,
    /// Admin address of any storage node.
    #[arg(long, value_name = "URL", env = "FANFARE_OPS", default_value = super::DEFAULT_OPS_URL.as_str())]
    pub ops: String,
    /// How long to wait for nodes that are down or starting, such as 5m. It does not limit the
    /// transfer. Default: 30s, but the node in --ops must be running.
    #[arg(long, value_parser = duration, value_name = "TIME")]
    pub wait: Option<Duration>,
    #[command(flatten)]
    pub common: CommonArgs,
}
