//! Allocates ports for test nodes that are unique across all concurrent test processes.

use std::net::{SocketAddr, TcpListener};

use anyhow::{Context as _, Result};
use parking_lot::Mutex;
use tokio::net::TcpSocket;

/// The range lies below the ephemeral ports, so that no outgoing connection takes one, and above
/// 10080, which browsers and Node's `fetch` refuse to connect to. The blocks must coincide with
/// those of the JavaScript and Python tests, also in the release whose first port is 10,000.
const FIRST: u16 = 10_128;
const BLOCK: u16 = 64;
const BLOCKS: u16 = 340;

/// A block of ports, which this process owns while it listens on the first of them.
struct Block {
    _claim: TcpListener,
    first: u16,
    given: u16,
}

fn claim() -> Result<Block> {
    let begin = u16::try_from(std::process::id() % u32::from(BLOCKS))?;
    let mut blocks = (0..BLOCKS).map(|step| FIRST + (begin + step) % BLOCKS * BLOCK);
    let free = blocks.find_map(|first| {
        Some(Block {
            _claim: TcpListener::bind(("127.0.0.1", first)).ok()?,
            first,
            given: 0,
        })
    });
    free.context("no block of free ports")
}

/// Fails if a node could not listen on this address. The probe does not listen, because a process
/// that another thread is spawning holds a copy of it until `exec`, and would keep the port in use.
pub(crate) fn ensure_free(address: SocketAddr) -> Result<()> {
    let probe = TcpSocket::new_v4()?;
    probe.set_reuseaddr(true)?;
    Ok(probe.bind(address)?)
}

/// Returns a free port that no other call in any running test process returns.
pub fn free_port() -> Result<u16> {
    static BLOCKS: Mutex<Vec<Block>> = Mutex::new(Vec::new());
    let mut blocks = BLOCKS.lock();
    loop {
        if let Some(block) = blocks.last_mut() {
            while block.given < BLOCK - 1 {
                block.given += 1;
                let port = block.first + block.given;
                if ensure_free(SocketAddr::from(([127, 0, 0, 1], port))).is_ok() {
                    return Ok(port);
                }
            }
        }
        blocks.push(claim()?);
    }
}

/// Returns `127.0.0.1:PORT` with a port from [`free_port`].
pub fn free_address() -> Result<String> {
    Ok(format!("127.0.0.1:{}", free_port()?))
}
