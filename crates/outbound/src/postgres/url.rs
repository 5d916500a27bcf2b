//! Parses `outbox.url`. The parser of `tokio-postgres` rejects many URLs that hosting providers and
//! frameworks print, and by default falls back to cleartext.

use std::path::PathBuf;
use std::str::FromStr;

use percent_encoding::percent_decode_str;
use tokio_postgres::Config;
use tokio_postgres::config::{ChannelBinding, SslMode};
use url::Url;

const FORM: &str = "must be a URL such as postgres://USER:PASSWORD@HOST:5432/DATABASE, with one host \
                    (not a Unix socket); in the password, write `/` as %2F and `%` as %25";

/// Parameters that tune other drivers and their pools, and do not affect security.
const IGNORED: [&str; 18] = [
    "charset",
    "client_encoding",
    "connect_timeout",
    "connection_limit",
    "encoding",
    "keepalives",
    "keepalives_count",
    "keepalives_idle",
    "keepalives_interval",
    "pgbouncer",
    "pool",
    "pool_timeout",
    "preparethreshold",
    "serverversion",
    "sslnegotiation",
    "supa",
    "target_session_attrs",
    "uselibpqcompat",
];

/// The address, credentials and options of a database.
#[derive(Clone)]
pub struct DatabaseUrl {
    /// An IPv6 address has its brackets.
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) config: Config,
    pub(super) schema: Option<String>,
    /// The authorities to trust instead of the machine's.
    pub ca_file: Option<PathBuf>,
    is_verify_ca: bool,
}

impl FromStr for DatabaseUrl {
    type Err = String;

    fn from_str(raw: &str) -> Result<Self, String> {
        // `docker run --env-file` keeps the quotes around a value.
        let raw = raw.trim().trim_matches(['"', '\'']);
        let (scheme, rest) = raw.split_once("://").ok_or(FORM)?;
        let scheme = scheme.trim_start_matches("jdbc:").split('+').next();
        // As in libpq, a password may contain `#` and `?`.
        let authority = rest.split('/').next().unwrap_or_default();
        let (login, rest) = match authority.rfind('@') {
            Some(at) => (&rest[..at], &rest[at + 1..]),
            None => ("", rest),
        };
        let url = Url::parse(&format!("postgres://{rest}")).map_err(|_| FORM)?;
        let host = url.host_str().filter(|host| !host.contains([',', '%']));
        let splits_password = url.path().contains('@') || url.fragment().is_some();
        if !matches!(scheme, Some("postgres" | "postgresql")) || splits_password {
            return Err(FORM.to_owned());
        }
        let mut parsed = Self {
            host: host.ok_or(FORM)?.to_owned(),
            port: url.port().unwrap_or(5432),
            config: Config::new(),
            schema: None,
            ca_file: None,
            is_verify_ca: false,
        };
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let first = [
            ("user", user),
            ("password", password),
            ("dbname", url.path().trim_matches('/')),
            ("application_name", "fanfare"),
            ("sslmode", "require"),
            ("channel_binding", "disable"),
        ];
        let query = url.query().unwrap_or_default().split('&');
        let query = query.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        for (name, value) in first.into_iter().chain(query) {
            let value = percent_decode_str(value).decode_utf8().map_err(|_| FORM)?;
            if !value.is_empty() {
                parsed.set(&name.to_ascii_lowercase(), &value)?;
            }
        }
        match parsed.config.get_user() {
            Some(_) => Ok(parsed),
            None => Err(format!("has no user name: it {FORM}")),
        }
    }
}

impl DatabaseUrl {
    /// Says where the tables are, without credentials.
    pub fn location(&self) -> String {
        let name = self.config.get_dbname().unwrap_or_default();
        let schema = self.schema.as_ref().map(|name| format!("?schema={name}"));
        format!(
            "{}:{}/{name}{}",
            self.host,
            self.port,
            schema.unwrap_or_default()
        )
    }

    /// Returns whether the certificate must name the host. Anybody can get a certificate from the
    /// machine's authorities, so `verify-ca` skips the name only with `sslrootcert`.
    pub(super) fn checks_name(&self) -> bool {
        !self.is_verify_ca || self.ca_file.is_none()
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        let config = &mut self.config;
        match (name, value) {
            ("user", _) => _ = config.user(value),
            ("password", _) => _ = config.password(value),
            ("dbname", _) => _ = config.dbname(value),
            ("options", _) => _ = config.options(value),
            ("application_name", _) => _ = config.application_name(value),
            ("schema" | "currentschema", _) => self.schema = Some(value.to_owned()),
            ("sslrootcert", _) => self.ca_file = (value != "system").then(|| value.into()),
            ("sslmode" | "ssl", _) => {
                config.ssl_mode(ssl_mode(value)?);
                self.is_verify_ca = value == "verify-ca";
            }
            ("channel_binding" | "channelbinding", _) => {
                config.channel_binding(channel_binding(value)?);
            }
            _ if IGNORED.contains(&name) => {}
            // Without a user name, this may be part of a password with an unescaped `/`.
            _ if config.get_user().is_none() => return Err(FORM.to_owned()),
            _ => {
                return Err(format!(
                    "the parameter `{name}` is not supported: remove it"
                ));
            }
        }
        Ok(())
    }
}

fn ssl_mode(value: &str) -> Result<SslMode, &'static str> {
    match value {
        "require" | "verify-ca" | "verify-full" | "true" => Ok(SslMode::Require),
        "disable" | "false" => Ok(SslMode::Disable),
        _ => Err("`sslmode` must be `require`, which verifies the certificate, or `disable`"),
    }
}

fn channel_binding(value: &str) -> Result<ChannelBinding, &'static str> {
    match value {
        "require" => Ok(ChannelBinding::Require),
        "prefer" => Ok(ChannelBinding::Prefer),
        "disable" => Ok(ChannelBinding::Disable),
        _ => Err("`channel_binding` must be `require`, `prefer` or `disable`"),
    }
}

#[cfg(test)]
mod tests;
