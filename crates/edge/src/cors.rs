//! Which pages and hosts may talk to this edge: `Origin` and `Host`, preflights, and the headers
//! by which a browser lets a page read an answer.

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use http::header::{self, HeaderMap, HeaderName, HeaderValue};
use http::uri::Authority;
use http::{Request, StatusCode};

use axum::response::Response;
use fanfare_core::code::Code;
use fanfare_core::receipt::Refusal;

use crate::config::{Hosts, Origins};
use crate::problem::bare;

/// Ours, and those that htmx 2 looks for in each answer: where it may not, browsers log an error for each.
const EXPOSED: &str = "ETag, Link, Retry-After, Fanfare-Request-Id, HX-Trigger, HX-Location, \
     HX-Refresh, HX-Redirect, HX-Push, HX-Push-Url, HX-Replace-Url, HX-Retarget, HX-Reswap, \
     HX-Reselect, HX-Trigger-After-Swap, HX-Trigger-After-Settle";
const METHODS: &str = "GET, HEAD, POST";
/// Ours, and what htmx 2 and 4 add to each of their requests. What else a page asks for is added.
const REQUEST_HEADERS: &str = "Authorization, Content-Type, Idempotency-Key, Idempotency-Age, \
     Last-Event-ID, If-None-Match, HX-Request, HX-Request-Type, HX-Current-URL, HX-Target, \
     HX-Source, HX-Trigger, HX-Trigger-Name, HX-Prompt, HX-Boosted";

/// Marks an answer that caches hand to whoever asks: it must not depend on the page that asked first.
#[derive(Clone, Copy)]
pub(crate) struct Shared;

/// Marks an answer that any page may read: it is no secret, and the same for everybody.
#[derive(Clone, Copy)]
pub(crate) struct Public;

/// What the `Origin` of a request is to this edge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// None: no browser, or one that sees no need to tell.
    Absent,
    /// One that may read answers, and send cookies unless all may.
    Allowed(HeaderValue),
    Refused,
}

impl Origin {
    /// Judges a request.
    pub(crate) fn of<B>(request: &Request<B>, allowed: &Origins) -> Self {
        let mut values = request.headers().get_all(header::ORIGIN).iter();
        match (values.next(), values.next()) {
            (None, _) => Self::Absent,
            (Some(origin), None) if may(origin, host(request).as_ref(), allowed) => match allowed {
                Origins::Any => Self::Allowed(HeaderValue::from_static("*")),
                Origins::SameHost | Origins::Loopback | Origins::Listed(_) => {
                    Self::Allowed(origin.clone())
                }
            },
            (Some(_), _) => Self::Refused,
        }
    }

    /// True if a cookie may count: browsers add it to requests of any page.
    pub(crate) fn trusted(&self, headers: &HeaderMap) -> bool {
        let site = headers.get(HeaderName::from_static("sec-fetch-site"));
        match self {
            Self::Absent => site.is_none_or(|site| site != "cross-site"),
            Self::Allowed(origin) => origin != "*",
            Self::Refused => false,
        }
    }

    /// Adds what lets an allowed page read the answer.
    pub(crate) fn mark(&self, response: &mut Response, allowed: &Origins) {
        if response.extensions().get::<Public>().is_some() {
            let every = Self::Allowed(HeaderValue::from_static("*"));
            return every.put(response.headers_mut());
        }
        if response.extensions().get::<Shared>().is_some() {
            return every_page(allowed).put(response.headers_mut());
        }
        let headers = response.headers_mut();
        let varies = |value: &HeaderValue| value.to_str().is_ok_and(|v| v.contains("Origin"));
        if !headers.get_all(header::VARY).iter().any(varies) {
            headers.append(header::VARY, HeaderValue::from_static("Origin"));
        }
        self.put(headers);
    }

    fn put(&self, headers: &mut HeaderMap) {
        if let Self::Allowed(origin) = self {
            let credentials = origin != "*";
            headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone());
            headers.insert(
                header::ACCESS_CONTROL_EXPOSE_HEADERS,
                HeaderValue::from_static(EXPOSED),
            );
            if credentials {
                headers.insert(
                    header::ACCESS_CONTROL_ALLOW_CREDENTIALS,
                    HeaderValue::from_static("true"),
                );
            }
        }
    }

    /// The answer to `OPTIONS`. A page that is not allowed gets no headers, which refuses it. One that
    /// is allowed may send any header: none gives it more than its origin does, and libraries and
    /// tracing add what nobody can list.
    pub(crate) fn preflight(&self, allow: &'static str, asked: &HeaderMap) -> Response {
        let mut response = bare(StatusCode::NO_CONTENT);
        let headers = response.headers_mut();
        headers.insert(header::ALLOW, HeaderValue::from_static(allow));
        if matches!(self, Self::Allowed(_)) {
            let rows = [
                (header::ACCESS_CONTROL_ALLOW_METHODS, METHODS),
                (header::ACCESS_CONTROL_MAX_AGE, "7200"),
                (header::VARY, "Access-Control-Request-Headers"),
            ];
            for (name, value) in rows {
                headers.insert(name, HeaderValue::from_static(value));
            }
            headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, request_headers(asked));
        }
        response
    }
}

/// Tells the operator which pages are refused: a browser tells the page, and so its people, nothing.
#[derive(Debug, Default)]
pub(crate) struct Strangers {
    /// ms of the clock from which on the next one is told.
    next: AtomicU64,
}

impl Strangers {
    /// Whoever likes can send some, so not each of them is told.
    const EVERY: Duration = Duration::from_secs(60);

    /// A page was refused. True if it is told.
    pub(crate) fn on_refused(&self, now: Duration, headers: &HeaderMap) -> bool {
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let due = |next: u64| (next <= ms(now)).then(|| ms(now.saturating_add(Self::EVERY)));
        let order = Ordering::Relaxed;
        let told = self.next.fetch_update(order, order, due);
        if told.is_ok() {
            let origin = headers.get(header::ORIGIN);
            tracing::warn!(
                ?origin,
                "pages of this origin may not connect; if they are yours, add it to `edge.allowed_origins`"
            );
        }
        told.is_ok()
    }
}

/// Who may read an answer whoever asked for it. A page of the same host needs no word of it.
fn every_page(allowed: &Origins) -> Origin {
    match allowed {
        Origins::SameHost => Origin::Absent,
        Origins::Listed(listed) => match &**listed {
            [only] if !only.contains('*') => {
                HeaderValue::try_from(only).map_or(Origin::Refused, Origin::Allowed)
            }
            _ => Origin::Allowed(HeaderValue::from_static("*")),
        },
        Origins::Loopback | Origins::Any => Origin::Allowed(HeaderValue::from_static("*")),
    }
}

/// Our headers, and those that a preflight asks for.
fn request_headers(asked: &HeaderMap) -> HeaderValue {
    let mut all = REQUEST_HEADERS.to_owned();
    let values = asked.get_all(header::ACCESS_CONTROL_REQUEST_HEADERS);
    let names = values.iter().filter_map(|value| value.to_str().ok());
    for name in names.flat_map(|value| value.split(',')).map(str::trim) {
        let ours = |ours: &str| ours.eq_ignore_ascii_case(name);
        if HeaderName::from_bytes(name.as_bytes()).is_ok() && !REQUEST_HEADERS.split(", ").any(ours)
        {
            all.push_str(", ");
            all.push_str(name);
        }
    }
    HeaderValue::try_from(all).unwrap_or(HeaderValue::from_static(REQUEST_HEADERS))
}

/// Refuses a request for a host that is not ours, or for two: who stands between may have gone by the other
/// one (RFC 9112, 3.2).
pub(crate) fn wrong_host<B>(request: &Request<B>, hosts: &Hosts) -> Option<Refusal> {
    if request.headers().get_all(header::HOST).iter().count() > 1 {
        let why = "a request must name exactly one host";
        return Some(Refusal::new(Code::InvalidArgument, why).field("Host"));
    }
    let why = "the request's Host is not in `edge.allowed_hosts`";
    (!host_allowed(request, hosts)).then(|| Refusal::new(Code::OriginNotAllowed, why))
}

/// False if the request came through a name that is not ours: then it may be a page's whose name was
/// bound to this address (DNS rebinding). Such a page names its host, and never an address: balancers
/// and monitors name the address, or nothing. HTTP/2 names the host in the URI.
fn host_allowed<B>(request: &Request<B>, hosts: &Hosts) -> bool {
    let Hosts::Listed(listed) = hosts else {
        return true;
    };
    let named = request.headers().get(header::HOST);
    let unnamed = named.is_none_or(|host| host.as_bytes().trim_ascii().is_empty());
    match host(request) {
        None => unnamed && request.uri().authority().is_none(),
        Some(authority) => {
            let host = authority.host().to_ascii_lowercase();
            // A name may end with the dot of the root.
            let host = host.strip_suffix('.').unwrap_or(&host);
            host == "localhost" || address(host).is_some() || is_listed(listed, host)
        }
    }
}

fn host<B>(request: &Request<B>) -> Option<Authority> {
    let named = || {
        request
            .headers()
            .get(header::HOST)?
            .to_str()
            .ok()?
            .parse()
            .ok()
    };
    request.uri().authority().cloned().or_else(named)
}

fn may(origin: &HeaderValue, host: Option<&Authority>, allowed: &Origins) -> bool {
    let Ok(text) = origin.to_str() else {
        return false;
    };
    // `null`, and whatever is no origin, never passes.
    let Some((scheme, authority)) = text.split_once("://") else {
        return false;
    };
    let Ok(page) = authority.parse::<Authority>() else {
        return false;
    };
    let same_name = host.is_some_and(|host| host.host().eq_ignore_ascii_case(page.host()));
    let same_host = || {
        let default = if scheme == "https" { 443 } else { 80 };
        let port = |of: &Authority| of.port_u16().unwrap_or(default);
        same_name && host.is_some_and(|host| port(host) == port(&page))
    };
    match allowed {
        Origins::Any => true,
        Origins::SameHost => same_host(),
        Origins::Loopback => same_name || is_loopback(&page.host().to_ascii_lowercase()),
        Origins::Listed(listed) => {
            let text = text.to_ascii_lowercase();
            same_host() || is_listed(listed, &text)
        }
    }
}

/// True if an origin or a host matches an entry, in which a `*` stands for one or more labels of a name.
fn is_listed(entries: &[String], text: &str) -> bool {
    let is_labels = |part: &str| {
        let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
        !part.is_empty() && part.bytes().all(allowed)
    };
    entries.iter().any(|entry| match entry.split_once('*') {
        None => entry == text,
        Some((before, after)) => {
            let rest = text.strip_prefix(before);
            rest.and_then(|rest| rest.strip_suffix(after))
                .is_some_and(is_labels)
        }
    })
}

fn is_loopback(host: &str) -> bool {
    host == "localhost"
        || host.ends_with(".localhost")
        || address(host).is_some_and(|address| address.is_loopback())
}

/// The address that a host is, if it is no name.
fn address(host: &str) -> Option<IpAddr> {
    let bare = host
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'));
    bare.unwrap_or(host).parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(host: &str, origin: Option<&str>) -> Request<()> {
        let mut request = Request::builder().uri("/v1/sse").header("host", host);
        if let Some(origin) = origin {
            request = request.header("origin", origin);
        }
        request.body(()).unwrap()
    }

    fn allowed(origins: &Origins, host: &str, origin: &str) -> bool {
        Origin::of(&request(host, Some(origin)), origins) != Origin::Refused
    }

    #[test]
    fn pages_that_are_refused_do_not_fill_the_log() {
        let (strangers, second) = (Strangers::default(), Duration::from_secs(1));
        let told = |at: u32| strangers.on_refused(second * at, &HeaderMap::new());
        assert_eq!(
            [0, 1, 59, 60, 61, 200].map(told),
            [true, false, false, true, false, true]
        );
    }

    #[test]
    fn by_default_a_page_talks_to_its_own_host() {
        let same = Origins::SameHost;
        assert!(allowed(&same, "a.example:8080", "http://a.example:8080"));
        assert!(allowed(&same, "a.example", "https://a.example"));
        assert!(allowed(&same, "a.example:443", "https://A.example"));
        for page in [
            "http://a.example",
            "http://b.example:8080",
            "null",
            "a.example:8080",
            "",
        ] {
            assert!(!allowed(&same, "a.example:8080", page), "{page}");
        }
    }

    #[test]
    fn loopback_pages_may_come_from_any_port() {
        let loopback = Origins::Loopback;
        for page in [
            "http://localhost:3000",
            "http://127.0.0.1:1",
            "http://[::1]:5173",
        ] {
            assert!(allowed(&loopback, "localhost:8080", page), "{page}");
        }
        assert!(allowed(
            &loopback,
            "192.0.2.5:8081",
            "http://192.0.2.5:8080"
        ));
        assert!(!allowed(
            &loopback,
            "localhost:8080",
            "http://localhost.evil.example"
        ));
    }

    #[test]
    fn listed_origins_are_exact() {
        let listed = Origins::Listed(vec!["https://app.example".to_owned()]);
        assert!(allowed(&listed, "x", "https://app.example"));
        assert!(!allowed(&listed, "x", "http://app.example"));
        assert!(!allowed(&listed, "x", "https://app.example.evil.example"));
    }

    #[test]
    fn apps_and_subdomains_can_be_listed() {
        let entries = ["capacitor://localhost", "https://*.app.example"];
        let listed = Origins::Listed(entries.map(str::to_owned).to_vec());
        for page in ["capacitor://localhost", "https://pr-7.eu.app.example"] {
            assert!(allowed(&listed, "x", page), "{page}");
        }
        for page in [
            "tauri://localhost",
            "https://app.example",
            "https://otherapp.example",
            "http://a.app.example",
            "https://a.app.example:8443",
            "https://a.app.example.other.example",
        ] {
            assert!(!allowed(&listed, "x", page), "{page}");
        }
        let only = Origins::Listed(vec![entries[1].to_owned()]);
        assert_eq!(
            every_page(&only),
            Origin::Allowed(HeaderValue::from_static("*"))
        );
        let hosts = Hosts::Listed(vec!["*.example".to_owned()]);
        assert!(host_allowed(&request("push.example:8443", None), &hosts));
        assert!(!host_allowed(&request("push.example.org", None), &hosts));
    }

    #[test]
    fn a_star_comes_without_credentials() {
        let mut answer = Response::default();
        let origin = Origin::of(&request("x", Some("https://a.example")), &Origins::Any);
        origin.mark(&mut answer, &Origins::Any);
        let headers = answer.headers();
        assert_eq!(headers[header::ACCESS_CONTROL_ALLOW_ORIGIN], "*");
        assert!(!headers.contains_key(header::ACCESS_CONTROL_ALLOW_CREDENTIALS));
        assert!(!origin.trusted(headers), "and cookies do not count");
    }

    #[test]
    fn a_foreign_host_name_is_a_rebound_one() {
        let hosts = Hosts::Listed(vec!["push.example".to_owned()]);
        for ours in [
            "push.example",
            "PUSH.example:8080",
            "localhost:1",
            "push.example.",
            "127.0.0.1",
            "[::1]:80",
        ] {
            assert!(host_allowed(&request(ours, None), &hosts), "{ours}");
        }
        for foreign in [
            "evil.example",
            "10.0.3.7.evil.example",
            "127.1.example:80",
            "push.example.evil",
            "167772167",
            "a b",
        ] {
            assert!(!host_allowed(&request(foreign, None), &hosts), "{foreign}");
        }
        assert!(host_allowed(&request("evil.example", None), &Hosts::Any));
        let h2 = Request::builder()
            .uri("http://evil.example/v1/sse")
            .body(())
            .unwrap();
        assert!(!host_allowed(&h2, &hosts));
    }

    #[test]
    fn a_health_check_names_an_address_or_nothing() {
        let hosts = Hosts::Listed(vec!["push.example".to_owned()]);
        for address in ["10.0.3.7:8080", "10.0.3.7", "[fd00::7]:8080", ""] {
            assert!(host_allowed(&request(address, None), &hosts), "{address}");
        }
        let unnamed = Request::builder().uri("/").body(()).unwrap();
        assert!(host_allowed(&unnamed, &hosts));
        let twice = Request::builder().uri("/").header("host", "10.0.3.7");
        let twice = twice.header("host", "evil.example").body(()).unwrap();
        for hosts in [&hosts, &Hosts::Any] {
            let wrong = wrong_host(&twice, hosts).map(|refusal| refusal.code);
            assert_eq!(wrong, Some(Code::InvalidArgument));
        }
    }

    #[test]
    fn an_allowed_page_may_send_the_headers_it_asks_for() {
        let listed = Origins::Listed(vec!["https://app.example".to_owned()]);
        let preflight = |page: &str| {
            let mut request = request("x", Some(page));
            let headers = request.headers_mut();
            for value in [
                "traceparent,baggage",
                "x-datadog-trace-id, last-event-id, b\"c",
            ] {
                let value = HeaderValue::from_static(value);
                headers.append(header::ACCESS_CONTROL_REQUEST_HEADERS, value);
            }
            let answer = Origin::of(&request, &listed).preflight("GET", request.headers());
            let allowed = answer.headers().get(header::ACCESS_CONTROL_ALLOW_HEADERS);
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
}
