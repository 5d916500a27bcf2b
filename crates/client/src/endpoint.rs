//! Where nodes are reached: lists of `http://HOST:PORT` or `https://HOST:PORT` for edges and gRPC
//! endpoints, read with errors that say what to write instead.

use std::fmt;

/// One address, `HOST:PORT`, whether TLS is spoken there, and the path under which the routes are.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    at: String,
    secure: bool,
    /// As it was typed, so without a default port, which some proxies do not expect in `Host`.
    host: String,
    /// Empty, or a path without a slash at its end.
    base: String,
}

impl Address {
    /// Reads `http://HOST[:PORT][/PATH]` or the same with `https://`. The port is 80 or 443 by default, and the path is
    /// the nodes' `edge.base_path`.
    pub fn read(url: &str) -> Result<Self, BadEndpoint> {
        let bad = |why| BadEndpoint::new(url, why);
        let (secure, rest) = match url.trim().split_once("://") {
            Some(("http", rest)) => (false, rest),
            Some(("https", rest)) => (true, rest),
            Some(_) => return Err(bad(Why::Scheme)),
            None => return Err(bad(Why::NoScheme)),
        };
        if rest.contains(['?', '#', '@']) || !rest.chars().all(|c| c.is_ascii_graphic()) {
            return Err(bad(Why::More));
        }
        let (typed, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        // The colons of an IPv6 address are inside its brackets.
        let (host, port) = match typed.rsplit_once(':') {
            Some((host, port)) if !typed.ends_with(']') => (host, port),
            Some(_) | None => (typed, if secure { "443" } else { "80" }),
        };
        let bracketed = host.starts_with('[') && host.ends_with(']') && host.len() > 2;
        if host.is_empty() || (host.contains(':') && !bracketed) {
            return Err(bad(Why::Host));
        }
        match port.parse::<u16>() {
            Ok(number) if number > 0 => Ok(Self {
                at: format!("{host}:{port}"),
                secure,
                host: typed.to_owned(),
                base: path.trim_end_matches('/').to_owned(),
            }),
            Ok(_) | Err(_) => Err(bad(Why::Port)),
        }
    }

    /// The value of the `Host` header.
    pub(crate) fn host(&self) -> &str {
        &self.host
    }

    /// What comes before `/v1/…`.
    pub(crate) fn base(&self) -> &str {
        &self.base
    }

    /// `HOST:PORT`.
    pub fn as_str(&self) -> &str {
        &self.at
    }

    /// True if TLS is spoken there.
    pub fn is_secure(&self) -> bool {
        self.secure
    }

    /// The URL as it was typed, without a slash at its end.
    pub fn url(&self) -> String {
        let scheme = if self.secure { "https" } else { "http" };
        format!("{scheme}://{}{}", self.host, self.base)
    }

    /// What a [`Connector`](fanfare_host::Connector) is asked for, to speak HTTP/1.1.
    pub fn dial(&self) -> String {
        match self.secure {
            true => format!("https://{}", self.at),
            false => self.at.clone(),
        }
    }

    /// The same, to speak gRPC.
    pub(crate) fn dial_grpc(&self) -> String {
        grpc(&self.at, self.secure)
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.at)
    }
}

/// What a connector is asked for to speak gRPC at `HOST:PORT`.
pub(crate) fn grpc(at: &str, secure: bool) -> String {
    match secure {
        true => format!("h2s://{at}"),
        false => at.to_owned(),
    }
}

/// The nodes a client knows. They are tried in turn, from the first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Endpoints {
    /// For HTTP: WebSocket, SSE, tail, polls, publishing.
    pub edges: Vec<Address>,
    /// For gRPC.
    pub grpc: Vec<Address>,
}

impl Endpoints {
    /// Reads two lists of URLs; either may be empty if its endpoint is not used.
    pub fn read<S: AsRef<str>>(edges: &[S], grpc: &[S]) -> Result<Self, BadEndpoint> {
        let list = |urls: &[S]| -> Result<Vec<Address>, _> {
            // Behind a last comma there is nothing.
            let given = urls
                .iter()
                .filter(|url| urls.len() == 1 || !url.as_ref().trim().is_empty());
            given.map(|url| Address::read(url.as_ref())).collect()
        };
        let (edges, grpc) = (list(edges)?, list(grpc)?);
        match grpc.iter().find(|address| !address.base.is_empty()) {
            Some(address) => Err(BadEndpoint::new(&address.url(), Why::Path)),
            None => Ok(Self { edges, grpc }),
        }
    }

    /// Those that speak gRPC, or those that speak HTTP.
    pub(crate) fn speaking(&self, grpc: bool) -> &[Address] {
        if grpc { &self.grpc } else { &self.edges }
    }
}

/// Why a text is no address of a node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{url}` is not a node address: {why}")]
pub struct BadEndpoint {
    url: String,
    why: Why,
}

impl BadEndpoint {
    /// Leaves out the user and the query, which may hold a credential.
    fn new(url: &str, why: Why) -> Self {
        let mut url = url.to_owned();
        if let Some(query) = url.find(['?', '#']) {
            url.replace_range(query + 1.., "…");
        }
        if let Some(end) = url.rfind('@') {
            let start = url[..end].find("://").map_or(0, |scheme| scheme + 3);
            url.replace_range(start..end, "…");
        }
        Self { url, why }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Why {
    NoScheme,
    Scheme,
    Port,
    Path,
    Host,
    More,
}

impl fmt::Display for Why {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoScheme => "write `http://HOST:PORT`, or `https://HOST:PORT`",
            Self::Scheme => "only `http://` and `https://` are supported; write `http://HOST:PORT`",
            Self::Port => "the port is a number from 1 to 65535, as in `http://127.0.0.1:8080`",
            Self::Path => "a gRPC address cannot have a path",
            Self::Host => "the host is missing, or is an IPv6 address without brackets",
            Self::More => {
                "write only `http://HOST:PORT` and an optional path, in ASCII, without spaces, a query or a user"
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_hosts_with_ports() {
        for (url, address) in [
            ("http://127.0.0.1:8080", "127.0.0.1:8080"),
            ("http://n1:9090/", "n1:9090"),
            (" http://[::1]:80 ", "[::1]:80"),
            ("https://n1:8443/", "n1:8443"),
            ("https://push.example", "push.example:443"),
            ("http://[::1]/a/push/", "[::1]:80"),
        ] {
            let read = Address::read(url).unwrap();
            assert_eq!(read.as_str(), address);
            assert_eq!(read.url(), url.trim().trim_end_matches('/'));
        }
    }

    #[test]
    fn what_is_no_address_is_told_what_to_write() {
        for (url, hint) in [
            ("n1:8080", "write `http://HOST:PORT`"),
            ("ftp://n1:8080", "only `http://`"),
            ("http://n1:0", "port"),
            ("http://n1:x", "port"),
            ("http://:80", "host"),
            ("http://::1:80", "host"),
        ] {
            let text = Address::read(url).unwrap_err().to_string();
            assert!(text.contains(hint) && text.contains(url), "{text}");
        }
        assert!(Endpoints::read(&["http://n1:1"], &["n2"]).is_err());
        assert!(Endpoints::read(&[], &["http://n2/push"]).is_err());
    }

    #[test]
    fn a_credential_in_an_address_is_not_repeated() {
        for url in ["http://me:s3cret@n1:80", "http://n1/?token=s3cret"] {
            let error = Address::read(url).unwrap_err();
            let text = format!("{error} {error:?}");
            assert!(text.contains("n1") && !text.contains("s3cret"), "{text}");
        }
    }
}
