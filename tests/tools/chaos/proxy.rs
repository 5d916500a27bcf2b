//! A proxy between two nodes that can delay traffic, half close connections, drop responses, or
//! drop the calls of a single Raft group. Kernel-level faults cannot do this.

mod bytes;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fanfare_workload::peer_calls::{self, Rule};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet};

/// The fault that a proxy injects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProxyFault {
    /// Delays every byte by `least` plus up to `jitter`, in both directions.
    Delay { least: Duration, jitter: Duration },
    /// Some time after a connection opens, one end sees the end of the stream and the other end
    /// notices nothing.
    HalfClose,
    /// Drops calls or their responses.
    Calls(Rule),
}

/// Forwards connections to another address until it is dropped.
#[derive(Debug)]
pub struct Proxy {
    address: SocketAddr,
    met: Arc<AtomicU64>,
    task: JoinHandle<()>,
}

impl Proxy {
    /// Listens on `at` and forwards each accepted connection to `to`.
    pub async fn open(at: SocketAddr, to: SocketAddr, manner: ProxyFault) -> io::Result<Self> {
        let listener = TcpListener::bind(at).await?;
        let (address, met) = (listener.local_addr()?, Arc::new(AtomicU64::new(0)));
        let task = tokio::spawn(accept(listener, to, manner, Arc::clone(&met)));
        Ok(Self { address, met, task })
    }

    /// Returns the listening address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns how often the fault was applied: delayed chunks, half-closed connections, and
    /// dropped responses and calls.
    pub fn met(&self) -> u64 {
        self.met.load(Ordering::Relaxed)
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        // Aborting the task also closes the connections.
        self.task.abort();
    }
}

async fn accept(listener: TcpListener, to: SocketAddr, manner: ProxyFault, met: Arc<AtomicU64>) {
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        let caller = match listener.accept().await {
            Ok((caller, _)) => caller,
            // The caller has already disconnected.
            Err(why) if why.kind() == io::ErrorKind::ConnectionAborted => continue,
            Err(_) => return,
        };
        let met = Arc::clone(&met);
        connections.spawn(async move {
            // An error ends the connection for both, as it would without a proxy.
            drop(carry(caller, to, manner, met).await);
        });
    }
}

async fn carry(
    caller: TcpStream,
    to: SocketAddr,
    manner: ProxyFault,
    met: Arc<AtomicU64>,
) -> anyhow::Result<()> {
    let callee = TcpStream::connect(to).await?;
    caller.set_nodelay(true)?;
    callee.set_nodelay(true)?;
    match manner {
        ProxyFault::Delay { least, jitter } => {
            bytes::late(caller, callee, least, jitter, &met).await?
        }
        ProxyFault::HalfClose => bytes::half_closed(caller, callee, &met).await?,
        ProxyFault::Calls(rule) => peer_calls::carry(caller, callee, rule, met).await?,
    }
    Ok(())
}

#[cfg(test)]
mod tests;
