//! Which requests for the console a browser may send. Only the console's own page may use its API.

use axum::extract::Request;
use http::header;

/// A page of another origin can send this header only after a preflight, which is refused.
const CONSOLE_HEADER: &str = "fanfare-console";

/// The part of the console that a request is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConsolePart {
    Page,
    /// Scripts and styles, which are the same on every node, and the redirect to the page.
    Asset,
    Api,
}

impl ConsolePart {
    pub(super) fn from_path(path: &str) -> Option<Self> {
        match path.strip_prefix("/console")? {
            "" => Some(Self::Page),
            rest if rest == "/" || rest.starts_with("/assets/") => Some(Self::Asset),
            rest => rest.starts_with('/').then_some(Self::Api),
        }
    }

    /// Returns false if a page of another origin may have sent the request. Such a page may still
    /// link to the console, because opening it changes nothing.
    pub(super) fn allows(self, request: &Request) -> bool {
        let text = |name| request.headers().get(name)?.to_str().ok();
        let origin = request.headers().get(header::ORIGIN);
        // Browsers send `Sec-Fetch-Site` only over TLS and to loopback. It is preferred, because a
        // proxy may have replaced `Host`.
        let same_origin = match text("sec-fetch-site") {
            Some(site) => site == "same-origin",
            None => origin.is_none_or(|origin| {
                let authority = request.uri().authority().map(|host| host.as_str());
                let from = origin.to_str().ok().and_then(|url| url.split_once("://"));
                from.is_some_and(|(_, from)| Some(from) == authority.or(text("host")))
            }),
        };
        match self {
            Self::Page | Self::Asset => same_origin || origin.is_none(),
            Self::Api => same_origin && request.headers().contains_key(CONSOLE_HEADER),
        }
    }
}

#[cfg(test)]
mod tests;
