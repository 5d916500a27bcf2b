//! A network between processes in which one node can be cut off from the others, in both directions, while its
//! clients still reach it. It finds the process behind a connection in `/proc`, so it works on Linux only.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::process::{Process, Processes};

/// The node that is cut off.
#[derive(Clone, Copy)]
struct Isolated {
    index: usize,
    pid: u32,
}

/// A proxy in front of the peer port of each node.
pub struct Network {
    isolated: watch::Sender<Option<Isolated>>,
    _proxies: JoinSet<()>,
}

impl Network {
    /// Starts a cluster whose nodes reach each other through the proxies.
    pub async fn start(nodes: usize, dir: &Path, shards: u32) -> Result<(Self, Processes)> {
        let mut cluster = Processes::laid_out(nodes, dir)?;
        let isolated = watch::Sender::new(None);
        let mut proxies = JoinSet::new();
        for (index, node) in cluster.nodes.iter_mut().enumerate() {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            let address = listener.local_addr()?.to_string();
            node.env("FANFARE_PEER__ADVERTISE", Path::new(&address));
            node.start()?;
            let peer = node.peer.as_str().into();
            proxies.spawn(accept(listener, index, peer, isolated.subscribe()));
        }
        let network = Self {
            isolated,
            _proxies: proxies,
        };
        Ok((network, cluster.initialized(shards).await?))
    }

    /// From now on no byte passes between this node and the others. Connections stay open, as on a real network.
    pub fn isolate(&self, index: usize, node: &Process) -> Result<()> {
        let pid = node.pid().context("the node does not run")?;
        self.isolated.send_replace(Some(Isolated { index, pid }));
        Ok(())
    }

    /// Ends the partition. The bytes that were held back are delivered first.
    pub fn heal(&self) {
        self.isolated.send_replace(None);
    }
}

async fn accept(
    listener: TcpListener,
    index: usize,
    peer: Arc<str>,
    isolated: watch::Receiver<Option<Isolated>>,
) {
    let mut connections = JoinSet::new();
    while let Ok((caller, _)) = listener.accept().await {
        while connections.try_join_next().is_some() {}
        // An error closes the connection, and the caller opens another one.
        connections.spawn(forward(caller, index, Arc::clone(&peer), isolated.clone()));
    }
}

async fn forward(
    mut caller: TcpStream,
    index: usize,
    peer: Arc<str>,
    mut isolated: watch::Receiver<Option<Isolated>>,
) -> Result<()> {
    let socket = other_end(&caller).await?;
    let mut callee = TcpStream::connect(&*peer).await?;
    caller.set_nodelay(true)?;
    callee.set_nodelay(true)?;
    let mut copy = std::pin::pin!(tokio::io::copy_bidirectional(&mut caller, &mut callee));
    loop {
        let now = *isolated.borrow_and_update();
        let cut = now.is_some_and(|node| node.index == index || owns(node.pid, &socket));
        tokio::select! { biased;
            changed = isolated.changed() => changed?,
            ended = &mut copy, if !cut => return Ok(ended.map(drop)?),
        }
    }
}

/// The name that the caller's socket has among the descriptors of its process.
async fn other_end(stream: &TcpStream) -> Result<String> {
    let local = format!(":{:04X}", stream.peer_addr()?.port());
    let remote = format!(":{:04X}", stream.local_addr()?.port());
    // The read is slow on a busy machine, and must not stall the links between the other nodes.
    let table = tokio::task::spawn_blocking(|| fs::read_to_string("/proc/net/tcp")).await??;
    let mut rows = table
        .lines()
        .map(|line| line.split_whitespace().collect::<Vec<_>>());
    let row = rows.find(|row| row[1].ends_with(&local) && row[2].ends_with(&remote));
    Ok(format!("socket:[{}]", row.context("no such socket")?[9]))
}

fn owns(pid: u32, socket: &str) -> bool {
    let descriptors = fs::read_dir(format!("/proc/{pid}/fd"))
        .into_iter()
        .flatten();
    descriptors
        .flatten()
        .any(|entry| fs::read_link(entry.path()).is_ok_and(|target| target == Path::new(socket)))
}
