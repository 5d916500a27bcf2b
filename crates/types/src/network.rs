//! IP networks in CIDR notation.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};
use std::str::FromStr;

use ipnet::Ipv6Net;

/// An IP network, written `ADDRESS/BITS`. An address without `/BITS` matches only itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Network(Ipv6Net);

impl Network {
    /// Returns true if the network contains the address. IPv4 addresses equal their IPv6-mapped
    /// form.
    pub fn holds(&self, address: IpAddr) -> bool {
        self.0.contains(&mapped(address))
    }
}

impl FromStr for Network {
    type Err = BadNetwork;

    fn from_str(text: &str) -> Result<Self, BadNetwork> {
        let (address, bits) = match text.split_once('/') {
            Some((address, bits)) => (address, Some(bits)),
            None => (text, None),
        };
        let address: IpAddr = address.parse().map_err(|_| BadNetwork)?;
        // A mapped IPv4 address begins after a fixed prefix of 96 bits.
        let fixed = if address.is_ipv4() { 96 } else { 0 };
        let bits = match bits {
            Some(bits) => bits.parse::<u8>().map_err(|_| BadNetwork)?,
            None => 128 - fixed,
        };
        let network = Ipv6Net::new(mapped(address), bits.saturating_add(fixed));
        network.map(Self).map_err(|_| BadNetwork)
    }
}

/// Formats the network as it is parsed. A single address has no `/BITS`.
impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let address = self.0.addr().to_canonical();
        match (address, self.0.prefix_len()) {
            (_, 128) => write!(f, "{address}"),
            (IpAddr::V4(_), bits @ 96..) => write!(f, "{address}/{}", bits - 96),
            _ => write!(f, "{}", self.0),
        }
    }
}

/// An error from parsing a [`Network`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a network must be ADDRESS/BITS, such as 10.0.0.0/8")]
pub struct BadNetwork;

/// Returns an address as IPv6, with IPv4 in its mapped form.
fn mapped(address: IpAddr) -> Ipv6Addr {
    match address {
        IpAddr::V4(v4) => v4.to_ipv6_mapped(),
        IpAddr::V6(v6) => v6,
    }
}

/// Returns a number that identifies the host behind an address. An IPv6 host is a whole /64.
pub fn host(address: IpAddr) -> u128 {
    match address.to_canonical() {
        IpAddr::V4(v4) => v4.to_ipv6_mapped().to_bits(),
        IpAddr::V6(v6) => v6.to_bits() >> 64 << 64,
    }
}

#[cfg(test)]
mod tests;
