use super::*;

#[test]
fn addresses_are_hosts_with_ports() {
    for (url, address) in [
        ("http://127.0.0.1:8080", "127.0.0.1:8080"),
        ("http://n1:9090/", "n1:9090"),
        (" http://[::1]:80 ", "[::1]:80"),
        ("https://n1:8443/", "n1:8443"),
        ("https://push.example", "push.example:443"),
        ("http://[::1]/a/push/", "[::1]:80"),
    ] {
        let read = Address::read(url).unwrap();
        assert_eq!(read.as_str(), address);
        assert_eq!(read.url(), url.trim().trim_end_matches('/'));
    }
}

#[test]
fn an_invalid_address_gets_a_hint() {
    for (url, hint) in [
        ("n1:8080", "write `http://HOST:PORT`"),
        ("ftp://n1:8080", "only `http://`"),
        ("http://n1:0", "port"),
        ("http://n1:x", "port"),
        ("http://:80", "host"),
        ("http://::1:80", "host"),
    ] {
        let text = Address::read(url).unwrap_err().to_string();
        assert!(text.contains(hint) && text.contains(url), "{text}");
    }
    assert!(Endpoints::read(&["http://n1:1"], &["n2"]).is_err());
    assert!(Endpoints::read(&[], &["http://n2/push"]).is_err());
}

#[test]
fn a_credential_in_an_address_is_not_repeated() {
    for url in ["http://me:s3cret@n1:80", "http://n1/?token=s3cret"] {
        let error = Address::read(url).unwrap_err();
        let text = format!("{error} {error:?}");
        assert!(text.contains("n1") && !text.contains("s3cret"), "{text}");
    }
}
