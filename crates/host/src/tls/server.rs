//! The server side of TLS. A connection that starts with a handshake uses TLS. Any other is
//! accepted as cleartext or rejected, depending on the configuration.

use std::fmt;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use parking_lot::{Mutex, RwLock};
use rustls::ServerConnection;
use rustls::crypto::aws_lc_rs::Ticketer;
use rustls::server::ServerConfig;
use rustls::sign::SingleCertAndKey;

use super::TlsSocket;
use super::certificate::{BadCertificate, Certificate, bad, provider};
use crate::count::Gauge;
use crate::net::{Socket, Stream};
use crate::peer_certificate::PeerCertificate;

/// The first byte of a handshake (RFC 8446, 5.1).
const HANDSHAKE: u8 = 0x16;
/// The response to an HTTP/1 client that does not use TLS.
const TLS_REQUIRED_HTTP1: &[u8] =
    b"HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nContent-Length: 38\r\n\
Connection: close\r\n\r\nthis port speaks TLS: write https://\r\n";
/// The start of the HTTP/2 preface (RFC 9113, 3.4). A client that sends it without TLS receives
/// SETTINGS, then GOAWAY with INADEQUATE_SECURITY.
const HTTP2_PREFACE: &[u8] = b"PRI";
const TLS_REQUIRED_HTTP2: &[u8] = b"\0\0\0\x04\0\0\0\0\0\0\0\x2c\x07\0\0\0\0\0\0\0\0\0\0\0\0\x0c\
this port speaks TLS: write https://";

/// The TLS configuration of a listener. Its certificate can be replaced while the listener runs.
pub struct TlsAcceptor {
    config: RwLock<Arc<ServerConfig>>,
    /// Tracks cleartext connections. If this is `None`, they are rejected.
    cleartext: Option<Arc<Cleartext>>,
}

/// Statistics about connections that were accepted without TLS.
#[derive(Debug, Default)]
pub struct Cleartext {
    /// The number of open cleartext connections.
    pub open: Gauge,
    latest: Mutex<Option<SocketAddr>>,
}

impl Cleartext {
    /// Takes the address of the latest cleartext client. Returns `None` if there was none since the
    /// last call.
    pub fn latest(&self) -> Option<SocketAddr> {
        self.latest.lock().take()
    }
}

impl fmt::Debug for TlsAcceptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secured(…)")
    }
}

impl TlsAcceptor {
    /// Creates an acceptor for TLS 1.2 and 1.3 that offers HTTP/2 and HTTP/1.1.
    pub fn new(
        certificate: &Certificate,
        cleartext: Option<Arc<Cleartext>>,
    ) -> Result<Self, BadCertificate> {
        let shown = SingleCertAndKey::from(Arc::clone(&certificate.0));
        let builder = ServerConfig::builder_with_provider(provider());
        let builder = builder.with_safe_default_protocol_versions();
        let mut config = builder
            .map_err(|why| bad(why.to_string()))?
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(shown));
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        // Session tickets save the signatures on a reconnect, which matters when all clients
        // reconnect at once.
        config.ticketer = Ticketer::new().map_err(|why| bad(why.to_string()))?;
        Ok(Self::by(config, cleartext))
    }

    pub(super) fn by(config: ServerConfig, cleartext: Option<Arc<Cleartext>>) -> Self {
        let config = RwLock::new(Arc::new(config));
        Self { config, cleartext }
    }

    /// Uses this certificate for new connections.
    pub fn replace(&self, certificate: &Certificate) {
        let mut config = ServerConfig::clone(&self.config());
        config.cert_resolver = Arc::new(SingleCertAndKey::from(Arc::clone(&certificate.0)));
        self.put(config);
    }

    pub(super) fn put(&self, config: ServerConfig) {
        let mut current = self.config.write();
        *current = Arc::new(config);
    }

    fn config(&self) -> Arc<ServerConfig> {
        let current = self.config.read();
        Arc::clone(&current)
    }

    /// Wraps a stream that was accepted from `from`. The handshake happens during the first reads.
    pub fn over(&self, stream: &Stream, from: SocketAddr) -> Stream {
        Stream::new(Arc::new(Accepted {
            inner: Arc::clone(stream.socket()),
            from,
            config: self.config(),
            cleartext: self.cleartext.clone(),
            detected: OnceLock::new(),
            first: Mutex::new(None),
        }))
    }
}

/// An accepted connection whose first byte decides between TLS and cleartext.
struct Accepted {
    inner: Arc<dyn Socket>,
    from: SocketAddr,
    config: Arc<ServerConfig>,
    cleartext: Option<Arc<Cleartext>>,
    detected: OnceLock<Detected>,
    /// The first byte of a cleartext connection, held until the caller reads it.
    first: Mutex<Option<u8>>,
}

enum Detected {
    Tls(Box<TlsSocket>),
    Cleartext {
        _open: CleartextGuard,
    },
    /// The client was sent an error for not using TLS. Its remaining bytes are still read, so that
    /// a reset does not discard that error.
    Rejected,
}

struct CleartextGuard(Arc<Cleartext>);

impl Drop for CleartextGuard {
    fn drop(&mut self) {
        self.0.open.dec();
    }
}

impl Accepted {
    /// Detects the protocol from the first byte. Fails with `WouldBlock` until that byte arrives.
    fn detected(&self) -> io::Result<&Detected> {
        if let Some(detected) = self.detected.get() {
            return Ok(detected);
        }
        let mut first = [0];
        if self.inner.try_read(&mut first)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let detected = match (first[0], &self.cleartext) {
            (HANDSHAKE, _) => {
                let tls = ServerConnection::new(Arc::clone(&self.config));
                let mut tls = tls.map_err(io::Error::other)?;
                tls.read_tls(&mut &first[..])?;
                let socket = TlsSocket::new(Arc::clone(&self.inner), tls.into());
                Detected::Tls(Box::new(socket))
            }
            (byte, Some(count)) => {
                *self.first.lock() = Some(byte);
                *count.latest.lock() = Some(self.from);
                count.open.inc();
                Detected::Cleartext {
                    _open: CleartextGuard(Arc::clone(count)),
                }
            }
            (byte, None) => {
                let mut begun = [byte, 0, 0];
                self.inner.try_read(&mut begun[1..]).ok();
                let response = if begun == HTTP2_PREFACE {
                    TLS_REQUIRED_HTTP2
                } else {
                    TLS_REQUIRED_HTTP1
                };
                // This is the first write on the socket, so it fits in the send buffer.
                self.inner.try_write(response).ok();
                self.detected.set(Detected::Rejected).ok();
                let why = "the client does not use TLS";
                return Err(io::Error::new(io::ErrorKind::InvalidData, why));
            }
        };
        Ok(self.detected.get_or_init(|| detected))
    }

    /// Returns the socket to use. Callers never write before their first read, so the protocol is
    /// known by then.
    fn active_socket(&self) -> &dyn Socket {
        match self.detected.get() {
            Some(Detected::Tls(tls)) => &**tls,
            Some(Detected::Cleartext { .. } | Detected::Rejected) | None => &*self.inner,
        }
    }
}

impl Socket for Accepted {
    fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.first.lock().is_some() {
            return Poll::Ready(Ok(()));
        }
        self.active_socket().poll_read_ready(cx)
    }

    fn try_read(&self, buf: &mut [u8]) -> io::Result<usize> {
        if buf.is_empty() {
            return Ok(0);
        }
        match self.detected() {
            Ok(Detected::Tls(tls)) => tls.try_read(buf),
            Ok(Detected::Cleartext { .. }) => match self.first.lock().take() {
                Some(first) => {
                    buf[0] = first;
                    // Read the following bytes too, because a caller that sees only one byte treats
                    // the request as incomplete. An error or EOF shows up again on the next read.
                    Ok(1 + self.inner.try_read(&mut buf[1..]).unwrap_or(0))
                }
                None => self.inner.try_read(buf),
            },
            Ok(Detected::Rejected) => self.inner.try_read(buf),
            // The client closed the connection without sending anything.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(0),
            Err(error) => Err(error),
        }
    }

    fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.active_socket().poll_write_ready(cx)
    }

    fn try_write(&self, buf: &[u8]) -> io::Result<usize> {
        self.active_socket().try_write(buf)
    }

    fn try_write_vectored(&self, bufs: &[IoSlice<'_>]) -> io::Result<usize> {
        self.active_socket().try_write_vectored(bufs)
    }

    fn shutdown_write(&self) -> io::Result<()> {
        self.active_socket().shutdown_write()
    }

    fn local_addr(&self) -> Option<SocketAddr> {
        self.inner.local_addr()
    }

    fn peer_certificate(&self) -> Option<PeerCertificate> {
        self.active_socket().peer_certificate()
    }
}
