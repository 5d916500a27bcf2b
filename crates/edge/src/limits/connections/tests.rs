use super::*;

#[test]
fn clients_are_counted_and_proxies_are_not() {
    let counted = |proxies: &[&str], peer: &str| {
        let proxies = proxies.iter().map(|text| text.parse().unwrap()).collect();
        let connections = Connections::new(1, proxies);
        let peer = peer.parse().unwrap();
        let _first = connections.admit(peer).unwrap();
        connections.admit(peer).is_none()
    };
    assert!(counted(&[], "192.0.2.1"));
    assert!(
        !counted(&[], "127.0.0.1"),
        "maybe a proxy that nobody named"
    );
    assert!(!counted(&["10.0.0.0/8"], "10.0.0.1"));
    assert!(counted(&["10.0.0.0/8"], "127.0.0.1"));
}

#[test]
fn a_closed_connection_frees_its_slot() {
    let connections = Connections::new(1, Vec::new());
    let [one, other] = ["2001:db8::1", "2001:db8::2"].map(|text| text.parse().unwrap());
    let first = connections.admit(one).unwrap();
    assert!(connections.admit(other).is_none(), "the same network");
    drop(first);
    assert!(connections.admit(other).is_some());
}
