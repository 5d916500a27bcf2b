//! What a client takes from its machine and its user: clock, chance, connector, tasks, credentials.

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

use crate::token_request::{TokenReason, TokenRequest};

/// Where credentials come from. The client keeps a token until it is about to expire or a node refuses it.
pub trait Tokens: Send + Sync + 'static {
    /// A JWT or API key; `None`: none. `renew` is true if a node did not take the last one.
    fn token(&self, renew: bool) -> BoxFuture<'static, Option<Secret>>;

    /// A node took the last one. When it is refused later, a new one may be on its way, and worth waiting for.
    fn taken(&self) {}

    /// The successor of `last`, which a node has refused, or which ends soon. By default it is that of [`token`](Self::token).
    fn after(&self, last: &Secret, refused: bool) -> BoxFuture<'static, Option<Secret>> {
        let _ = last;
        self.token(refused)
    }

    /// The method that publishers and subscribers call. Implement it to see the topics that the token should grant. By
    /// default it calls [`after`](Self::after) if there is a `last` token, and otherwise [`token`](Self::token).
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

    /// How long the client keeps asking if a token that was valid is refused, and this source returns it again. `None`,
    /// the default, means without end. Zero means that the token never changes, so the client asks only once.
    fn retry_limit(&self) -> Option<Duration> {
        None
    }
}

/// No credentials, or always the same.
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

/// A client's surroundings. A clone is the same.
#[derive(Clone)]
pub struct Machine {
    pub clock: Arc<dyn Clock>,
    pub chance: Arc<dyn Rng>,
    pub connector: Arc<dyn Connector>,
    /// Connections and publishers run on it; wait for it to see them end.
    pub tasks: TaskTracker,
    pub tokens: Arc<dyn Tokens>,
}

impl Machine {
    /// The real machine, without credentials. Over TLS it believes whom the machine believes.
    pub fn real() -> Self {
        Self {
            clock: Arc::new(RealClock::new()),
            chance: Arc::new(SystemRng),
            connector: Arc::new(TlsConnector::new(Arc::new(TcpConnector))),
            tasks: TaskTracker::new(),
            tokens: Arc::new(FixedToken::default()),
        }
    }

    /// The same, which believes over TLS those nodes alone that one of these authorities has signed for:
    /// certificates in PEM.
    pub fn trusting(self, authorities: &str) -> Result<Self, BadCertificate> {
        let connector = TlsConnector::trusting(Arc::clone(&self.connector), authorities)?;
        Ok(Self {
            connector: Arc::new(connector),
            ..self
        })
    }

    /// A random UUID (RFC 9562, version 4).
    pub(crate) fn draw_uuid(&self) -> String {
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

    /// A client of a gRPC endpoint, as it is dialled, without a credential; `None` if that is not an address.
    pub(crate) fn grpc(&self, address: &str) -> Option<PublicClient> {
        let (connector, tasks) = (self.connector.clone(), self.tasks.clone());
        let mut settings = ClientSettings::default();
        // The default suits nodes in one network. A client's TLS handshake may take several slow round trips.
        if address.starts_with("h2s://") {
            settings.connect_timeout = Duration::from_secs(5);
        }
        PublicClient::connect(address, connector, tasks, settings)
    }

    /// A request that shows the credential, if there is one.
    pub(crate) async fn authorized(&self, request: request::Builder) -> request::Builder {
        match self.authorization().await {
            Some(text) => request.header(header::AUTHORIZATION, text),
            None => request,
        }
    }

    /// The value of an `authorization` header.
    pub(crate) async fn authorization(&self) -> Option<String> {
        Some(bearer(&self.tokens.token(false).await?))
    }
}

/// Why nothing can be shown yet.
pub(crate) const NO_TOKEN: &str = "the function that fetches the token has not returned one";
/// Why a credential cannot be shown.
pub(crate) const NO_HEADER: &str = "the token has characters that a header cannot have";

/// How a credential is shown in a header.
pub(crate) fn bearer(token: &Secret) -> String {
    format!("Bearer {}", token.expose().trim())
}

/// Work that goes on whenever its owner is asked for something. Owners are shared between threads, and a bare future
/// cannot be: nobody ever waits for this lock.
pub(crate) type Work<T> = Mutex<BoxFuture<'static, T>>;

/// Until `at`, or for ever.
pub(crate) async fn sleep(clock: &dyn Clock, at: Option<Duration>) {
    match at {
        Some(at) => clock.sleep_until(at).await,
        None => std::future::pending().await,
    }
}
