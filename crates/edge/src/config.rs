//! What an operator may set of an edge, already validated, and what a node hands it at the start.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::grant::Grants;
use fanfare_core::id::NodeId;
use fanfare_core::name::TopicPattern;
use fanfare_core::pause::Backlog;
use fanfare_core::view::View;
use fanfare_host::{Clock, Rng, Tasks};
use fanfare_rpc::peer::Peers;
use fanfare_rpc::public::Reply;
use futures_util::future::BoxFuture;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::audit::Operator;
use crate::auth::token::{Issuer, Keys, TokenRules};
use crate::limits::{Network, Pressure, Rate};
use crate::metrics::Metrics;

/// Settings of an edge. The defaults are those of the papers.
#[derive(Clone, Debug)]
pub struct EdgeConfig {
    /// Who may do what.
    pub auth: AuthConfig,
    /// Requests of one address; `None`: as many as it likes.
    pub requests: Option<Rate>,
    /// Peers whose `X-Forwarded-For` is believed. While there are none, loopback and private
    /// peers have no limit: each may be a proxy that stands for many.
    pub trusted_proxies: Vec<Network>,
    pub publish: PublishLimits,
    pub sessions: SessionLimits,
    pub presence: PresenceConfig,
}

impl Default for EdgeConfig {
    fn default() -> Self {
        Self {
            auth: AuthConfig::default(),
            requests: Some(Rate {
                per_second: 200,
                burst: 400,
            }),
            trusted_proxies: Vec::new(),
            publish: PublishLimits::default(),
            sessions: SessionLimits::default(),
            presence: PresenceConfig::default(),
        }
    }
}

/// Who may do what, and how it is proven.
#[derive(Clone, Debug)]
pub struct AuthConfig {
    /// Callers without a credential may do everything but touch the system's topics.
    pub open: bool,
    /// What they may do otherwise.
    pub anonymous: Grants,
    /// `None`: there is no key to check a token with, so each that is presented is refused.
    pub tokens: Option<Tokens>,
    /// Messages say who published them.
    pub author: bool,
    /// Carries out `POST /v1/revoke`. An edge without a cluster has none.
    pub revoker: Option<Arc<dyn Revoker>>,
}

/// Revokes tokens for the whole cluster.
pub trait Revoker: fmt::Debug + Send + Sync + 'static {
    /// Invalidates the tokens that a subject has now, and writes the audit line, which names `topics`. Returns the wall
    /// clock in ms; tokens issued up to that second are refused.
    fn revoke(&self, operator: Operator, subject: String, topics: Vec<TopicPattern>) -> Reply<u64>;
}

impl Default for AuthConfig {
    fn default() -> Self {
        Self {
            open: true,
            anonymous: Grants::default(),
            tokens: None,
            author: true,
            revoker: None,
        }
    }
}

/// How tokens are checked. Their keys may change while the node runs.
#[derive(Clone, Debug)]
pub struct Tokens {
    pub keys: watch::Receiver<Arc<Keys>>,
    pub rules: TokenRules,
    /// Who fetches keys; `None`: there is nowhere to fetch them from.
    pub issuer: Option<Arc<dyn Issuer>>,
}

impl AuthConfig {
    /// Has newer keys fetched if a token was signed with one that is not known; `None`: it is known, or
    /// there is nowhere to fetch any from.
    pub(crate) fn fetch_missing_key(
        &self,
        credential: Option<&str>,
    ) -> Option<BoxFuture<'static, ()>> {
        let Tokens { keys, issuer, .. } = self.tokens.as_ref()?;
        let (issuer, token) = (issuer.as_ref()?, credential?);
        let lacks = keys.borrow().lacks(token);
        lacks.map(|key| issuer.ask(&key))
    }
}

/// Bounds of publishing.
#[derive(Clone, Debug)]
pub struct PublishLimits {
    /// Bytes of drafts in flight on this node; beyond it: `overloaded`.
    pub bytes: u32,
    /// How long a publish waits for room among them.
    pub room_wait: Duration,
    /// Longest time for a request body.
    pub body_timeout: Duration,
    /// Most lines and bytes of a batch.
    pub batch_lines: usize,
    pub batch_bytes: usize,
    /// Messages and bytes of one subject a second; beyond it: `rate_limited`. `None`: no bound.
    pub per_subject: Option<Rate>,
    pub bytes_per_subject: Option<Rate>,
}

impl Default for PublishLimits {
    fn default() -> Self {
        Self {
            bytes: 64 << 20,
            room_wait: Duration::from_millis(100),
            body_timeout: Duration::from_secs(15),
            batch_lines: 1_000,
            batch_bytes: 8 << 20,
            per_subject: None,
            bytes_per_subject: None,
        }
    }
}

/// Bounds of sessions.
#[derive(Clone, Debug)]
pub struct SessionLimits {
    /// Sessions of this node; beyond it: `overloaded`.
    pub sessions: usize,
    /// Sessions of one address; beyond it: `rate_limited`. 0: no bound.
    pub per_address: u32,
    /// The same of one subject.
    pub per_subject: u32,
    /// Topics of one session or poll, at most [`MAX_TOPICS`](Self::MAX_TOPICS).
    pub topics: usize,
    /// Largest message from a WebSocket, in bytes.
    pub ws_frame: usize,
    /// Requests of a WebSocket that may be unanswered before reading stops.
    pub ws_in_flight: usize,
    /// A write without progress for so long ends the session.
    pub write_stall: Duration,
    /// The first frame of a WebSocket comes within this.
    pub hello_timeout: Duration,
    /// Bytes of all relay tails of this node.
    pub tail_bytes: u64,
    /// Bytes that may wait for slow sessions, over all of them; beyond it they take items a few at a time.
    pub waiting_bytes: u64,
}

impl SessionLimits {
    /// Default of `topics`.
    pub const DEFAULT_TOPICS: usize = 100;
    /// Largest `topics`.
    pub const MAX_TOPICS: usize = 1_000;

    /// Most bytes of a request head or of a `hello` frame, where a session may have this many topics. With the default,
    /// there is room for a token of 16 KiB, a cursor of 4 KiB and 12 KiB of names and headers.
    pub fn head_bytes(topics: usize) -> usize {
        const PER_TOPIC: usize = 100;
        (32 << 10) + PER_TOPIC * topics.saturating_sub(Self::DEFAULT_TOPICS)
    }
}

impl Default for SessionLimits {
    fn default() -> Self {
        Self {
            sessions: 100_000,
            per_address: 10_000,
            per_subject: 0,
            topics: Self::DEFAULT_TOPICS,
            ws_frame: 256 << 10,
            ws_in_flight: 64,
            write_stall: Duration::from_secs(60),
            hello_timeout: Duration::from_secs(10),
            tail_bytes: 128 << 20,
            waiting_bytes: 128 << 20,
        }
    }
}

/// Of the members that are connected to a node.
#[derive(Clone, Debug)]
pub struct PresenceConfig {
    /// Most bytes of them; beyond it: `overloaded`.
    pub bytes: u64,
    /// The node has run before, so people may be on their way back of whom it knows nothing.
    pub restarted: bool,
}

impl Default for PresenceConfig {
    fn default() -> Self {
        Self {
            bytes: 64 << 20,
            restarted: false,
        }
    }
}

/// What a node lends its edge.
#[derive(Clone)]
pub struct EdgeDeps {
    pub clock: Arc<dyn Clock>,
    pub rng: Arc<dyn Rng>,
    pub node: NodeId,
    pub view: watch::Receiver<Arc<View>>,
    pub peers: Arc<dyn Peers>,
    /// Every task of the edge runs on it.
    pub tracker: Tasks,
    /// Cancelled when the node stops: what is left ends at once.
    pub stop: CancellationToken,
    pub metrics: Arc<Metrics>,
    /// How long requests may have lain here unread.
    pub backlog: Arc<Backlog>,
    /// Whether the node is short of memory.
    pub pressure: Arc<Pressure>,
}
