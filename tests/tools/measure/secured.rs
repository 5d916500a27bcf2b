//! Tokens and TLS for the nodes of a measurement, and for its clients.

use std::io;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Result;
use fanfare_client::{Connector, Machine, Secret, Tokens};
use fanfare_host::Stream;
use fanfare_tests::certificates::Certificates;
use fanfare_tests::process::{Process, Processes};
use futures_util::future::{BoxFuture, FutureExt as _};
use jsonwebtoken::{EncodingKey, Header};
use serde_json::json;

pub(super) const SECRET: &str = "a-secret-for-measurements-of-32-bytes-and-more";
/// The only subject whose tokens have the grant `admin`.
const BACKEND: &str = "backend";

/// Makes a node that is not started yet refuse clients without a token.
pub(super) fn require_tokens(node: &mut Process) {
    node.open_to_all(false);
    node.env("FANFARE_AUTH__SECRET", SECRET);
}

/// Signs a new token for all topics at each call.
pub(super) struct Issuer {
    /// With `None`, each token is for another user.
    pub(super) subject: Option<String>,
    pub(super) lifetime: Duration,
    /// Whether the client library replaces a token before it expires. Otherwise the session ends.
    pub(super) renews: bool,
}

impl Issuer {
    pub(super) fn backend(lifetime: Duration) -> Self {
        Self {
            subject: Some(BACKEND.to_owned()),
            lifetime,
            renews: true,
        }
    }

    pub(super) fn sign(&self) -> String {
        let visitor = || format!("visitor-{}", rand::random::<u32>());
        let subject = self.subject.clone().unwrap_or_else(visitor);
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        let (all, admin) = ([">"], subject == BACKEND);
        let claims = json!({
            "sub": subject,
            "iat": now.as_secs(),
            "exp": (now + self.lifetime).as_secs(),
            "fanfare": {"subscribe": all, "publish": all, "presence": all, "admin": admin},
        });
        let key = EncodingKey::from_secret(SECRET.as_bytes()).expect("the secret is valid");
        jsonwebtoken::encode(&Header::default(), &claims, &key).expect("the claims are JSON")
    }
}

impl Tokens for Issuer {
    fn token(&self, _renew: bool) -> BoxFuture<'static, Option<Secret>> {
        std::future::ready(Some(Secret::new(self.sign()))).boxed()
    }

    fn retry_limit(&self) -> Option<Duration> {
        (!self.renews).then_some(Duration::ZERO)
    }
}

/// Returns a machine that uses TLS for every `HOST:PORT`, so that clients which know only cleartext
/// addresses need no tunnel.
pub(super) fn tls_machine(certificates: &Certificates, cluster: &Processes) -> Result<Machine> {
    let machine = Machine::real().trusting(&std::fs::read_to_string(certificates.ca())?)?;
    let grpc = cluster.endpoints().into_iter().map(|node| node.grpc);
    let connector = AlwaysTls {
        inner: Arc::clone(&machine.connector),
        grpc: grpc.collect(),
    };
    Ok(Machine {
        connector: Arc::new(connector),
        ..machine
    })
}

struct AlwaysTls {
    inner: Arc<dyn Connector>,
    /// The addresses that need HTTP/2.
    grpc: Vec<String>,
}

impl Connector for AlwaysTls {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Stream>> {
        let is_grpc = self.grpc.iter().any(|grpc| grpc == address);
        let scheme = if is_grpc { "h2s" } else { "https" };
        self.inner.connect(&format!("{scheme}://{address}"))
    }
}
