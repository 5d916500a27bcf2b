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
mod tests {
    use super::*;

    const SPECIAL: &str = "0.0.0.0 0.1.2.3 10.0.0.1 100.64.0.0 100.127.255.255 127.0.0.1 \
        169.254.1.1 172.16.0.0 172.31.255.255 192.0.0.8 192.0.2.1 192.88.99.1 192.168.1.1 \
        198.18.0.0 198.19.255.255 198.51.100.1 203.0.113.1 224.0.0.1 240.0.0.1 255.255.255.255";
    const PUBLIC: &str = "1.0.0.0 11.0.0.0 100.63.255.255 100.128.0.0 169.253.0.1 172.15.255.255 \
        172.32.0.0 192.0.1.1 198.20.0.0 223.255.255.255";

    fn assert_all(addresses: &str, expected: bool) {
        for text in addresses.split(' ') {
            assert_eq!(is_public(text.parse().unwrap()), expected, "{text}");
        }
    }

    #[test]
    fn an_ipv4_address_has_the_same_class_inside_ipv6() {
        for (addresses, expected) in [(SPECIAL, false), (PUBLIC, true)] {
            for v4 in addresses.split(' ') {
                let bits = v4.parse::<Ipv4Addr>().unwrap().to_bits();
                let tunnel = format!("2002:{:x}:{:x}::1", bits >> 16, bits & 0xffff);
                assert_all(
                    &format!("{v4} ::{v4} ::ffff:{v4} 64:ff9b::{v4} {tunnel}"),
                    expected,
                );
            }
        }
    }

    #[test]
    fn only_global_unicast_ipv6_is_public() {
        assert_all("2001:200::1 2600::1 2a00::1", true);
        assert_all(
            ":: ::1 64:ff9b:1::1 100::1 2001::1 2001:db8::1 3fff::1",
            false,
        );
        assert_all("5f00::1 fc00::1 fd00::1 fe80::1 fec0::1 ff02::1", false);
    }
}
