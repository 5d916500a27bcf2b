//! The client side of TLS. The scheme of an address selects TLS or cleartext.

use std::io;
use std::sync::{Arc, OnceLock};

use futures_util::future::{BoxFuture, FutureExt as _};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, RootCertStore};

use super::certificate::{BadCertificate, provider, roots};
use super::verifier::{IS_AUTHORITY, OLD_VERSION, ServerVerifier, is_named};
use super::{TlsSocket, handshake};
use crate::net::{Connector, Stream};

/// Connects to `HOST:PORT` in cleartext, to `https://HOST:PORT` over TLS for HTTP/1.1, and to
/// `h2s://HOST:PORT` over TLS for HTTP/2. `h2s+NAME://HOST:PORT` also accepts a certificate for
/// `NAME`, for a server whose address was not known when its certificate was issued.
#[derive(Clone)]
pub struct TlsConnector {
    inner: Arc<dyn Connector>,
    /// The trusted CAs. Unless they were given, the system's trust store is loaded on first use.
    roots: Arc<OnceLock<Result<Arc<RootCertStore>, NoRoots>>>,
    /// The configuration for each [`Alpn`]. They are cached so that a reconnect can resume its TLS
    /// session.
    configs: Arc<[OnceLock<Arc<ClientConfig>>; 4]>,
    checks_name: bool,
    /// Where the user can add an authority, for error messages.
    advice: &'static str,
}

/// The system's trust store is empty.
#[derive(Clone, Copy)]
struct NoRoots;

/// The application protocols that a client offers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Alpn {
    None,
    Http1,
    Http2,
    AnyHttp,
}

impl TlsConnector {
    /// Creates a connector that uses the system's trust store.
    pub fn new(inner: Arc<dyn Connector>) -> Self {
        Self {
            inner,
            roots: Arc::default(),
            configs: Arc::default(),
            checks_name: true,
            advice: "with --ca, or in SSL_CERT_FILE",
        }
    }

    /// Creates a connector that trusts only the CA certificates in `pem`.
    pub fn trusting(inner: Arc<dyn Connector>, pem: &str) -> Result<Self, BadCertificate> {
        let roots = Arc::new(OnceLock::from(Ok(Arc::new(roots(pem)?))));
        Ok(Self {
            roots,
            ..Self::new(inner)
        })
    }

    /// Creates a connector that trusts the CA certificates in `pem`, and the system's trust store,
    /// which it reads at once.
    pub fn also_trusting(inner: Arc<dyn Connector>, pem: &str) -> Result<Self, BadCertificate> {
        let mut all = roots(pem)?;
        if let Ok(system) = system_roots() {
            all.extend(system.roots.iter().cloned());
        }
        Ok(Self {
            roots: Arc::new(OnceLock::from(Ok(Arc::new(all)))),
            ..Self::new(inner)
        })
    }

    /// Returns a connector with the same trust, which opens its connections with `inner`.
    pub fn over(&self, inner: Arc<dyn Connector>) -> Self {
        Self {
            inner,
            ..self.clone()
        }
    }

    /// Accepts a certificate for any name. That is safe only if the trusted CAs sign for no other
    /// server.
    pub fn for_any_name(self) -> Self {
        Self {
            checks_name: false,
            configs: Arc::default(),
            ..self
        }
    }

    /// Sets the end of the sentence "give the authority's certificate" in error messages.
    pub fn with_advice(self, advice: &'static str) -> Self {
        Self { advice, ..self }
    }

    pub(super) fn config(&self, protocol: Alpn) -> io::Result<Arc<ClientConfig>> {
        let known = &self.configs[protocol as usize];
        if let Some(config) = known.get() {
            return Ok(Arc::clone(config));
        }
        let roots = self.roots.get_or_init(system_roots).clone();
        let roots = roots.map_err(|NoRoots| {
            let advice = self.advice;
            io::Error::other(format!(
                "this machine has no CA certificates for TLS: give one {advice}"
            ))
        })?;
        let verifier = ServerVerifier::new(roots, self.checks_name)?;
        let builder = ClientConfig::builder_with_provider(provider());
        let builder = builder.with_safe_default_protocol_versions();
        let mut config = builder
            .map_err(io::Error::other)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_no_client_auth();
        config.alpn_protocols = match protocol {
            Alpn::None => Vec::new(),
            Alpn::Http1 => vec![b"http/1.1".to_vec()],
            Alpn::Http2 => vec![b"h2".to_vec()],
            Alpn::AnyHttp => vec![b"h2".to_vec(), b"http/1.1".to_vec()],
        };
        Ok(Arc::clone(known.get_or_init(|| Arc::new(config))))
    }

    /// Starts TLS on a connected stream, and verifies the server for `host`. Also returns whether
    /// the server chose HTTP/2.
    pub async fn secure(
        &self,
        stream: &Stream,
        host: &str,
        alpn: Alpn,
    ) -> io::Result<(Stream, bool)> {
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned());
        let begun = negotiate(stream, self.config(alpn)?, name.map_err(io::Error::other)?).await;
        begun.map_err(|why| explain_handshake_error(&why, self.advice))
    }

    async fn secured(
        self,
        address: String,
        protocol: Alpn,
        other_name: Option<String>,
    ) -> io::Result<Stream> {
        let host = address.rsplit_once(':').map_or(&*address, |(host, _)| host);
        let host = host.trim_matches(['[', ']']);
        let config = self.config(protocol)?;
        let attempt = async |name: String| {
            let name = ServerName::try_from(name).map_err(io::Error::other)?;
            let stream = self.inner.connect(&address).await?;
            io::Result::Ok(begin(&stream, Arc::clone(&config), name).await)
        };
        let begun = match (attempt(host.to_owned()).await?, other_name) {
            // The first error is reported, because it is about the address that the caller knows.
            (Err(why), Some(name)) => attempt(name).await?.map_err(|_| why),
            (begun, _) => begun,
        };
        begun.map_err(|why| explain_handshake_error(&why, self.advice))
    }
}

/// Performs the client handshake on a new stream, and returns once the server is verified for
/// `name`.
pub(super) async fn begin(
    stream: &Stream,
    config: Arc<ClientConfig>,
    name: ServerName<'static>,
) -> io::Result<Stream> {
    Ok(negotiate(stream, config, name).await?.0)
}

async fn negotiate(
    stream: &Stream,
    config: Arc<ClientConfig>,
    name: ServerName<'static>,
) -> io::Result<(Stream, bool)> {
    let tls = ClientConnection::new(config, name).map_err(io::Error::other)?;
    let socket = TlsSocket::new(Arc::clone(stream.socket()), tls.into());
    handshake(&socket).await?;
    let is_http2 = socket.state.lock().tls.alpn_protocol() == Some(b"h2");
    Ok((Stream::new(Arc::new(socket)), is_http2))
}

fn system_roots() -> Result<Arc<RootCertStore>, NoRoots> {
    let found = rustls_native_certs::load_native_certs();
    let mut roots = RootCertStore::empty();
    let (good, _) = roots.add_parsable_certificates(found.certs);
    match good {
        0 => Err(NoRoots),
        _ => Ok(Arc::new(roots)),
    }
}

/// Turns a handshake error into a message that gives the cause and the fix.
fn explain_handshake_error(why: &io::Error, ca_setting: &str) -> io::Error {
    use rustls::CertificateError::{BadSignature, ExpiredContext, UnknownIssuer};
    use rustls::Error::{InvalidCertificate, InvalidMessage};
    let (kind, cause) = (why.kind(), why.get_ref());
    let cut = [io::ErrorKind::UnexpectedEof, io::ErrorKind::ConnectionReset];
    let text = match cause.and_then(|cause| cause.downcast_ref::<rustls::Error>()) {
        // `BadSignature` means that a different CA with the same name signed the certificate.
        Some(InvalidCertificate(UnknownIssuer | BadSignature)) => {
            format!(
                "its TLS certificate was signed by an authority that is not trusted here: give the authority's \
                     certificate {ca_setting}"
            )
        }
        Some(error) if is_named(error, IS_AUTHORITY) => format!(
            "its TLS certificate is that of an authority (CA:TRUE) that is not trusted here: give this \
             same certificate {ca_setting}, or issue one with CA:FALSE"
        ),
        Some(error) if is_named(error, OLD_VERSION) => {
            "its TLS certificate has X.509 version 1, which is not supported: issue it again with a \
             `subjectAltName` (`openssl x509 -req -extfile FILE`)".to_owned()
        }
        Some(InvalidCertificate(ExpiredContext { time, not_after })) => {
            let days = time.as_secs().saturating_sub(not_after.as_secs()) / 86_400;
            let since = match days {
                0 => "less than a day".to_owned(),
                1 => "a day".to_owned(),
                days => format!("{days} days"),
            };
            format!(
                "its TLS certificate expired {since} ago: it needs a new one, or the clock of this \
                     machine is wrong"
            )
        }
        Some(InvalidMessage(_)) => "this address does not use TLS: write http://".to_owned(),
        Some(_) | None if cut.contains(&kind) => {
            "the connection was closed during the TLS handshake: does this address use TLS?"
                .to_owned()
        }
        Some(_) | None => format!("TLS: {why}"),
    };
    io::Error::new(kind, text)
}

impl Connector for TlsConnector {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Stream>> {
        let (scheme, rest) = address.split_once("://").unwrap_or_default();
        let other_name = scheme.strip_prefix("h2s+").map(str::to_owned);
        let protocol = match scheme {
            "https" => Alpn::Http1,
            _ if scheme == "h2s" || other_name.is_some() => Alpn::Http2,
            _ => return self.inner.connect(address),
        };
        self.clone()
            .secured(rest.to_owned(), protocol, other_name)
            .boxed()
    }
}
