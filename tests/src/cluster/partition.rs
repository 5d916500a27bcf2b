//! Cuts one node off from the others, in both directions, while its clients still reach it.

use std::io;

use anyhow::Result;
use fanfare_host::simulated::{Machine, pipe};
use fanfare_host::{Connector, Stream};
use futures_util::future::BoxFuture;
use tokio::sync::watch;

const RELAY_BUFFER: usize = 64 << 10;

/// Controls which node is cut off. Clones control the same network.
#[derive(Clone, Debug, Default)]
pub struct Partition(watch::Sender<Option<usize>>);

impl Partition {
    /// From now on no byte passes between this node and the others. Connections stay open, as on a
    /// real network.
    pub fn isolate(&self, at: usize) {
        self.0.send_replace(Some(at));
    }

    /// Ends the partition. The bytes that were held back are delivered first.
    pub fn heal(&self) {
        self.0.send_replace(None);
    }
}

/// Puts a relay into each connection that one node opens.
pub(super) struct RelayConnector {
    pub(super) partition: Partition,
    pub(super) machine: Machine,
    pub(super) own: usize,
    /// The peer address of each node.
    pub(super) peers: Vec<String>,
}

impl Connector for RelayConnector {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Stream>> {
        let callee = self.peers.iter().position(|peer| peer == address);
        let (ends, isolated) = ([Some(self.own), callee], self.partition.0.subscribe());
        let connecting = self.machine.connect(address);
        Box::pin(async move {
            let far = connecting.await?;
            let (stream, near) = pipe(RELAY_BUFFER);
            drop(tokio::spawn(relay(near, far, ends, isolated)));
            Ok(stream)
        })
    }
}

async fn relay(
    mut near: Stream,
    mut far: Stream,
    ends: [Option<usize>; 2],
    mut isolated: watch::Receiver<Option<usize>>,
) -> Result<()> {
    let mut copy = std::pin::pin!(tokio::io::copy_bidirectional(&mut near, &mut far));
    loop {
        let now = *isolated.borrow_and_update();
        let is_cut = now.is_some() && ends.contains(&now);
        tokio::select! { biased;
            changed = isolated.changed() => changed?,
            ended = &mut copy, if !is_cut => return Ok(ended.map(drop)?),
        }
    }
}
