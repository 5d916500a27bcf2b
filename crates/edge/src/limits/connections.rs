//! Limits the connections of each address.
//!
//! Proxies are exempt, because their clients are not known when a connection is accepted.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use fanfare_core::network::{Network, host};

use super::{Full, Slot, Slots, is_private};

/// Counts the connections of a listener by address.
#[derive(Debug)]
pub struct Connections {
    slots: Arc<Slots<u128>>,
    proxies: Vec<Network>,
    /// The limit is logged once, because the operator may not know that an address is shared.
    warned: AtomicBool,
}

/// Counts as one connection until it is dropped.
#[derive(Debug)]
pub struct ConnectionPermit {
    _slot: Option<Slot<u128>>,
}

impl Connections {
    /// Creates a counter that allows `max` connections per address. 0 means no limit.
    pub fn new(max: u32, proxies: Vec<Network>) -> Self {
        Self {
            slots: Slots::new(max),
            proxies,
            warned: AtomicBool::new(false),
        }
    }

    /// Admits a connection, or returns `None` if the address has reached its limit.
    pub fn admit(&self, peer: IpAddr) -> Option<ConnectionPermit> {
        let peer = peer.to_canonical();
        let named = self.proxies.iter().any(|network| network.holds(peer));
        // If no proxy is configured, any private peer may be one.
        let maybe = self.proxies.is_empty() && is_private(peer);
        if named || maybe {
            return Some(ConnectionPermit { _slot: None });
        }
        match self.slots.take(&host(peer)) {
            Ok(place) => Some(ConnectionPermit { _slot: place }),
            Err(Full(count)) => {
                if !self.warned.swap(true, Ordering::Relaxed) {
                    tracing::warn!(
                        address = %peer,
                        count,
                        "an address has reached its connection limit, and new ones are closed: if \
                         it is a proxy, add it to `edge.trusted_proxies`, otherwise see \
                         `edge.per_ip.connections`"
                    );
                }
                None
            }
        }
    }
}

#[cfg(test)]
mod tests;
