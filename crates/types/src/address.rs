//! Decides whether an IP address is on the public internet. A node connects to a name that a client
//! chose only if it is, because the client could otherwise reach internal services.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Returns false for private, local, multicast and reserved addresses. An IPv6 address that
/// contains an IPv4 address has the class of that address.
pub fn is_public(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => is_public_v4(address),
        IpAddr::V6(address) => is_public_v6(address),
    }
}

fn is_public_v4(address: Ipv4Addr) -> bool {
    match address.octets() {
        // These are "this network", loopback and link-local.
        [0 | 127, ..] | [169, 254, ..] => false,
        // These are private, or shared behind a carrier's NAT.
        [10, ..] | [172, 16..=31, ..] | [192, 168, ..] | [100, 64..=127, ..] => false,
        // These are for protocols, benchmarks and multicast, or reserved.
        [192, 0, 0, _] | [192, 88, 99, _] | [198, 18 | 19, ..] | [224..=255, ..] => false,
        _ => !address.is_documentation(),
    }
}

fn is_public_v6(address: Ipv6Addr) -> bool {
    match address.segments() {
        // These are IPv4-compatible, IPv4-mapped, NAT64 and 6to4.
        [0, 0, 0, 0, 0, 0 | 0xffff, high, low]
        | [0x64, 0xff9b, 0, 0, 0, 0, high, low]
        | [0x2002, high, low, ..] => is_public_v4((u32::from(high) << 16 | u32::from(low)).into()),
        // These are for protocols, including Teredo, and for documentation.
        [0x2001, 0..=0x1ff | 0xdb8, ..] | [0x3fff, 0..=0xfff, ..] => false,
        [first, ..] => (0x2000..0x4000).contains(&first),
    }
}

#[cfg(test)]
mod tests;
