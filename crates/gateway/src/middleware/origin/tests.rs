use super::*;

fn request(host: &str, origin: &str) -> Request<()> {
    let request = Request::get("/v1/sse").header("host", host);
    request.header("origin", origin).body(()).unwrap()
}

#[test]
fn pages_that_are_refused_do_not_fill_the_log() {
    let (origin_log, second) = (RejectedOriginLog::default(), Duration::from_secs(1));
    let is_logged = |at: u32| origin_log.log(second * at, &HeaderMap::new());
    assert_eq!(
        [0, 1, 59, 60, 61, 200].map(is_logged),
        [true, false, false, true, false, true]
    );
}

#[test]
fn a_page_is_allowed_by_its_host_or_by_the_configuration() {
    let entries = [
        "https://app.example",
        "capacitor://localhost",
        "https://*.shop.example",
    ];
    let listed = &Origins::Listed(entries.map(str::to_owned).to_vec());
    let (same, loopback) = (&Origins::SameHost, &Origins::Loopback);
    for (origins, host, page, expected) in [
        (same, "a.example:8080", "http://a.example:8080", true),
        (same, "a.example", "https://a.example", true),
        (same, "a.example:443", "https://A.example", true),
        (same, "a.example:8080", "http://a.example", false),
        (same, "a.example:8080", "http://b.example:8080", false),
        (same, "a.example:8080", "null", false),
        (same, "a.example:8080", "a.example:8080", false),
        (same, "a.example:8080", "", false),
        (loopback, "localhost:8080", "http://localhost:3000", true),
        (loopback, "localhost:8080", "http://127.0.0.1:1", true),
        (loopback, "localhost:8080", "http://[::1]:5173", true),
        (loopback, "192.0.2.5:8081", "http://192.0.2.5:8080", true),
        (
            loopback,
            "localhost",
            "http://localhost.evil.example",
            false,
        ),
        (listed, "x", "https://app.example", true),
        (listed, "x", "http://app.example", false),
        (listed, "x", "https://app.example.evil.example", false),
        (listed, "x", "capacitor://localhost", true),
        (listed, "x", "tauri://localhost", false),
        (listed, "x", "https://pr-7.eu.shop.example", true),
        (listed, "x", "https://shop.example", false),
        (listed, "x", "https://othershop.example", false),
        (listed, "x", "http://a.shop.example", false),
        (listed, "x", "https://a.shop.example:8443", false),
        (listed, "x", "https://a.shop.example.other.example", false),
    ] {
        let is_allowed = Origin::of(&request(host, page), origins) != Origin::Refused;
        assert_eq!(is_allowed, expected, "{page} at {host} with {origins:?}");
    }
}

#[test]
fn a_page_that_only_the_wildcard_admits_cannot_use_cookies() {
    let origins = Origins::Listed(vec!["*".to_owned(), "https://app.example".to_owned()]);
    for (page, allowed, is_trusted) in [
        ("https://app.example", "https://app.example", true),
        ("https://push.example", "https://push.example", true),
        ("https://blog.example", "*", false),
        ("null", "*", false),
        ("*", "*", false),
    ] {
        let request = request("push.example", page);
        let origin = Origin::of(&request, &origins);
        assert_eq!(origin.trusted(request.headers()), is_trusted, "{page}");
        let mut response = Response::default();
        origin.add_cors_headers(&mut response, &origins);
        let headers = response.headers();
        assert_eq!(headers[header::ACCESS_CONTROL_ALLOW_ORIGIN], allowed);
        assert_eq!(
            headers.contains_key(header::ACCESS_CONTROL_ALLOW_CREDENTIALS),
            is_trusted
        );
    }
}

#[test]
fn a_shared_response_for_subdomains_allows_every_origin() {
    let only = Origins::Listed(vec!["https://*.app.example".to_owned()]);
    let every = Origin::Allowed(HeaderValue::from_static("*"));
    assert_eq!(every_page(&only), every);
}

#[test]
fn a_wildcard_origin_allows_no_credentials() {
    let mut response = Response::default();
    response.extensions_mut().insert(Public);
    Origin::Absent.add_cors_headers(&mut response, &Origins::SameHost);
    let headers = response.headers();
    assert_eq!(headers[header::ACCESS_CONTROL_ALLOW_ORIGIN], "*");
    assert!(!headers.contains_key(header::ACCESS_CONTROL_ALLOW_CREDENTIALS));
}

#[test]
fn an_allowed_page_may_send_the_headers_it_asks_for() {
    let listed = Origins::Listed(vec!["https://app.example".to_owned()]);
    let preflight = |page: &str| {
        let mut request = request("x", page);
        let headers = request.headers_mut();
        for value in [
            "traceparent,baggage",
            "x-datadog-trace-id, last-event-id, b\"c",
        ] {
            let value = HeaderValue::from_static(value);
            headers.append(header::ACCESS_CONTROL_REQUEST_HEADERS, value);
        }
        let response = Origin::of(&request, &listed).preflight("GET", request.headers());
        let allowed = response.headers().get(header::ACCESS_CONTROL_ALLOW_HEADERS);
        allowed.map(|value| value.to_str().unwrap().to_owned())
    };
    assert_eq!(
        preflight("https://app.example"),
        Some(format!(
            "{REQUEST_HEADERS}, traceparent, baggage, x-datadog-trace-id"
        ))
    );
    assert_eq!(preflight("https://evil.example"), None);
}
