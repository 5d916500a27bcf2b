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
