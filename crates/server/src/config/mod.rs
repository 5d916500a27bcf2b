//! A node's configuration: defaults < file < environment < flags. Read once, at the top; everything
//! below gets plain structs. The doc comments are the manual.

mod addresses;
mod auth;
mod layers;
mod lines;
mod messages;
pub(crate) mod origins;
mod size;
mod tls;
mod validate;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use fanfare_edge::config::SessionLimits;
use serde::{Deserialize, Serialize};

pub use auth::{Allowed, Auth, Hidden, OneOrMany};
pub use layers::{Layers, Setting};
pub use size::bytes;
pub use tls::{PeerTls, Tls};
pub use validate::{Problem, Problems, Source, check_data};

/// Everything a node can be told.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// Name of the cluster. Nodes of another one are refused. Required.
    pub cluster: String,
    /// Name of this node, unique in the cluster. Required.
    pub name: String,
    /// Directory of this node's data. Required.
    pub data: PathBuf,
    /// Peer addresses (`HOST:PORT`) of the nodes that make the cluster, this one among them.
    /// Required, unless the node makes a cluster of its own (`--single-node`).
    pub seeds: Vec<String>,
    /// Serve callers without a credential everything. Default: `false`, and then a node without a key in
    /// `auth` refuses to start.
    pub insecure_open: bool,
    /// Who may connect, and what they may do.
    pub auth: Auth,
    /// The endpoint for browsers: HTTP/1.1 and HTTP/2.
    pub edge: Edge,
    /// The endpoint for backends: gRPC.
    pub grpc: Listen,
    /// The endpoint for the other nodes of the cluster.
    pub peer: Peer,
    /// The operator's endpoint: `/metrics`, `/healthz`, `/readyz`.
    pub ops: Ops,
    /// The write-ahead log.
    pub log: Log,
    /// How the groups of replicas agree.
    pub raft: Raft,
    /// Messages kept for readers that come later.
    pub history: History,
    /// Who is in a topic.
    pub presence: Presence,
    /// How a node stops.
    pub shutdown: Shutdown,
    /// What is written to stderr.
    pub logs: Logs,
}

/// A listener.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Listen {
    /// Address listened on. Port 0 takes a free one.
    pub listen: SocketAddr,
    /// How others reach this endpoint, `HOST:PORT`. Default: the address listened on.
    pub advertise: String,
    /// Speak TLS.
    pub tls: Tls,
    /// With `tls`, take connections without it too. Default: `false`.
    pub cleartext: bool,
}

/// The operator's listener.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Ops {
    /// Address listened on. Port 0 takes a free one.
    pub listen: SocketAddr,
    /// How others reach it, `HOST:PORT`. Default: the address listened on.
    pub advertise: String,
    /// What callers must show, but for `/healthz` and `/readyz`: 16 bytes at least. Default: none, and then it
    /// listens on loopback alone.
    pub token: Hidden,
    /// Speak TLS.
    pub tls: Tls,
    /// With `tls`, take connections without it too. Default: `false`.
    pub cleartext: bool,
}

impl Default for Ops {
    fn default() -> Self {
        Self {
            listen: loopback(9100),
            advertise: String::new(),
            token: Hidden::default(),
            tls: Tls::default(),
            cleartext: false,
        }
    }
}

/// The listener for the other nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Peer {
    /// Address listened on. Port 0 takes a free one.
    pub listen: SocketAddr,
    /// How others reach this endpoint, `HOST:PORT`. Default: the address listened on.
    pub advertise: String,
    /// Take whoever reaches this port for a node of the cluster. Default: `false`, and then a node that is
    /// not open to everybody listens on loopback alone.
    pub cleartext: bool,
    /// Have nodes prove who they are, over TLS. With `cleartext`, others are taken for nodes, too.
    pub tls: PeerTls,
}

impl Default for Peer {
    fn default() -> Self {
        Self {
            listen: loopback(7070),
            advertise: String::new(),
            cleartext: false,
            tls: PeerTls::default(),
        }
    }
}

/// The public endpoint and its limits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Edge {
    /// Address listened on. Default: `127.0.0.1:8080`.
    pub listen: SocketAddr,
    /// How clients reach this node, `HOST:PORT`. Default: the address listened on.
    pub advertise: String,
    /// Speak TLS.
    pub tls: Tls,
    /// With `tls`, take connections without it too. Default: `false`.
    pub cleartext: bool,
    /// Origins (`https://app.example`, `https://*.app.example`, `capacitor://localhost`) whose pages may connect.
    /// Default: the same host only.
    pub allowed_origins: Vec<String>,
    /// `Host` names answered beside `localhost`, loopback, and the addresses listened on or advertised.
    /// Default: none.
    pub allowed_hosts: Vec<String>,
    /// Most sessions of this node; one more is told `overloaded`. Default: `100000`.
    pub max_sessions: usize,
    /// Most topics of a session or poll, 1–1000. Give all nodes the same. Default: `100`.
    pub max_topics: usize,
    /// Bytes of drafts in flight; more is told `overloaded`. Default: 64 MiB, or a 32nd of the memory limit if that is
    /// less.
    #[serde(with = "size")]
    pub publish_bytes: usize,
    /// Bytes of recent messages kept for subscribers, over all topics. Default: 128 MiB, or a 16th of the memory
    /// limit if that is less.
    #[serde(with = "size")]
    pub tail_bytes: usize,
    /// Bytes that may wait for slow subscribers, over all of them. Beyond it each takes its messages a few at
    /// a time; none is lost by it. Default: 128 MiB, or a 16th of the memory limit if that is less.
    #[serde(with = "size")]
    pub waiting_bytes: usize,
    /// Time from accept to a whole first request head. Default: `5s`.
    #[serde(with = "humantime_serde")]
    pub header_timeout: Duration,
    /// Time without a request after which a connection is closed, on the gRPC port too. Default: `620s`,
    /// longer than balancers keep theirs: who closes first must be they.
    #[serde(with = "humantime_serde")]
    pub idle_timeout: Duration,
    /// Time from the upgrade to `hello`. Default: `10s`.
    #[serde(with = "humantime_serde")]
    pub hello_timeout: Duration,
    /// Time for the body of a publish, and between two pieces of a batch. Default: `15s`.
    #[serde(with = "humantime_serde")]
    pub body_timeout: Duration,
    /// Time for which a client may take nothing of what it is sent; then its session ends. Default: `60s`.
    #[serde(with = "humantime_serde")]
    pub write_timeout: Duration,
    /// Seconds for which a cache may keep polls that anybody may read, 1–60. Default: 0, off.
    pub public_polls: u32,
    /// Path under which a proxy offers this edge (`/push`), prefixed to the URLs it answers.
    /// Default: none.
    pub base_path: String,
    /// Networks (`10.0.0.0/8`) of proxies whose `X-Forwarded-For` is believed. Default: none, and
    /// then peers with loopback and private addresses have no limit by address.
    pub trusted_proxies: Vec<String>,
    /// Limits of one client's address.
    pub per_ip: PerIp,
    /// Limits of one subject: the `sub` of a token.
    pub per_subject: PerSubject,
}

/// What one address, behind trusted proxies the one they name, may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PerIp {
    /// Requests a second, with twice as many at once after a rest; more is told `rate_limited`.
    /// 0: no limit. Default: `200`.
    pub requests: u32,
    /// Sessions at once; one more is told `rate_limited`. Carriers have thousands of clients behind one
    /// address. 0: no limit. Default: `10000`.
    pub sessions: u32,
    /// Connections at once; one more is closed. Those of proxies are not counted. Default: 0, which means
    /// twice as many as sessions.
    pub connections: u32,
}

impl Default for PerIp {
    fn default() -> Self {
        Self {
            requests: 200,
            sessions: 10_000,
            connections: 0,
        }
    }
}

/// What the tokens of one subject may do together on a node. Nothing is limited by default: whether a subject
/// is a person or all visitors of a page, only the operator knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PerSubject {
    /// Sessions at once; one more is told `rate_limited`. Default: 0, no limit.
    pub sessions: u32,
    /// Messages a second, with twice as many at once after a rest; more is told `rate_limited`. Default: 0,
    /// no limit.
    pub publishes: u32,
    /// The same for their bytes.
    #[serde(with = "size")]
    pub publish_bytes: u32,
}

/// The write-ahead log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Log {
    /// Free bytes below which the node refuses drafts instead of filling its disk. Default: 0,
    /// which means 256 MiB or 2 % of the volume, the larger.
    #[serde(with = "size")]
    pub reserve: u64,
    /// Bytes of a segment. Default: 64 MiB.
    #[serde(with = "size")]
    pub segment: u64,
    /// Bytes a shard's log grows by before a snapshot takes its place, unless the last snapshot was
    /// larger. Default: 64 MiB.
    #[serde(with = "size")]
    pub snapshot_after: u64,
    /// Bytes of the whole log above which the shard that holds the oldest segment writes a
    /// snapshot. Default: 2 GiB.
    #[serde(with = "size")]
    pub budget: u64,
}

/// How the groups of replicas agree.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Raft {
    /// Silence of a leader after which a follower wants to lead; each draws up to twice as long.
    /// Give all nodes the same. Default: `500ms`.
    #[serde(with = "humantime_serde")]
    pub election: Duration,
}

/// Messages kept for readers that come later.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct History {
    /// Bytes of memory for history over all replicas of this node. Default: 1 GiB, or a quarter of the memory limit if
    /// that is less.
    #[serde(with = "size")]
    pub budget: u64,
}

/// Who is in a topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Presence {
    /// Bytes of memory for the members that are connected to this node. As many again are for those of the shards that it
    /// leads, and as many for their lists. Default: 64 MiB, or a 32nd of the memory limit if that is less.
    #[serde(with = "size")]
    pub bytes: u64,
}

/// How a node stops.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Shutdown {
    /// Time over which sessions are sent away and stages end. Default: `10s`.
    #[serde(with = "humantime_serde")]
    pub grace: Duration,
}

/// What is written to stderr.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Logs {
    /// Directives such as `info` or `warn,fanfare::session=info`. Default: `info,openraft=error`.
    pub filter: String,
    /// `text` or `json`. Default: `text`.
    pub format: LogFormat,
}

/// How log lines are written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LogFormat {
    #[default]
    Text,
    Json,
}

fn loopback(port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port))
}

impl Edge {
    /// What clients are given time for, within what makes sense. A file may say otherwise that was written when nobody
    /// minded: its node runs all the same.
    pub(crate) fn fit_times(&mut self) {
        const LEAST: Duration = Duration::from_secs(1);
        const MOST: Duration = Duration::from_secs(3_600);
        for (key, time) in [
            ("edge.header_timeout", &mut self.header_timeout),
            ("edge.hello_timeout", &mut self.hello_timeout),
            ("edge.body_timeout", &mut self.body_timeout),
            ("edge.write_timeout", &mut self.write_timeout),
        ] {
            let wanted = *time;
            *time = wanted.clamp(LEAST, MOST);
            if *time != wanted {
                tracing::warn!(key, ?wanted, used = ?*time, "must be from 1s to 1h");
            }
        }
    }
}

impl Default for Config {
    fn default() -> Self {
        let listen = |port| Listen {
            listen: loopback(port),
            ..Listen::default()
        };
        Self {
            cluster: String::new(),
            name: String::new(),
            data: PathBuf::new(),
            seeds: Vec::new(),
            insecure_open: false,
            auth: Auth::default(),
            edge: Edge::default(),
            grpc: listen(9090),
            peer: Peer::default(),
            ops: Ops::default(),
            log: Log::default(),
            raft: Raft::default(),
            history: History::default(),
            presence: Presence::default(),
            shutdown: Shutdown {
                grace: Duration::from_secs(10),
            },
            logs: Logs::default(),
        }
    }
}

impl Default for Listen {
    fn default() -> Self {
        Self {
            listen: loopback(0),
            advertise: String::new(),
            tls: Tls::default(),
            cleartext: false,
        }
    }
}

impl Edge {
    /// Returns how long writes to a client's socket may make no progress. It is slightly longer than
    /// `write_timeout`, so that the session times out first and can end with an error code.
    pub(crate) fn socket_write_timeout(&self) -> Duration {
        self.write_timeout.saturating_add(Duration::from_secs(10))
    }
}

impl Default for Edge {
    fn default() -> Self {
        Self {
            listen: loopback(8080),
            advertise: String::new(),
            tls: Tls::default(),
            cleartext: false,
            allowed_origins: Vec::new(),
            allowed_hosts: Vec::new(),
            max_sessions: 100_000,
            max_topics: SessionLimits::DEFAULT_TOPICS,
            publish_bytes: 64 << 20,
            tail_bytes: 128 << 20,
            waiting_bytes: 128 << 20,
            header_timeout: Duration::from_secs(5),
            idle_timeout: Duration::from_secs(620),
            hello_timeout: Duration::from_secs(10),
            body_timeout: Duration::from_secs(15),
            write_timeout: Duration::from_secs(60),
            public_polls: 0,
            base_path: String::new(),
            trusted_proxies: Vec::new(),
            per_ip: PerIp::default(),
            per_subject: PerSubject::default(),
        }
    }
}

impl Default for Log {
    fn default() -> Self {
        Self {
            reserve: 0,
            segment: 64 << 20,
            snapshot_after: 64 << 20,
            budget: 2 << 30,
        }
    }
}

impl Default for Raft {
    fn default() -> Self {
        Self {
            election: Duration::from_millis(500),
        }
    }
}

impl Default for History {
    fn default() -> Self {
        Self { budget: 1 << 30 }
    }
}

impl Default for Presence {
    fn default() -> Self {
        Self { bytes: 64 << 20 }
    }
}

impl Default for Shutdown {
    fn default() -> Self {
        Self {
            grace: Duration::from_secs(10),
        }
    }
}

impl Default for Logs {
    fn default() -> Self {
        Self {
            filter: "info,openraft=error".to_owned(),
            format: LogFormat::Text,
        }
    }
}

#[cfg(test)]
mod tests;
