//! A local port that forwards to a node in cleartext or over TLS, to simulate clients that migrate
//! to TLS.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::Result;
use fanfare_host::{Connector, TcpConnector, TlsConnector};
use tokio::io::copy_bidirectional;
use tokio::net::TcpListener;
use tokio_util::task::AbortOnDropHandle;

use crate::wire::session::Node;

/// The protocol inside the tunnel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum InnerProtocol {
    Http1,
    Http2,
}

/// A tunnel to one port of a node. New connections use the mode that was set last.
pub struct Tunnel {
    address: SocketAddr,
    secure: Arc<AtomicBool>,
    _accepting: AbortOnDropHandle<()>,
}

impl Tunnel {
    /// Opens tunnels to a node's edge and gRPC ports, and returns their addresses too. Over TLS they
    /// trust the CA certificate `ca` (PEM).
    pub async fn to_node(node: &Node, ca: &str) -> Result<(Node, [Self; 2])> {
        let edge = Self::open(&node.edge, InnerProtocol::Http1, ca).await?;
        let grpc = Self::open(&node.grpc, InnerProtocol::Http2, ca).await?;
        let addresses = Node {
            edge: edge.address(),
            grpc: grpc.address(),
        };
        Ok((addresses, [edge, grpc]))
    }

    async fn open(to: &str, inside: InnerProtocol, ca: &str) -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let connector = Arc::new(TlsConnector::trusting(Arc::new(TcpConnector), ca)?);
        let secure = Arc::new(AtomicBool::new(false));
        let (to, is_secure) = (to.to_owned(), Arc::clone(&secure));
        let accepting = tokio::spawn(async move {
            while let Ok((mut near, _)) = listener.accept().await {
                let scheme = match (is_secure.load(Ordering::Relaxed), inside) {
                    (false, _) => "",
                    (true, InnerProtocol::Http1) => "https://",
                    (true, InnerProtocol::Http2) => "h2s://",
                };
                let connecting = connector.connect(&format!("{scheme}{to}"));
                tokio::spawn(async move {
                    // Any error closes both sides, so clients see the same as without the tunnel.
                    if let Ok(mut far) = connecting.await {
                        drop(copy_bidirectional(&mut near, &mut far).await);
                    }
                });
            }
        });
        Ok(Self {
            address,
            secure,
            _accepting: AbortOnDropHandle::new(accepting),
        })
    }

    /// `HOST:PORT`, for clients.
    pub fn address(&self) -> String {
        self.address.to_string()
    }

    /// Sets whether new connections use TLS.
    pub fn speak_tls(&self, tls: bool) {
        self.secure.store(tls, Ordering::Relaxed);
    }
}
