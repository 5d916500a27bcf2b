//! Decides which pages and programs may control the nodes of a dev cluster. Any web page can send
//! it a request, even under its own name with DNS rebinding, so `Host` and `Origin` are checked.

use std::net::IpAddr;
use std::sync::Arc;

use http::uri::Authority;
use http::{HeaderMap, Uri, header};

use crate::ops::{host_is_local, is_local};

#[derive(Clone, Debug)]
pub(super) struct Callers {
    /// The cluster listens beyond loopback, so requests may name any IP address.
    remote: bool,
    /// The host names that requests may use besides `localhost`.
    names: Arc<[String]>,
}

impl Callers {
    pub(super) fn new(remote: bool, names: &[String]) -> Self {
        let names = names.into();
        Self { remote, names }
    }

    /// Returns the request's host without the port, if it is a name or address of this cluster.
    pub(super) fn host(&self, uri: &Uri, headers: &HeaderMap) -> Option<String> {
        let named = || headers.get(header::HOST)?.to_str().ok()?.parse().ok();
        let authority: Authority = uri.authority().cloned().or_else(named)?;
        let host = authority.host().to_ascii_lowercase();
        let is_address = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
        let is_listed = self
            .names
            .iter()
            .any(|name| name.eq_ignore_ascii_case(&host));
        (is_local(&host) || is_listed || (self.remote && is_address)).then_some(host)
    }

    /// Returns true for programs, pages on loopback, and pages from the same host. Any port is
    /// allowed, because a page switches to another node when its own is killed.
    pub(super) fn allow(&self, uri: &Uri, headers: &HeaderMap) -> bool {
        let host = match self.host(uri, headers) {
            Some(host) => host,
            // A program may name no host at all.
            None if uri.authority().is_none() && host_is_local(headers) => String::new(),
            None => return false,
        };
        headers.get(header::ORIGIN).is_none_or(|origin| {
            let page = origin.to_str().ok().and_then(|text| text.split_once("://"));
            let page = page.and_then(|(_, rest)| rest.parse::<Authority>().ok());
            page.is_some_and(|page| {
                is_local(page.host()) || page.host().eq_ignore_ascii_case(&host)
            })
        })
    }
}

#[cfg(test)]
mod tests;
