use super::*;

#[test]
fn a_target_has_a_host_a_port_and_a_base_path() {
    for (url, expected) in [
        ("http://n1:8080", ["n1:8080", "n1:8080", ""]),
        (
            "http://push.example/",
            ["push.example:80", "push.example", ""],
        ),
        ("http://n1/a/push/", ["n1:80", "n1", "/a/push"]),
        ("http://[::1]", ["[::1]:80", "[::1]", ""]),
        ("http://[::1]:81", ["[::1]:81", "[::1]:81", ""]),
        ("https://n1/", ["https://n1:443", "n1", ""]),
        ("https://n1:8443", ["https://n1:8443", "n1:8443", ""]),
    ] {
        let target = Target::read(url).unwrap();
        assert_eq!([target.address, target.host, target.base], expected);
    }
    for url in [
        "n1:80",
        "ftp://n1",
        "wss://n1",
        "http://",
        "http://me@n1",
        "http://n1/?a",
    ] {
        let error = Target::read(url).unwrap_err().to_string();
        assert!(error.contains(url), "{error}");
    }
}
