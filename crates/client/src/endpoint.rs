//! Parses the HTTP and gRPC addresses of nodes, with errors that explain the expected format.

use std::fmt;

/// The address of a node: its host and port, whether it uses TLS, and its base path.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    at: String,
    secure: bool,
    /// The host as it was written. Some proxies do not expect a default port in `Host`.
    host: String,
    /// Empty, or a path without a trailing slash.
    base: String,
}

impl Address {
    /// Parses `http://HOST[:PORT][/PATH]`, or the same with `https://`. The default port is 80 or
    /// 443, and the path is the nodes' `edge.base_path`.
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

    /// Returns the value of the `Host` header.
    pub(crate) fn host(&self) -> &str {
        &self.host
    }

    /// Returns the path prefix before `/v1/…`.
    pub(crate) fn base(&self) -> &str {
        &self.base
    }

    /// Returns `HOST:PORT`.
    pub fn as_str(&self) -> &str {
        &self.at
    }

    /// Returns whether the address uses TLS.
    pub fn is_secure(&self) -> bool {
        self.secure
    }

    /// Returns the URL as it was written, without a trailing slash.
    pub fn url(&self) -> String {
        let scheme = if self.secure { "https" } else { "http" };
        format!("{scheme}://{}{}", self.host, self.base)
    }

    /// Returns the string to pass to a [`Connector`](fanfare_host::Connector) for HTTP/1.1.
    pub fn dial(&self) -> String {
        match self.secure {
            true => format!("https://{}", self.at),
            false => self.at.clone(),
        }
    }

    /// Returns the string to pass to a connector for gRPC.
    pub(crate) fn dial_grpc(&self) -> String {
        grpc(&self.at, self.secure)
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.at)
    }
}

/// Returns the string to pass to a connector for gRPC at `HOST:PORT`.
pub(crate) fn grpc(at: &str, secure: bool) -> String {
    match secure {
        true => format!("h2s://{at}"),
        false => at.to_owned(),
    }
}

/// The addresses of the nodes that a client knows. They are tried in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Endpoints {
    /// The HTTP addresses, for WebSockets, SSE, tail, polls and publishing.
    pub edges: Vec<Address>,
    /// The gRPC addresses.
    pub grpc: Vec<Address>,
}

impl Endpoints {
    /// Parses two lists of URLs. A list may be empty if its protocol is not used.
    pub fn read<S: AsRef<str>>(edges: &[S], grpc: &[S]) -> Result<Self, BadEndpoint> {
        let list = |urls: &[S]| -> Result<Vec<Address>, _> {
            // A trailing comma leaves an empty entry.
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

    /// Returns the gRPC addresses if `grpc` is true, and otherwise the HTTP addresses.
    pub(crate) fn addresses(&self, grpc: bool) -> &[Address] {
        if grpc { &self.grpc } else { &self.edges }
    }
}

/// The error for a string that is not a valid node address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{url}` is not a node address: {why}")]
pub struct BadEndpoint {
    url: String,
    why: Why,
}

impl BadEndpoint {
    /// Redacts the user and the query, which may contain a credential.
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
mod tests;
