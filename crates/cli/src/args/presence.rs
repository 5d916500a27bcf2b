//! Arguments for presence: `fanfare members` and `fanfare sub --join`.

use clap::Args as Group;

use super::CommonArgs;

/// List the members of a topic (presence).
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare members chat.7
  fanfare members chat.7 --limit 0                    # only the counts
  fanfare members chat.7 --member anna --member ben   # are they present?
  fanfare members chat.7 --follow                     # print joins and leaves
  fanfare members chat.7 --json | jq -r '.members[].id'

Members are the clients that have joined the topic, for example with `fanfare sub --join`. \
Subscribing does not make a client a member; use `fanfare sessions` to list subscribers. \
Requires the `presence` permission.

For up to 15 s after a leader change, the list is marked as settling: members may be missing, \
and there is no count.

Requests are sent to the gRPC address, or to the HTTP address if only --url is set.

The exit code is 1 if none of the members given with --member is present. The command waits for \
the list to settle before it reports that.")]
pub struct Members {
    /// Topic name, such as `chat.7`.
    pub topic: String,
    /// Show at most this many members. Default: all.
    #[arg(long, conflicts_with = "follow")]
    pub limit: Option<u32>,
    /// Show only the member with this ID. Can be repeated up to 100 times.
    #[arg(long = "member", value_name = "ID", conflicts_with_all = ["limit", "follow"])]
    pub members: Vec<String>,
    /// Print the current members, then each join, update and leave, until interrupted.
    #[arg(long)]
    pub follow: bool,
    #[command(flatten)]
    pub common: CommonArgs,
}

/// The topics that a command joins while it runs.
#[derive(Debug, Group)]
pub struct Joins {
    /// Join this topic as a member. The membership ends 15 s after the command exits. Can be
    /// repeated.
    #[arg(long, value_name = "TOPIC")]
    pub join: Vec<String>,
    /// With --join: the member ID, on a node without authentication or with an API key. Default:
    /// the token's subject. Without an ID, the command joins as a guest, which is counted but not
    /// listed.
    #[arg(long, value_name = "ID", requires = "join")]
    pub member: Option<String>,
    /// With --join: the member data, up to 1 KiB.
    #[arg(long, value_name = "JSON", requires = "join")]
    pub data: Option<String>,
}
