use super::*;
use crate::config::Hidden;

#[test]
fn only_names_of_this_machine_are_local() {
    for local in [
        "localhost",
        "localhost:9100",
        "127.0.0.1:9100",
        "127.8.8.8",
        "[::1]:9100",
    ] {
        assert!(is_local(local), "{local}");
    }
    for foreign in [
        "evil.example",
        "localhost.evil.example:80",
        "10.0.0.1",
        "[2001::1]:80",
        "",
    ] {
        assert!(!is_local(foreign), "{foreign}");
    }
}

fn headers(name: header::HeaderName, value: &str) -> HeaderMap {
    [(name, value.parse().unwrap())].into_iter().collect()
}

#[test]
fn off_loopback_the_host_may_be_an_address_or_the_advertised_name() {
    let gate = Gate::new(&Ops {
        listen: ([0, 0, 0, 0], 9100).into(),
        advertise: "N1.example:9100".to_owned(),
        ..Ops::default()
    });
    let known = |host| gate.is_known(&headers(header::HOST, host));
    assert!(
        ["10.0.0.7:9100", "[2001:db8::1]:9100", "n1.example:9100"]
            .into_iter()
            .all(known)
    );
    assert!(["localhost", "127.0.0.1:9100"].into_iter().all(known));
    assert!(!known("evil.example") && !known("n1.example.evil.example:9100"));
}

#[test]
fn the_token_must_match_exactly() {
    let gate = Gate::new(&Ops {
        token: Hidden("0123456789abcdef".to_owned()),
        ..Ops::default()
    });
    let has = |value| gate.has_token(&headers(header::AUTHORIZATION, value));
    assert!(has("Bearer 0123456789abcdef") && has("bearer 0123456789abcdef"));
    for wrong in [
        "Bearer 0123456789abcdeF",
        "Bearer 0123456789abcde",
        "Bearer 0123456789abcdef0",
        "Bearer ",
        "Basic 0123456789abcdef",
        "0123456789abcdef",
    ] {
        assert!(!has(wrong), "{wrong}");
    }
    assert!(!gate.has_token(&HeaderMap::new()));
    assert!(Gate::default().has_token(&HeaderMap::new()));
}
