use super::*;

#[test]
fn origins_are_written_as_browsers_send_them() {
    for (entry, sent) in [
        (" *", "*"),
        ("capacitor://localhost", "capacitor://localhost"),
        ("chrome-extension://abcdef/", "chrome-extension://abcdef"),
        ("moz-extension://*", "moz-extension://*"),
        (" HTTPS://App.example:443", "https://app.example"),
        ("http://app.example:443/shop?a=b", "http://app.example:443"),
        ("http://[::1]:80", "http://[::1]"),
        ("https://*.app.example", "https://*.app.example"),
    ] {
        assert_eq!(origin(entry).as_deref(), Ok(sent));
    }
    for entry in [
        "Push.example:8443",
        "https://push.example/v1",
        "push.example.",
    ] {
        assert_eq!(host(entry).as_deref(), Ok("push.example"));
    }
}

#[test]
fn an_entry_that_never_matches_is_reported_and_only_refused_if_it_is_no_web_origin() {
    for entry in ["*.example", "null", "app.example", "file://"] {
        assert!(refused(entry).is_some(), "{entry}");
    }
    for (entry, warning) in [
        ("https://bücher.example", "Punycode"),
        ("https://*", "subdomains"),
        ("https://*.com", "top-level domain"),
        ("https://pr-*.app.example", "subdomains"),
        ("http://localhost:*", "port"),
        (
            "https://app.example/shop",
            "all pages of https://app.example,",
        ),
    ] {
        let edge = Edge {
            allowed_origins: vec![entry.to_owned()],
            ..Edge::default()
        };
        assert_eq!(refused(entry), None);
        assert!(edge.origin_warnings()[0].contains(warning), "{entry}");
    }
}

#[test]
fn all_pages_are_a_reason_to_warn_only_on_an_open_node() {
    let mut config = Config::default();
    config.edge.allowed_origins = vec!["*".to_owned()];
    assert!(config.edge.origin_warnings().is_empty());
    assert_eq!(config.open_origin_warning(), None);
    config.insecure_open = true;
    assert!(config.open_origin_warning().is_some());
}
