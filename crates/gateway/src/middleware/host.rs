//! Checks the `Host` of a request, to prevent DNS rebinding.

use std::borrow::Cow;
use std::net::IpAddr;

use fanfare_core::code::Code;
use fanfare_core::receipt::Refusal;
use http::uri::Authority;
use http::{HeaderMap, Method, Request, Uri, header};

use crate::config::Hosts;
use crate::route::{OriginRule, Route};

/// Refuses a request for a host that is not allowed. Two hosts are refused too, because a proxy may
/// have used the other one (RFC 9112, 3.2).
pub(super) fn wrong_host<B>(request: &Request<B>, route: &Route, hosts: &Hosts) -> Option<Refusal> {
    if request.headers().get_all(header::HOST).iter().count() > 1 {
        let why = "a request must name exactly one host";
        return Some(Refusal::new(Code::InvalidArgument, why).field("Host"));
    }
    if matches!(hosts, Hosts::Implicit(_)) && route.is_dialect && !rebinding_helps(request, route) {
        return None;
    }
    let why = "the request's Host is not in `edge.allowed_hosts`";
    (!host_allowed(request, hosts)).then(|| Refusal::new(Code::OriginNotAllowed, why))
}

/// Returns false if no page can have sent this request, or if every page may send it anyway.
/// Browsers add `Origin` to each POST and WebSocket handshake, and scripts cannot set `Upgrade`.
fn rebinding_helps<B>(request: &Request<B>, route: &Route) -> bool {
    let headers = request.headers();
    let needs_origin = request.method() == Method::POST || headers.contains_key(header::UPGRADE);
    let may_be_page = !needs_origin || headers.contains_key(header::ORIGIN);
    may_be_page && !matches!(route.origins, OriginRule::Any)
}

/// Returns false for a host name that is not ours, which may be a DNS rebinding attack.
///
/// Such an attack always sends a name. IP addresses and a missing host are allowed, because load
/// balancers and monitors send those.
fn host_allowed<B>(request: &Request<B>, hosts: &Hosts) -> bool {
    let (Hosts::Listed(listed) | Hosts::Implicit(listed)) = hosts else {
        return true;
    };
    let named = request.headers().get(header::HOST);
    let unnamed = named.is_none_or(|host| host.as_bytes().trim_ascii().is_empty());
    match host(request.uri(), request.headers()) {
        None => unnamed && request.uri().authority().is_none(),
        Some(authority) => {
            let mut host = Cow::Borrowed(authority.host());
            if host.bytes().any(|byte| byte.is_ascii_uppercase()) {
                host.to_mut().make_ascii_lowercase();
            }
            // A fully qualified name may end with a dot.
            let host = host.strip_suffix('.').unwrap_or(&host);
            host == "localhost" || is_listed(listed, host) || address(host).is_some()
        }
    }
}

/// Returns the request's host. HTTP/2 has it in the URI.
pub(crate) fn host(uri: &Uri, headers: &HeaderMap) -> Option<Authority> {
    let named = || headers.get(header::HOST)?.to_str().ok()?.parse().ok();
    uri.authority().cloned().or_else(named)
}

/// Returns true if an origin or a host matches an entry, in which `*` matches one or more labels.
pub(crate) fn is_listed(entries: &[String], text: &str) -> bool {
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

/// Parses a host as an IP address.
pub(super) fn address(host: &str) -> Option<IpAddr> {
    let bare = host
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'));
    bare.unwrap_or(host).parse().ok()
}

#[cfg(test)]
mod tests;
