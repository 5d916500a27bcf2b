use super::*;

fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

#[test]
fn networks_contain_their_addresses() {
    let holds =
        |network: &str, address: &str| network.parse::<Network>().unwrap().holds(ip(address));
    assert!(holds("10.0.0.0/8", "10.255.0.1"));
    assert!(holds("10.0.0.0/8", "::ffff:10.1.1.1"));
    assert!(!holds("10.0.0.0/8", "11.0.0.1"));
    assert!(holds("192.0.2.7", "192.0.2.7") && !holds("192.0.2.7", "192.0.2.8"));
    assert!(holds("2001:db8::/32", "2001:db8:5::1") && holds("::/0", "192.0.2.1"));
    for bad in [
        "10.0.0.0/33",
        "10.0.0.0/200",
        "10.0.0",
        "10.0.0.0/",
        "2001:db8::/129",
        "",
    ] {
        assert_eq!(bad.parse::<Network>(), Err(BadNetwork), "{bad}");
    }
}

#[test]
fn a_network_round_trips_through_text() {
    let all = [
        "10.0.0.0/8",
        "10.1.2.3/8",
        "::ffff:10.0.0.0/64",
        "0.0.0.0/0",
        "192.0.2.7",
        "2001:db8::/32",
        "2001:db8::1",
        "::/0",
    ];
    for text in all {
        assert_eq!(text.parse::<Network>().unwrap().to_string(), text);
    }
}

#[test]
fn an_ipv6_host_is_its_64_bit_prefix() {
    assert_eq!(host(ip("::ffff:192.0.2.1")), host(ip("192.0.2.1")));
    assert_eq!(host(ip("2001:db8::1")), host(ip("2001:db8::2")));
    assert_ne!(host(ip("2001:db8::1")), host(ip("2001:db8:0:1::1")));
}
