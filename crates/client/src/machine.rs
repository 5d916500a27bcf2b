//! The environment of a client: its clock, random number generator, connector, tasks and
//! credentials.

use std::sync::Arc;
use std::time::Duration;

use fanfare_host::{
    BadCertificate, Clock, Connector, RealClock, Rng, SystemRng, TcpConnector, TlsConnector,
};
use fanfare_protocol::secret::Secret;
use fanfare_rpc::client::{ClientSettings, PublicClient};
use futures_util::future::{BoxFuture, FutureExt as _};
use http::{header, request};
use parking_lot::Mutex;
use tokio_util::task::TaskTracker;

use crate::endpoint::Address;
use crate::server_error::Ending;
use crate::token_request::{TokenReason, TokenRequest};

/// A source of credentials. The client keeps a token until it is about to expire or a node refuses
/// it.
pub trait Tokens: Send + Sync + 'static {
    /// Returns a JWT or an API key, or `None` for no credentials. `renew` is true if a node refused
    /// the last token.
    fn token(&self, renew: bool) -> BoxFuture<'static, Option<Secret>>;

    /// Called when a node has accepted the last token. If that token is refused later, it has
    /// probably expired, so a new one is worth waiting for.
    fn taken(&self) {}

    /// Returns the replacement for `last`, which a node has refused or which expires soon. The
    /// default calls [`token`](Self::token).
    fn after(&self, last: &Secret, refused: bool) -> BoxFuture<'static, Option<Secret>> {
        let _ = last;
        self.token(refused)
    }

    /// Returns a token for a request. This is the method that publishers and subscribers call;
    /// implement it to see the topics that the token should grant. The default calls
    /// [`after`](Self::after) if there is a `last` token, and otherwise [`token`](Self::token).
    fn for_request(
        &self,
        request: &TokenRequest,
        last: Option<&Secret>,
    ) -> BoxFuture<'static, Option<Secret>> {
        let refused = request.reason == TokenReason::Refused;
        match last {
            Some(last) => self.after(last, refused),
            None => self.token(refused),
        }
    }

    /// Returns how long the client keeps requesting a new token while this source returns one that
    /// was accepted earlier but is now refused. The default, `None`, means no limit. Zero means
    /// that the token never changes, so the client asks only once.
    fn retry_limit(&self) -> Option<Duration> {
        None
    }
}

/// A token that never changes, or no credentials at all.
#[derive(Clone, Debug, Default)]
pub struct FixedToken(pub Option<Secret>);

impl Tokens for FixedToken {
    fn token(&self, _renew: bool) -> BoxFuture<'static, Option<Secret>> {
        std::future::ready(self.0.clone()).boxed()
    }

    fn retry_limit(&self) -> Option<Duration> {
        Some(Duration::ZERO)
    }
}

/// The environment of a client, which tests and simulations can replace. Clones share all parts.
#[derive(Clone)]
pub struct Machine {
    pub clock: Arc<dyn Clock>,
    /// The random number generator, for jitter and idempotency keys.
    pub chance: Arc<dyn Rng>,
    pub connector: Arc<dyn Connector>,
    /// Tracks the tasks of connections and publishers. Wait on it to know when they have ended.
    pub tasks: TaskTracker,
    pub tokens: Arc<dyn Tokens>,
}

impl Machine {
    /// Returns the real environment, without credentials. TLS connections trust the system's root
    /// certificates.
    pub fn real() -> Self {
        Self {
            clock: Arc::new(RealClock::new()),
            chance: Arc::new(SystemRng),
            connector: Arc::new(TlsConnector::new(Arc::new(TcpConnector))),
            tasks: TaskTracker::new(),
            tokens: Arc::new(FixedToken::default()),
        }
    }

    /// Makes TLS connections trust only these certificate authorities, given in PEM.
    pub fn trusting(self, authorities: &str) -> Result<Self, BadCertificate> {
        let connector = TlsConnector::trusting(Arc::clone(&self.connector), authorities)?;
        Ok(Self {
            connector: Arc::new(connector),
            ..self
        })
    }

    /// Returns a random UUID (RFC 9562, version 4).
    pub(crate) fn random_uuid(&self) -> String {
        let bits = self.chance.next_u128();
        let bits = bits & !(0xf << 76) & !(0x3 << 62) | (0x4 << 76) | (0x2 << 62);
        let hex = format!("{bits:032x}");
        let parts = [
            &hex[..8],
            &hex[8..12],
            &hex[12..16],
            &hex[16..20],
            &hex[20..],
        ];
        parts.join("-")
    }

    /// Returns a gRPC client without credentials, or `None` if the dial string is invalid.
    pub(crate) fn grpc(&self, address: &str) -> Option<PublicClient> {
        let (connector, tasks) = (self.connector.clone(), self.tasks.clone());
        let mut settings = ClientSettings::default();
        // The default suits nodes in one network. A client's TLS handshake may take several slow
        // round trips.
        if address.starts_with("h2s://") || address.starts_with("h2s+") {
            settings.connect_timeout = Duration::from_secs(5);
        }
        PublicClient::connect(address, connector, tasks, settings)
    }

    /// Returns a gRPC client that sends this `authorization` header.
    pub(crate) fn grpc_with(
        &self,
        address: &Address,
        header: Option<&str>,
    ) -> Result<PublicClient, Ending> {
        let client = self.grpc(&address.dial_grpc());
        let client =
            client.ok_or_else(|| Ending::NotConnected("that is not an address".to_owned()))?;
        authorize(client, header)
    }

    /// Adds the `authorization` header to a request, if there is a credential.
    pub(crate) async fn authorized(&self, request: request::Builder) -> request::Builder {
        match self.authorization().await {
            Some(text) => request.header(header::AUTHORIZATION, text),
            None => request,
        }
    }

    /// Returns the value of the `authorization` header.
    pub(crate) async fn authorization(&self) -> Option<String> {
        Some(bearer(&self.tokens.token(false).await?))
    }
}

/// The error text for a token that cannot be sent.
pub(crate) const INVALID_TOKEN_CHARACTERS: &str =
    "the token has characters that a header cannot have";

/// Formats a credential as the value of an `authorization` header.
pub(crate) fn bearer(token: &Secret) -> String {
    format!("Bearer {}", token.expose().trim())
}

/// Makes a gRPC client send this `authorization` header, if there is one.
pub(crate) fn authorize(
    client: PublicClient,
    header: Option<&str>,
) -> Result<PublicClient, Ending> {
    match header {
        Some(header) => client
            .authorized(header)
            .ok_or_else(|| Ending::NotConnected(INVALID_TOKEN_CHARACTERS.to_owned())),
        None => Ok(client),
    }
}

/// A stored future that its owner polls across calls. The mutex only makes the owner `Sync`, and is
/// never contended.
pub(crate) type StoredFuture<T> = Mutex<BoxFuture<'static, T>>;

/// Sleeps until `at`, or forever if it is `None`.
pub(crate) async fn sleep(clock: &dyn Clock, at: Option<Duration>) {
    match at {
        Some(at) => clock.sleep_until(at).await,
        None => std::future::pending().await,
    }
}
