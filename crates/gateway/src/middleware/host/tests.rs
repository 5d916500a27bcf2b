use super::*;

#[test]
fn a_foreign_host_name_is_treated_as_dns_rebinding() {
    let hosts = Hosts::Listed(vec!["push.example".to_owned(), "*.shop.example".to_owned()]);
    for (host, expected) in [
        ("push.example", true),
        ("PUSH.example:8080", true),
        ("push.example.", true),
        ("eu.shop.example:8443", true),
        ("localhost:1", true),
        // A health check may use an IP address or no host.
        ("10.0.3.7", true),
        ("10.0.3.7:8080", true),
        ("[fd00::7]:8080", true),
        ("", true),
        ("evil.example", false),
        ("10.0.3.7.evil.example", false),
        ("127.1.example:80", false),
        ("push.example.evil", false),
        ("eu.shop.example.org", false),
        ("167772167", false),
        ("a b", false),
    ] {
        let request = Request::get("/").header("host", host).body(()).unwrap();
        assert_eq!(host_allowed(&request, &hosts), expected, "{host}");
        assert!(host_allowed(&request, &Hosts::Any));
    }
    let http2 = Request::get("http://evil.example/").body(()).unwrap();
    assert!(!host_allowed(&http2, &hosts));
    assert!(host_allowed(&Request::get("/").body(()).unwrap(), &hosts));
    let twice = Request::get("/").header("host", "10.0.3.7");
    let twice = twice.header("host", "evil.example").body(()).unwrap();
    for hosts in [&hosts, &Hosts::Any] {
        let wrong = wrong_host(&twice, &Route::get(), hosts).map(|refusal| refusal.code);
        assert_eq!(wrong, Some(Code::InvalidArgument));
    }
}

#[test]
fn a_dialects_backend_may_use_any_name_until_hosts_are_listed() {
    let (implicit, listed) = (Hosts::Implicit(Vec::new()), Hosts::Listed(Vec::new()));
    let native = Route::post();
    let dialect = Route {
        is_dialect: true,
        ..Route::post()
    };
    let for_all_pages = Route {
        is_dialect: true,
        origins: OriginRule::Any,
        ..Route::get()
    };
    for (route, method, headers, is_allowed) in [
        (&dialect, "POST", "", true),
        (&dialect, "GET", "upgrade", true),
        (&for_all_pages, "GET", "origin", true),
        (&dialect, "GET", "", false),
        (&dialect, "POST", "origin", false),
        (&dialect, "GET", "upgrade origin", false),
        (&native, "POST", "", false),
    ] {
        let mut request = Request::builder()
            .method(method)
            .header("host", "centrifugo:8000");
        for name in headers.split_whitespace() {
            request = request.header(name, "x");
        }
        let request = request.body(()).unwrap();
        let refusal = wrong_host(&request, route, &implicit);
        assert_eq!(refusal.is_none(), is_allowed, "{method} {headers}");
        assert!(wrong_host(&request, route, &listed).is_some());
    }
}
