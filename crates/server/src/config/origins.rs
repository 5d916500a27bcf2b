//! Normalizes the entries of `edge.allowed_origins` and `edge.allowed_hosts` to the form that
//! browsers send.

use fanfare_gateway::config::ANY_ORIGIN;

use super::{Config, Edge};

/// Returns `*`, or an origin as `SCHEME://HOST[:PORT]` in lower case, without a default port or a
/// path. The error explains why no browser would send it.
pub(crate) fn origin(entry: &str) -> Result<String, &'static str> {
    let entry = entry.trim().to_ascii_lowercase();
    if entry == ANY_ORIGIN {
        return Ok(entry);
    }
    let is_scheme = |scheme: &str| {
        let allowed = |c: char| c.is_ascii_alphanumeric() || "+-.".contains(c);
        scheme.starts_with(|c: char| c.is_ascii_alphabetic()) && scheme.chars().all(allowed)
    };
    let parts = entry.split_once("://").filter(|parts| is_scheme(parts.0));
    let (scheme, rest) = parts.ok_or(
        "an origin is SCHEME://HOST[:PORT], such as https://app.example or capacitor://localhost",
    )?;
    let (name, port) = authority(rest)?;
    let default_port = match scheme {
        "http" => Some(80),
        "https" => Some(443),
        _ => None,
    };
    // Firefox and Safari give an extension a different host in each installation.
    if name != "*" {
        check_name(name)?;
    } else if default_port.is_some() {
        return Err(
            "write `*` alone for all pages, or `https://*.app.example` for the subdomains of a name",
        );
    }
    if name.strip_prefix("*.").is_some_and(is_top_level) {
        return Err("a wildcard for a whole top-level domain would allow pages of any site");
    }
    Ok(match port.filter(|port| Some(*port) != default_port) {
        Some(port) => format!("{scheme}://{name}:{port}"),
        None => format!("{scheme}://{name}"),
    })
}

/// Returns a host name in lower case, without a scheme, port, path or trailing dot.
pub(crate) fn host(entry: &str) -> Result<String, &'static str> {
    let entry = entry.trim().to_ascii_lowercase();
    if entry.parse::<std::net::IpAddr>().is_ok() {
        return Ok(entry);
    }
    let rest = entry.split_once("://").map_or(&*entry, |(_, rest)| rest);
    let name = authority(rest)?.0.trim_end_matches('.');
    check_name(name)?;
    Ok(name.to_owned())
}

/// Splits what follows the scheme into host and port, and drops the path.
fn authority(rest: &str) -> Result<(&str, Option<u16>), &'static str> {
    let authority = rest.split(['/', '?', '#']).next().unwrap_or(rest);
    match authority.rsplit_once(':') {
        Some((name, port)) if !authority.ends_with(']') => {
            let port = port.parse().map_err(|_| "its port is not a number")?;
            Ok((name, Some(port)))
        }
        Some(_) | None => Ok((authority, None)),
    }
}

fn check_name(name: &str) -> Result<(), &'static str> {
    let domain = name.strip_prefix("*.").unwrap_or(name);
    let allowed = |c: char| c.is_ascii_alphanumeric() || "-._[]:".contains(c);
    if !domain.is_ascii() {
        Err(
            "browsers send international names in their ASCII form (Punycode, `xn--…`), so write that",
        )
    } else if domain.contains('*') {
        Err("`*` can only stand for the subdomains of a name, as in `*.app.example`")
    } else if domain.is_empty() || !domain.chars().all(allowed) {
        Err("it has no valid host name")
    } else {
        Ok(())
    }
}

fn is_top_level(domain: &str) -> bool {
    !domain.trim_end_matches('.').contains('.') && domain != "localhost"
}

/// Returns the reason if an entry must stop the node from starting. Existing configurations may
/// have web origins that never match, so those only get a warning.
pub(super) fn refused(entry: &str) -> Option<&'static str> {
    let is_web = entry.starts_with("http://") || entry.starts_with("https://");
    origin(entry).err().filter(|_| !is_web)
}

impl Config {
    /// Returns a warning if every web page may do everything.
    pub(super) fn open_origin_warning(&self) -> Option<String> {
        let mut entries = self.edge.allowed_origins.iter();
        (self.insecure_open && entries.any(|entry| entry.trim() == ANY_ORIGIN)).then(|| {
            "`edge.allowed_origins` has `*`, and `insecure_open` is set: any page that somebody in this \
             network visits can read, publish and delete everything"
                .to_owned()
        })
    }
}

impl Edge {
    /// Returns warnings about entries that can never match, or that allow more than they seem to.
    pub(super) fn origin_warnings(&self) -> Vec<String> {
        let never = |key, entry, why| format!("`{key}`: `{entry}` never matches: {why}");
        let mut warnings = Vec::new();
        for entry in &self.allowed_origins {
            let has_path = entry.trim().trim_end_matches('/').matches('/').count() > 2;
            match origin(entry) {
                Err(why) => warnings.push(never("edge.allowed_origins", entry, why)),
                Ok(origin) if has_path => warnings.push(format!(
                    "`edge.allowed_origins`: `{entry}` allows all pages of {origin}, because an origin has no path"
                )),
                Ok(_) => {}
            }
        }
        for entry in &self.allowed_hosts {
            if let Err(why) = host(entry) {
                warnings.push(never("edge.allowed_hosts", entry, why));
            }
        }
        warnings
    }
}

#[cfg(test)]
mod tests;
