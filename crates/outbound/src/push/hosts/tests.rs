use super::*;

fn admits(entries: &[&str], endpoint: &str) -> bool {
    let entries = Vec::from_iter(entries.iter().map(ToString::to_string));
    Hosts::parse(&entries).unwrap().admit(endpoint).is_ok()
}

#[test]
fn the_default_admits_the_services_of_browsers() {
    for endpoint in [
        "https://fcm.googleapis.com/fcm/send/a:b",
        "https://jmt17.google.com/fcm/send/a",
        "https://updates.push.services.mozilla.com/wpush/v2/a",
        "https://WEB.push.apple.com:443/a",
        "https://wns2-par02p.notify.windows.com/w/?token=a%2b",
    ] {
        assert!(admits(&Hosts::DEFAULT, endpoint), "{endpoint}");
    }
}

#[test]
fn an_endpoint_that_only_resembles_an_entry_is_refused() {
    for endpoint in [
        "http://a.push.example:443/",
        "https://a.push.example:8443/",
        "https://push.example/",
        "https://.push.example/",
        "https://*.push.example/",
        "https://%61.push.example/",
        "https://a.b.push.example/",
        "https://a.push.example.other.example/",
        "https://a.push.example@other.example/",
        "https://@a.push.example/",
        "https://a.push.example\\.other.example/",
        "https://other#.push.example/",
        "https:a.push.example/",
        &format!("https://a.push.example/{}", "a".repeat(2_026)),
    ] {
        assert!(!admits(&["*.push.example"], endpoint), "{endpoint}");
    }
    assert!(admits(&["a*b*a.example"], "https://a1b2a.example"));
    assert!(!admits(&["a*a.example"], "https://a.example"));
}

#[test]
fn an_ip_address_needs_an_entry_of_its_own() {
    assert!(admits(&["127.0.0.1:8443"], "https://127.0.0.1:8443/a"));
    assert!(admits(&["[::1]"], "https://[::1]/a"));
    assert!(!admits(&["*.*.*.*"], "https://127.0.0.1/a"));
    assert!(!admits(&["*", "127.0.0.1"], "https://2130706433/a"));
}
