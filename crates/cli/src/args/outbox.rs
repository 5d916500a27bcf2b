//! Arguments of `fanfare outbox`.

use clap::{Args as Group, Subcommand};

use super::CommonArgs;

/// Publish from PostgreSQL transactions.
#[derive(Debug, Group)]
pub struct Outbox {
    #[command(subcommand)]
    pub command: OutboxCommand,
}

#[derive(Debug, Subcommand)]
pub enum OutboxCommand {
    /// Print the SQL that creates the outbox tables.
    #[command(after_help = "\
Examples:
  fanfare outbox schema | psql \"$DATABASE_URL\"
  fanfare outbox schema > migrations/0042_outbox.sql

Then set `outbox.url` on every storage node, and publish in any transaction:
  INSERT INTO fanfare_outbox (topic, data) VALUES ('orders.7', '{\"paid\":true}');

To add the columns `ends`, `set_name`, `unset_name` and `author` to an older table:
  fanfare outbox schema | grep '^ALTER TABLE' | psql \"$DATABASE_URL\"

Requires PostgreSQL 13 or later. This command connects to nothing.")]
    Schema {
        /// Print JSON, with the statements in `sql`.
        #[arg(long)]
        json: bool,
        /// Print only the statements that let older tables record which cluster owns them.
        #[arg(long)]
        owner: bool,
    },
    /// Show whether rows are being published, and how many are waiting.
    #[command(after_help = "\
Examples:
  fanfare outbox status
  fanfare outbox status --json | jq -e '.state == \"ok\"'

The state is `ok`, `failing` (with the error), or `off` if no storage node has `outbox.url`. \
The exit code is 0 for all three. Requires the `admin` permission.")]
    Status(Box<CommonArgs>),
    /// Make this cluster the owner of the outbox tables, in place of any other.
    #[command(after_help = "\
Examples:
  fanfare outbox take-over          # names the tables and their owner, and asks
  fanfare outbox take-over --yes

Every row that is committed afterwards goes to this cluster. `fanfare cluster resume` does this by \
itself if the owner has the same cluster name. Requires the `admin` permission.")]
    TakeOver {
        /// Do not ask for confirmation. Required without a terminal.
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        common: Box<CommonArgs>,
    },
}
