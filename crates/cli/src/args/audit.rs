//! The arguments of `fanfare audit`.

use std::path::PathBuf;

use clap::{Args as Group, Subcommand};

use super::CommonArgs;

/// Repeat the withdrawals of the audit log after a restore.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  fanfare audit replay n1.log n2.log n3.log --dry-run
  fanfare audit replay n1.log n2.log n3.log")]
pub enum AuditCommand {
    Replay(AuditReplay),
}

/// Repeat the revocations, erasures, deletions, trims and logouts that a restore has undone.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare audit replay n1.log n2.log n3.log --dry-run
  fanfare audit replay n1.log n2.log n3.log

Give it the logs of all nodes, including edge nodes, from before the snapshot on. It is safe to repeat, also \
while the cluster serves clients, and withdraws nothing that is newer than its line. The token needs `admin`, \
and `history` for all topics. The exit code is 1 if a withdrawal was not repeated.")]
pub struct AuditReplay {
    /// Logs in the text or JSON format, in any order. `-` is stdin.
    #[arg(required = true, value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// Only show what would be repeated.
    #[arg(long)]
    pub dry_run: bool,
    /// Also apply the lines of older releases, which do not name their cluster.
    #[arg(long)]
    pub assume_this_cluster: bool,
    /// Also apply the lines of this cluster, such as an earlier restore of the same snapshot. Can be repeated.
    #[arg(long, value_name = "ID")]
    pub cluster: Vec<String>,
    #[command(flatten)]
    pub common: CommonArgs,
}
