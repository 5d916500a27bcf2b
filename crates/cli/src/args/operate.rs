//! What can be typed to see and end sessions, and to watch a cluster at work.

use std::time::Duration;

use clap::{Args as Group, ValueEnum};

use super::{Reach, duration};

/// List the connected clients of all nodes.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare sessions
  fanfare sessions --topic news --lagging 100
  fanfare sessions --node n2 --subject alice --json
  fanfare sessions --address 192.0.2.0/24 --agent shop/
  fanfare sessions --watch    # every two seconds, the slowest first

LAG is the number of messages the client has not been sent yet. WAITING is the data that its connection has \
not accepted yet; a few megabytes more may sit in network buffers, so a client that hangs can look up to \
date for a while. HEARD is the time since the client last sent anything, or `-` if its transport cannot.

Polling clients are not listed. `fanfare clients` shows totals by client.

Each node is asked at its own gRPC address. Nodes that do not answer are named, and the exit code is then 1.")]
pub struct Sessions {
    /// Only sessions on this node (name or ID).
    #[arg(long)]
    pub node: Option<String>,
    #[command(flatten)]
    pub whom: Whom,
    /// Only sessions that are at least this many messages behind.
    #[arg(long, value_name = "MESSAGES")]
    pub lagging: Option<u64>,
    /// Maximum number of sessions to list.
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub limit: u32,
    /// Keep updating the list, the slowest first, until interrupted.
    #[arg(long)]
    pub watch: bool,
    /// Print JSON, one line per session.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub reach: Reach,
}

/// Whose sessions: all that is given holds.
#[derive(Debug, Default, Group)]
pub struct Whom {
    /// Only sessions subscribed to this topic.
    #[arg(long)]
    pub topic: Option<String>,
    /// Only sessions of this user: the subject (`sub`) of the token.
    #[arg(long)]
    pub subject: Option<String>,
    /// Only sessions from this IP address, or from a network such as 10.0.0.0/8.
    #[arg(long)]
    pub address: Option<String>,
    /// Only sessions whose client name or `User-Agent` contains this text, in upper or lower case.
    #[arg(long, value_name = "TEXT")]
    pub agent: Option<String>,
}

/// Disconnect clients, by session, user, IP address, program or topic.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare disconnect s-2-1f    # a session ID from `fanfare sessions`
  fanfare disconnect --subject alice
  fanfare disconnect --address 192.0.2.7 --agent old-app/1

Clients are told `disconnected` and do not reconnect by themselves. A client can still connect again with a \
valid token: to keep it out, revoke its token, too.

Exit code 1: no such session was found.")]
pub struct Disconnect {
    /// Session ID.
    #[arg(conflicts_with_all = ["topic", "subject", "address", "agent"])]
    pub session: Option<String>,
    #[command(flatten)]
    pub whom: Whom,
    /// Do not ask at a terminal.
    #[arg(long)]
    pub yes: bool,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub reach: Reach,
}

/// Show which clients use the cluster most.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare clients                    # who publishes most
  fanfare clients --sort sessions    # who has the most sessions
  fanfare clients --by address --limit 5
  fanfare disconnect --address 192.0.2.7

PUBLISHED and BYTES are per second, averaged over the last minute. A client is a combination of IP address, \
program (`User-Agent`) and user (the subject of the token). Behind a proxy you see the proxy's address until \
you list it in `edge.trusted_proxies`. A node tells 10,000 publishers apart; a row of dashes sums up the \
others.

Each node is asked at its own gRPC address. Nodes that do not answer are named, and the exit code is then 1.")]
pub struct Clients {
    /// Sort by messages published, bytes published, or open sessions.
    #[arg(long, value_enum, default_value_t = ClientsBy::Published)]
    pub sort: ClientsBy,
    /// Show totals by address, program or user.
    #[arg(long, value_enum)]
    pub by: Option<ClientPart>,
    /// Only clients of this node (name or ID).
    #[arg(long)]
    pub node: Option<String>,
    /// Maximum number of clients to list.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub limit: u32,
    /// Print JSON, one line per client.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub reach: Reach,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ClientsBy {
    Published,
    Bytes,
    Sessions,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ClientPart {
    Address,
    Agent,
    Subject,
}

/// Show live load figures for each node.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare top
  fanfare top --interval 5s
  fanfare top --count 60 --json >> load.ndjson

On a terminal the table keeps updating; through a pipe it is printed once. Rates are averages over the last \
interval. LAG is the total number of log entries that the followers of this node's shards are behind.

Each node is asked at its own gRPC address.")]
pub struct Top {
    /// Time between two updates, at least 100ms.
    #[arg(long, value_name = "TIME", default_value = "1s", value_parser = duration)]
    pub interval: Duration,
    /// Number of updates. Default: on a terminal until interrupted, otherwise one.
    #[arg(long)]
    pub count: Option<u64>,
    /// Print JSON, one line per update.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub reach: Reach,
}
