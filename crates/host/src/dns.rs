//! Resolves host names on threads of their own.
//!
//! A node has few threads for blocking work. If lookups shared them, a name server that does not
//! respond would stop disk reads, and a stalled disk would stop new connections.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::LazyLock;

use tokio::runtime::{Builder, Runtime};

/// Only the blocking pool of this runtime is used. It has no threads while it is idle.
static LOOKUPS: LazyLock<io::Result<Runtime>> =
    LazyLock::new(|| Builder::new_current_thread().thread_name("dns").build());

/// Returns the addresses of `HOST:PORT`.
pub(crate) async fn resolve(address: String) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = address.parse() {
        return Ok(vec![address]);
    }
    let lookups = LOOKUPS.as_ref().map_err(io::Error::other)?;
    let found = lookups.spawn_blocking(move || address.to_socket_addrs());
    Ok(found.await??.collect())
}

#[cfg(test)]
mod tests;
