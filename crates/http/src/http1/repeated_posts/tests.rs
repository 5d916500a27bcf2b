//! Compares the template of a POST with the parser.

use futures_util::FutureExt as _;

use super::*;
use crate::http1::request;

const HEAD: &str = "POST /p?topic=a HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\nAccept: b\r\n\r\n";

#[test]
fn only_the_query_and_the_body_may_differ() {
    let template = RequestTemplate::new(HEAD.as_bytes()).unwrap();
    let other = HEAD.replace("=a", "=b%20&c").replace(": 2", ": 10") + "0123456789";
    let expected = ("topic=b%20&c", &b"0123456789"[..]);
    assert_eq!(template.split(other.as_bytes()), Some(expected));
    for request in [
        format!("{HEAD}h"),
        format!("{HEAD}hi{HEAD}hi"),
        HEAD.replace("/p", "/q") + "hi",
        HEAD.replace("Host: a", "Host: b") + "hi",
        HEAD.replace("Accept: b", "Accept: c") + "hi",
    ] {
        assert_eq!(template.split(request.as_bytes()), None, "{request}");
    }
}

#[test]
fn a_request_that_fits_the_template_is_read_as_by_the_parser() {
    let template = RequestTemplate::new(HEAD.as_bytes()).unwrap();
    let original = Bytes::from(format!("{HEAD}hi"));
    let mut fitting = 0;
    // Every byte is inserted at every place, and replaces the byte there.
    for (at, byte) in (0..original.len()).flat_map(|at| (0..=255).map(move |byte| (at, byte))) {
        for rest in [at, at + 1] {
            let input = Bytes::from([&original[..at], &[byte], &original[rest..]].concat());
            let Some((query, body)) = template.split(&input) else {
                continue;
            };
            fitting += 1;
            let (head, parsed) = request::parse(&input).unwrap().into_parts();
            assert_eq!((head.uri.path(), head.uri.query()), ("/p", Some(query)));
            assert_eq!(head.headers.len(), 3);
            let parsed = axum::body::to_bytes(parsed, 100).now_or_never();
            assert_eq!(parsed.unwrap().unwrap(), body);
        }
    }
    assert!(fitting > 1_000, "{fitting}");
}

#[test]
fn an_unusual_request_is_no_template() {
    for (usual, unusual) in [
        ("?topic=a", ""),
        (": 2", ":2"),
        (": 2", ":  2"),
        ("POST", "\nPOST"),
    ] {
        let head = HEAD.replace(usual, unusual);
        assert!(RequestTemplate::new(head.as_bytes()).is_none(), "{head}");
    }
}
