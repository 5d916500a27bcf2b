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
mod tests {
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
}
