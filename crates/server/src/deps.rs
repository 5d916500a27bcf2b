//! The machine resources that a node uses, including its bound listeners.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use fanfare_core::view::Addresses;
use fanfare_host::{
    Clock, Connector, Disk, Listener, NodeClock, RealClock, RealDisk, Rng, Stream, SystemRng,
    TcpConnector, TcpListener,
};
use futures_util::future::BoxFuture;

use crate::config::{Config, Role};

/// The machine resources that a node uses. Tests and the simulation supply their own.
pub struct Deps {
    pub clock: Arc<dyn Clock>,
    pub rng: Arc<dyn Rng>,
    pub disk: Arc<dyn Disk>,
    pub connector: Arc<dyn Connector>,
    pub listeners: Listeners,
}

impl Deps {
    /// Returns the real clock, random number generator and disk, and binds TCP listeners.
    pub async fn real(config: &Config) -> Result<Self> {
        Ok(Self {
            clock: Arc::new(NodeClock::from(RealClock::new())),
            rng: Arc::new(SystemRng),
            disk: Arc::new(RealDisk),
            connector: Arc::new(TcpConnector),
            listeners: Listeners::bind(config).await?,
        })
    }
}

/// The bound listeners of a node.
pub struct Listeners {
    pub edge: Box<dyn Listener>,
    pub grpc: Box<dyn Listener>,
    pub peer: Box<dyn Listener>,
    pub ops: Box<dyn Listener>,
}

/// Stands in for the peer listener of an edge node, to which no node connects.
struct Unbound(SocketAddr);

impl Listener for Unbound {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Stream, SocketAddr)>> {
        Box::pin(std::future::pending())
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.0)
    }
}

/// Maximum number of unsent bytes that the kernel buffers for a client. A slow subscriber's backlog
/// should wait in the topic's tail, where the slow-subscriber rules apply.
const MAX_UNSENT_BYTES: u32 = 64 << 10;

impl Listeners {
    /// Returns the bound addresses, which may differ from the advertised ones.
    pub fn addresses(&self) -> Result<Addresses> {
        let of = |listener: &dyn Listener| listener.local_addr().map(|at| at.to_string());
        Ok(Addresses {
            peer: of(&*self.peer)?,
            edge: of(&*self.edge)?,
            grpc: of(&*self.grpc)?,
            ops: of(&*self.ops)?,
        })
    }

    /// Binds TCP listeners to the configured addresses.
    pub async fn bind(config: &Config) -> Result<Self> {
        let bind = async |what: &str, address: SocketAddr| {
            let listener = TcpListener::bind(&address.to_string()).await;
            let listener =
                listener.with_context(|| format!("cannot listen on {address} ({what}.listen)"))?;
            Ok::<TcpListener, anyhow::Error>(listener)
        };
        let public = |listener: TcpListener| -> Result<Box<dyn Listener>> {
            let listener = listener.unsent(MAX_UNSENT_BYTES);
            let listener = listener.and_then(|listener| {
                listener.with_user_timeout(config.edge.socket_write_timeout())
            });
            Ok(Box::new(listener.context("cannot set up a listener")?))
        };
        Ok(Self {
            edge: public(bind("edge", config.edge.listen).await?)?,
            grpc: public(bind("grpc", config.grpc.listen).await?)?,
            peer: match config.role {
                Role::Storage => Box::new(bind("peer", config.peer.listen).await?),
                Role::Edge => Box::new(Unbound(config.peer.listen)),
            },
            ops: Box::new(bind("ops", config.ops.listen).await?),
        })
    }
}
