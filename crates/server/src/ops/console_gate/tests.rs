use axum::body::Body;

use super::*;

fn allows(path: &str, headers: &[(&str, &str)]) -> bool {
    let mut request = Request::get(path).header("host", "10.0.0.7:9100");
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let part = ConsolePart::from_path(path).unwrap();
    part.allows(&request.body(Body::empty()).unwrap())
}

#[test]
fn only_the_consoles_own_page_may_use_its_api() {
    let path = "/console/api/overview";
    let with = |name, value| allows(path, &[(CONSOLE_HEADER, "1"), (name, value)]);
    assert!(with("origin", "http://10.0.0.7:9100"));
    assert!(with("sec-fetch-site", "same-origin"));
    for other in ["http://10.0.0.7:8080", "https://other.example", "null", ""] {
        assert!(!with("origin", other), "{other}");
    }
    assert!(!with("sec-fetch-site", "same-site"));
    assert!(!allows(path, &[]), "an image or a link has no such header");
}

#[test]
fn another_site_may_link_to_the_console_but_not_fetch_it() {
    let link = ("sec-fetch-site", "cross-site");
    let fetch = [link, ("origin", "https://other.example")];
    assert!(allows("/console", &[link]) && !allows("/console", &fetch));
}
