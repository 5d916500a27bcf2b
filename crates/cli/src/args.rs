//! Command-line arguments. The doc comments on clap types and fields are the text of `--help`.

mod adopt;
mod audit;
mod bench;
mod cluster;
mod diagnostics;
mod erase;
mod hook;
mod message;
mod monitoring;
mod outbox;
mod presence;
mod quota;
mod rules;
mod snapshot;
mod state;
mod time;
mod token;
mod topic;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::LazyLock;

use clap::{Args as Group, Parser, Subcommand};
use fanfare_server::config;

pub use adopt::*;
pub use audit::*;
pub use bench::*;
pub use cluster::*;
pub use diagnostics::*;
pub use erase::*;
pub use fanfare_core::rule::parse_age as age;
pub use hook::*;
pub use message::*;
pub use monitoring::*;
pub use outbox::*;
pub use presence::*;
pub use quota::*;
pub use rules::*;
pub use snapshot::*;
pub use state::*;
pub use time::duration;
pub use token::*;
pub use topic::*;

/// Publish/subscribe for live updates. A client that reconnects, to any node and over any
/// transport, receives exactly the messages it missed.
#[derive(Debug, Parser)]
#[command(name = "fanfare", version, arg_required_else_help = true, after_help = AFTER_HELP)]
pub struct Args {
    #[command(subcommand)]
    pub command: Command,
}

const AFTER_HELP: &str = "\
Examples:
  fanfare dev                           # start a local three-node cluster
  fanfare pub news '{\"home\": 2}'        # publish a message
  fanfare sub news --from earliest      # print the history, then new messages

Exit codes: 0 success, 1 negative result (such as a failed check), 2 invalid usage or \
configuration, 3 no node could be reached, 4 a node rejected the request (its error code is \
printed), 130 interrupted.";

#[derive(Debug, Subcommand)]
pub enum Command {
    Dev(Dev),
    Serve(Serve),
    Cluster(Cluster),
    Pub(Publish),
    Sub(Subscribe),
    State(State),
    Members(Members),
    Topic(Topic),
    #[command(subcommand)]
    Quota(QuotaCommand),
    Usage(Usage),
    Message(Message),
    Erase(Erase),
    Token(Tokens),
    #[command(subcommand)]
    Hook(HookCommand),
    #[command(subcommand)]
    Push(PushCommand),
    Outbox(Outbox),
    #[command(subcommand)]
    Snapshot(SnapshotCommand),
    #[command(subcommand)]
    Audit(AuditCommand),
    #[command(visible_alias = "backup")]
    Export(Export),
    #[command(visible_alias = "restore")]
    Import(Import),
    Sessions(Sessions),
    Disconnect(Disconnect),
    Trace(Trace),
    Clients(Clients),
    Top(Top),
    Bench(Bench),
    Errors(Errors),
    Config(Config),
    Doctor(Doctor),
    Completions(Completions),
    #[command(hide = true)]
    Man(Man),
    Health(Health),
    Verify(Verify),
    Version(Version),
}

/// Run a local development cluster in one process.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare dev                      # three nodes; data is kept in ./.fanfare-dev
  fanfare dev --nodes 1 --fresh    # one node, starting empty
  fanfare dev --rules rules.toml   # with the topic rules of your application
  fanfare dev --port-offset 100    # run alongside another dev cluster

In a container:
  docker run --rm -p 127.0.0.1:8080-8082:8080-8082 \\
    -p 127.0.0.1:9090-9092:9090-9092 IMAGE dev --listen 0.0.0.0

No authentication is required: anyone who can reach the nodes can publish and subscribe.

Centrifugo, Mercure and Pusher clients can connect too, with the credentials that --dialects prints. \
Variables such as FANFARE_PUSHER__SECRET override them.

Node N listens at these ports plus the offset: 8079+N for clients (HTTP) and 9089+N for gRPC, on the address of \
--listen; 7069+N for other nodes and 9099+N for administration, always on 127.0.0.1.

To simulate an outage, kill a node and restart it:
  curl -X POST localhost:8080/dev/nodes/2/kill     # loses unsynced data
  curl -X POST localhost:8080/dev/nodes/2/start    # recovers from disk

You can also stop (a clean shutdown), pause and resume a node.

The election timeout is 1s, or 3s if the machine is very busy at the start. If publishes fail with `no_quorum` under \
load, set a longer one, as in FANFARE_RAFT__ELECTION=5s.")]
pub struct Dev {
    /// Number of nodes, 1 to 9.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=9))]
    pub nodes: u16,
    /// Offset to add to every port number.
    #[arg(long, default_value_t = 0)]
    pub port_offset: u16,
    /// IP address for clients (HTTP and gRPC). Use 0.0.0.0 in a container.
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1", value_parser = listen_address)]
    pub listen: std::net::IpAddr,
    /// Additional host name that clients may use, such as the name of a Compose service.
    /// `localhost` and IP addresses are always allowed. Can be repeated.
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = host_name)]
    pub allow_host: Vec<String>,
    /// Data directory of the nodes.
    #[arg(long, default_value = "./.fanfare-dev")]
    pub dir: PathBuf,
    /// Delete the data of earlier runs first. Fails if the directory contains other files.
    #[arg(long)]
    pub fresh: bool,
    /// Apply the rules of this file at the start, as `fanfare topic apply --yes` does.
    #[arg(long, value_name = "FILE")]
    pub rules: Option<PathBuf>,
    /// Print the settings for Centrifugo, Mercure and Pusher clients, which can always connect.
    #[arg(long)]
    pub dialects: bool,
    /// Log filter, such as `info` or `fanfare=debug`. Default: only warnings that need your
    /// attention.
    #[arg(long)]
    pub log: Option<String>,
}

fn listen_address(raw: &str) -> Result<std::net::IpAddr, &'static str> {
    let address = match raw.trim().trim_matches(['[', ']']) {
        "localhost" => "127.0.0.1",
        address => address,
    };
    let help = "write an IP address without a port, such as 0.0.0.0; --port-offset moves the ports";
    address.parse().map_err(|_| help)
}

fn host_name(raw: &str) -> Result<String, &'static str> {
    let name = raw.trim().to_ascii_lowercase();
    let allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    match !name.is_empty() && name.chars().all(allowed) {
        true => Ok(name),
        false => Err("write a host name without a scheme or a port, such as host.docker.internal"),
    }
}

/// Run one node of a cluster.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare serve --config /etc/fanfare/node.toml
  fanfare serve --single-node --insecure-open --cluster demo --name n1 --data d1

One container, with authentication and one public port:
  PORT=8080 FANFARE_AUTH__SECRET=$SECRET fanfare serve --data /var/lib/fanfare

Three nodes on one machine:
  S=127.0.0.1:7070,127.0.0.1:7071,127.0.0.1:7072
  fanfare serve --insecure-open --cluster demo --name n1 --data d1 --seeds $S \\
    --peer 127.0.0.1:7070 --edge 127.0.0.1:8080 \\
    --grpc 127.0.0.1:9090 --ops 127.0.0.1:9100

Start n2 and n3 in the same way, each with its own ports. Then create the cluster, once:
  fanfare cluster init --ops http://127.0.0.1:9100

Add an edge node, which serves clients and has no data directory:
  fanfare serve --role edge --insecure-open --cluster demo --name e1 \\
    --seeds $S --edge 127.0.0.1:8090 \\
    --grpc 127.0.0.1:9095 --ops 127.0.0.1:9110

Flags override environment variables (such as FANFARE_EDGE__LISTEN), which override the \
configuration file, which overrides the defaults.")]
pub struct Serve {
    /// The node's configuration file (TOML).
    #[arg(long)]
    pub config: Option<PathBuf>,
    #[command(flatten)]
    pub flags: NodeFlags,
}

/// Flags that override keys of a node's configuration.
#[derive(Debug, Default, Group)]
pub struct NodeFlags {
    /// Create a single-node cluster if the data directory is empty.
    #[arg(long)]
    pub single_node: bool,
    /// Name of the cluster.
    #[arg(long)]
    pub cluster: Option<String>,
    /// Name of this node.
    #[arg(long)]
    pub name: Option<String>,
    /// Zone or rack of this storage node. Each shard's replicas are spread over the zones.
    #[arg(long)]
    pub zone: Option<String>,
    /// Role of this node: `storage` (the default), or `edge` to serve clients and store nothing.
    #[arg(long, value_parser = ["storage", "edge"], hide_possible_values = true)]
    pub role: Option<String>,
    /// Data directory of this node.
    #[arg(long)]
    pub data: Option<PathBuf>,
    /// Address to listen on for clients: HTTP, WebSocket, SSE, polling.
    #[arg(long)]
    pub edge: Option<SocketAddr>,
    /// Address to listen on for gRPC.
    #[arg(long)]
    pub grpc: Option<SocketAddr>,
    /// Address to listen on for connections from other nodes.
    #[arg(long)]
    pub peer: Option<SocketAddr>,
    /// Address to listen on for administration: health checks and metrics.
    #[arg(long)]
    pub ops: Option<SocketAddr>,
    /// Peer addresses of the cluster's initial nodes, separated by commas.
    #[arg(long, value_delimiter = ',')]
    pub seeds: Vec<String>,
    /// Disable authentication: anyone who can reach the ports can publish and subscribe.
    #[arg(long)]
    pub insecure_open: bool,
}

/// The default addresses of a node on this machine.
static DEFAULT_HTTP_URL: LazyLock<String> = LazyLock::new(|| local_url(config::EDGE_PORT));
static DEFAULT_GRPC_URL: LazyLock<String> = LazyLock::new(|| local_url(config::GRPC_PORT));
static DEFAULT_OPS_URL: LazyLock<String> = LazyLock::new(|| local_url(config::OPS_PORT));

fn local_url(port: u16) -> String {
    format!("http://127.0.0.1:{port}")
}

/// The node addresses and credentials that a command connects with.
#[derive(Clone, Debug, Group)]
pub struct ConnectionArgs {
    /// HTTP addresses of nodes, separated by commas: `http://HOST:PORT` or `https://HOST:PORT`.
    #[arg(
        long,
        env = "FANFARE_URL",
        default_value = DEFAULT_HTTP_URL.as_str(),
        value_delimiter = ','
    )]
    pub url: Vec<String>,
    /// gRPC addresses of nodes, separated by commas, in the same format as --url. `none` for a
    /// single container, which serves commands at --url.
    #[arg(
        long,
        env = "FANFARE_GRPC",
        default_value = DEFAULT_GRPC_URL.as_str(),
        value_delimiter = ','
    )]
    pub grpc: Vec<String>,
    #[command(flatten)]
    pub token: Token,
}

impl ConnectionArgs {
    /// Returns true if `--url` is set and `--grpc` has its default value, or if `--grpc` is `none`.
    pub fn has_only_http(&self) -> bool {
        self.lacks_grpc()
            || self.url != [DEFAULT_HTTP_URL.as_str()] && self.grpc == [DEFAULT_GRPC_URL.as_str()]
    }

    /// Returns true if the user has ruled out gRPC.
    pub fn lacks_grpc(&self) -> bool {
        self.grpc == ["none"]
    }
}

/// Connection flags and the output format, which most commands share.
#[derive(Clone, Debug, Group)]
pub struct CommonArgs {
    #[command(flatten)]
    pub connection: ConnectionArgs,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// The certificate authorities that verify a node's TLS certificate.
#[derive(Clone, Debug, Default, Group)]
pub struct Trust {
    /// CA certificates (PEM) to trust for `https://`. Default: the system's trusted certificates.
    #[arg(long, env = "FANFARE_CA", hide_env_values = true, value_name = "FILE")]
    pub ca: Option<PathBuf>,
}

/// The client's credentials, and the CAs that verify the nodes that receive them.
#[derive(Clone, Debug, Default, Group)]
pub struct Token {
    #[command(flatten)]
    pub trust: Trust,
    /// File that contains a token or an API key. It is reread when the token expires. Default: the
    /// token in the FANFARE_TOKEN environment variable, if set.
    #[arg(
        long,
        env = "FANFARE_TOKEN_FILE",
        hide_env_values = true,
        value_name = "FILE"
    )]
    pub token_file: Option<PathBuf>,
}

/// Publish a message, or each line of standard input.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare pub news hello
  fanfare pub news '{\"home\": 2}' --event score --key goal-2
  fanfare pub news @picture.png --type image/png
  tail -f access.log | fanfare pub log -
  fanfare pub news tick --rate 10 --count 100
  fanfare pub board.7 '{\"column\": 2}' --set card-3   # needs the rule `state`
  fanfare pub run.42 '' --end stopped   # needs the rule `end_after`
  set -o pipefail; make 2>&1 | fanfare pub run.43 - && end=done || end=failed
  fanfare pub run.43 '' --end $end

Prints the position of each message once it is stored. If the response is lost, the message is \
retried with the same idempotency key, so it is never stored twice.

While standard input is silent, keepalives keep a topic with the rule `end_after` open. The command \
cannot see whether the program before a pipe has failed, so send that end separately, as above.

Messages are sent to the gRPC address, or to the HTTP address if only --url is set.")]
pub struct Publish {
    /// Topic name, such as `news` or `chat.7`.
    pub topic: String,
    /// Message payload. Use `@FILE` to read it from a file, or `-` to publish each line of standard
    /// input as a message. Default: `-`, but an empty text with --unset, or with --end in a terminal.
    pub data: Option<String>,
    /// Idempotency key. Multiple messages get `KEY-1`, `KEY-2` and so on. Default: a random key for
    /// each message.
    #[arg(long)]
    pub key: Option<String>,
    /// Event name, such as `score`.
    #[arg(long)]
    pub event: Option<String>,
    /// Content type. Default: detected (JSON, text or binary).
    #[arg(long = "type")]
    pub content_type: Option<String>,
    /// Tag, as `KEY:VALUE`. Can be repeated.
    #[arg(long = "tag", value_name = "TAG")]
    pub tags: Vec<String>,
    #[command(flatten)]
    pub options: MessageOptions,
    /// When to acknowledge a message: `committed`, once it is replicated to a majority, or `none`,
    /// as soon as a node has received it.
    #[arg(long, default_value = "committed", value_parser = ["committed", "none"])]
    pub ack: String,
    /// Messages per second. Default: as fast as they are acknowledged.
    #[arg(long)]
    pub rate: Option<f64>,
    /// Publish the message this many times.
    #[arg(long, default_value_t = 1)]
    pub count: u64,
    /// Print JSON, one line per message.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub connection: ConnectionArgs,
}

/// Subscribe to topics and print their messages.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare sub news
  fanfare sub news chat.7 --from last:10 --transport sse
  fanfare sub news chat.7 --from 7-42 --from 9-5
  fanfare sub orders --from earliest --cursor-file orders.cursor
  fanfare sub 'orders.>' --cursor-file all.cursor   # every matching topic
  fanfare sub run.42 --from first   # every message, or a gap if some expired
  fanfare sub news --count 1 --json
  fanfare sub news --from earliest --until-head --json >news.jsonl
  fanfare sub chat.7 --join chat.7 --member anna --data '{\"name\": \"Anna\"}'
  fanfare sub '$members.chat.7'     # presence: member lists and changes

If the connection drops, the command reconnects and prints the messages it missed. With a cursor \
file, it also resumes after a restart. If messages are no longer available, it prints a gap \
instead.

Once all its topics have ended, the command exits: with 0 if all are `done`, and otherwise with 1. \
It exits with 0 if --count or --until-head is reached first. Keepalives are not printed.")]
pub struct Subscribe {
    /// Topics to subscribe to, up to the nodes' `edge.max_topics` (100 by default). Optional with
    /// --join. A pattern, in quotes, follows all matching durable topics from their next message
    /// on, or from the cursor file: `*` matches one segment, and `>` all remaining ones.
    #[arg(required_unless_present = "join")]
    pub topics: Vec<String>,
    /// Transports, separated by commas: ws, sse, longpoll, poll, tail, grpc. Each reconnect uses
    /// the next one in the list.
    #[arg(long, default_value = "ws", value_delimiter = ',')]
    pub transport: Vec<String>,
    /// Start position: `latest`; `first` (the topic's first message, with a gap if it is no longer
    /// retained); `earliest` (the oldest retained message); `last:N`; a time such as
    /// `time:2026-03-01T10:15:30Z`; or a position such as `7-42` to start after. Specify it once
    /// for all topics, or once per topic, in the same order. A pattern cannot start at `last:N` or a
    /// position. Beside topics, it starts at `latest` unless each argument has its own --from.
    #[arg(long, default_value = "latest")]
    pub from: Vec<String>,
    /// Save the position in this file, and resume from it on the next run.
    #[arg(long, value_name = "FILE", requires = "topics")]
    pub cursor_file: Option<PathBuf>,
    /// Exit after this many messages.
    #[arg(long, requires = "topics")]
    pub count: Option<u64>,
    /// Exit after printing all messages that existed when the command started.
    #[arg(long, requires = "topics")]
    pub until_head: bool,
    /// Print JSON, one line per message or gap.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub joins: Joins,
    #[command(flatten)]
    pub connection: ConnectionArgs,
}

/// Print the version.
#[derive(Debug, Group)]
#[command(after_help = "Example:\n  fanfare version --json")]
pub struct Version {
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

#[cfg(test)]
mod tests;
