//! What can be typed to join topics, and to see who has.

use clap::Args as Group;

use super::Asked;

/// Show who is in a topic.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare members chat.7
  fanfare members chat.7 --limit 0                    # only the counts
  fanfare members chat.7 --member anna --member ben   # are they here?
  fanfare members chat.7 --follow                     # who comes and goes
  fanfare members chat.7 --json | jq -r '.members[].id'

Members are the clients that have joined the topic, for example with `fanfare sub --join`. Subscribers are \
not members: `fanfare sessions` lists those. You need the grant `presence`.

For up to 15 s after a change of leader the list is settling: members may be missing, and there is no count.

It asks the gRPC address, or the HTTP address if only --url is given.

Exit code 1: none of those named with --member is here. For that answer it waits until the list has settled.")]
pub struct Members {
    /// Topic, such as `chat.7`.
    pub topic: String,
    /// Show at most this many members. Default: all.
    #[arg(long, conflicts_with = "follow")]
    pub limit: Option<u32>,
    /// Show only the member with this ID; may be repeated, up to 100 times.
    #[arg(long = "member", value_name = "ID", conflicts_with_all = ["limit", "follow"])]
    pub members: Vec<String>,
    /// Print who is here, then who joins, changes or leaves, until interrupted.
    #[arg(long)]
    pub follow: bool,
    #[command(flatten)]
    pub asked: Asked,
}

/// The topics that a command is a member of while it runs.
#[derive(Debug, Group)]
pub struct Joins {
    /// Be a member of this topic until 15 s after the command ends; may be repeated.
    #[arg(long, value_name = "TOPIC")]
    pub join: Vec<String>,
    /// With --join: ID of the member, on an open node or with an API key. Default: the user of the token;
    /// without one, a guest, who is only counted.
    #[arg(long, value_name = "ID", requires = "join")]
    pub member: Option<String>,
    /// With --join: data of the member, up to 1 KiB.
    #[arg(long, value_name = "JSON", requires = "join")]
    pub data: Option<String>,
}
