//! A way from one node to another that leads through this process: what they say to each other can be
//! late, half closed, left without an answer, or lost for one raft group alone. No fault of the kernel does
//! that.

mod bytes;
pub mod calls;
pub mod partition;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet};

/// What nodes say to each other in calls between replicas.
pub mod pb {
    tonic::include_proto!("fanfare.peer.v1");
}

/// What a proxy does to what passes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Manner {
    /// Every byte arrives so much later, and up to `jitter` more, both ways.
    Delay { least: Duration, jitter: Duration },
    /// Some time after a connection was made, one of its ends hears that the other has closed its half,
    /// and the other hears nothing of it.
    HalfClose,
    /// See [`calls::Rule`].
    Calls(calls::Rule),
}

/// Carries connections from its address to another for as long as it is held.
#[derive(Debug)]
pub struct Proxy {
    address: SocketAddr,
    met: Arc<AtomicU64>,
    task: JoinHandle<()>,
}

impl Proxy {
    /// Listens at `at`, and connects to `to` for everyone who comes.
    pub async fn open(at: SocketAddr, to: SocketAddr, manner: Manner) -> io::Result<Self> {
        let listener = TcpListener::bind(at).await?;
        let (address, met) = (listener.local_addr()?, Arc::new(AtomicU64::new(0)));
        let task = tokio::spawn(accept(listener, to, manner, Arc::clone(&met)));
        Ok(Self { address, met, task })
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// How often its manner showed: pieces that came late, connections half closed, answers and calls
    /// that were lost.
    pub fn met(&self) -> u64 {
        self.met.load(Ordering::Relaxed)
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        // The connections end with it.
        self.task.abort();
    }
}

async fn accept(listener: TcpListener, to: SocketAddr, manner: Manner, met: Arc<AtomicU64>) {
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        let caller = match listener.accept().await {
            Ok((caller, _)) => caller,
            // It has left already.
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
    manner: Manner,
    met: Arc<AtomicU64>,
) -> anyhow::Result<()> {
    let callee = TcpStream::connect(to).await?;
    caller.set_nodelay(true)?;
    callee.set_nodelay(true)?;
    match manner {
        Manner::Delay { least, jitter } => bytes::late(caller, callee, least, jitter, &met).await?,
        Manner::HalfClose => bytes::half_closed(caller, callee, &met).await?,
        Manner::Calls(rule) => calls::carry(caller, callee, rule, met).await?,
    }
    Ok(())
}

#[cfg(test)]
mod tests;
