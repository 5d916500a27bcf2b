//! Arguments of `fanfare snapshot adopt`.

use std::path::PathBuf;

use clap::Args as Group;

/// Prepare a cold copy of a node's data directory, before that node starts on it.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare snapshot adopt --data /var/lib/fanfare

Use this to restart a whole cluster from copies that were made while all its nodes were stopped. \
Run it on every copy, as the user of the node, and then start the nodes. The cluster is held until \
`fanfare cluster resume`, and every subscriber gets a `data_loss` gap.

Without it, new messages would take the positions of the lost ones, and clients would skip them.")]
pub struct AdoptArgs {
    /// The data directory, in which no node may be running.
    #[arg(long, value_name = "DIR")]
    pub data: PathBuf,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}
