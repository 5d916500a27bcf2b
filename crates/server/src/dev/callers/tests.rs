use super::*;

fn allows(callers: &Callers, host: &str, origin: Option<&str>) -> bool {
    let mut headers = HeaderMap::new();
    headers.insert(header::HOST, host.parse().unwrap());
    headers.extend(origin.map(|origin| (header::ORIGIN, origin.parse().unwrap())));
    callers.allow(&Uri::from_static("/dev/cluster"), &headers)
}

#[test]
fn a_cluster_on_loopback_takes_only_local_callers() {
    let local = Callers::new(false, &[]);
    assert!(allows(&local, "localhost:8080", Some("http://[::1]:5173")));
    assert!(!allows(&local, "192.0.2.7:8080", None));
    assert!(!allows(&local, "localhost:8080", Some("null")));
}

#[test]
fn a_cluster_beyond_loopback_still_refuses_foreign_pages() {
    let remote = Callers::new(true, &["fanfare".to_owned()]);
    for (host, origin, allowed) in [
        ("192.0.2.7:8081", Some("http://192.0.2.7:8080"), true),
        ("fanfare:8081", Some("http://fanfare:8080"), true),
        ("fanfare:8080", None, true),
        ("192.0.2.7:8080", Some("http://192.0.2.8:8080"), false),
        ("localhost:8080", Some("https://other.example"), false),
        (
            "other.example:8080",
            Some("http://other.example:8080"),
            false,
        ),
    ] {
        assert_eq!(allows(&remote, host, origin), allowed, "{host} {origin:?}");
    }
}
