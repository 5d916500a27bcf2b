//! What a configuration says of credentials.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Keys of tokens, and what callers may do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Auth {
    /// What tokens are signed with (HS256): 32 bytes at least, the same at every node. Default: none.
    pub secret: Hidden,
    /// A file of secrets, one a line: tokens of each are good, and the first one signs. Default: none.
    pub secret_file: PathBuf,
    /// The public key of an issuer of tokens, in PEM. Default: none.
    pub public_key_file: PathBuf,
    /// Public keys of an issuer, as a JSON Web Key Set. Default: none.
    pub jwks_file: PathBuf,
    /// Where an issuer publishes such a set, https://…, fetched again every 10 minutes. Needs `issuer` and
    /// `audience`. Default: none.
    pub jwks_url: String,
    /// `iss` that tokens of an issuer must have, or a list of them. `{tenantid}` stands for the token's `tid`. Default:
    /// any.
    pub issuer: OneOrMany,
    /// `aud` that tokens of an issuer must have, or a list of them. Default: any.
    pub audience: OneOrMany,
    /// The claim that names the user. Default: `sub`.
    pub subject_claim: String,
    /// By how much the clock of an issuer may be ahead. Default: `10s`.
    #[serde(with = "humantime_serde")]
    pub clock_skew: Duration,
    /// The claim that lists what a token allows. Default: `fanfare`.
    pub claim: String,
    /// Longest life of a token from now on. Default: `30d`.
    #[serde(with = "humantime_serde")]
    pub max_lifetime: Duration,
    /// Messages say who published them: `sub` of the token. Default: `true`.
    pub author: bool,
    /// What everybody may do, with a token or without. Default: nothing.
    pub anonymous: Allowed,
    /// What a token allows that does not say it: `{sub}` stands for its subject. Default: nothing.
    pub user: Allowed,
}

/// Patterns of topics.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Allowed {
    /// To subscribe to, to poll, and to read the history of.
    pub subscribe: Vec<String>,
    /// To publish to.
    pub publish: Vec<String>,
    /// To poll and read the history of alone.
    pub history: Vec<String>,
    /// To join, and to see the members of.
    pub presence: Vec<String>,
}

impl Allowed {
    /// Each list with its key.
    pub(super) fn lists(&self, of: &str) -> [(String, &[String]); 4] {
        let list = |name: &str, list| (format!("{of}.{name}"), list);
        [
            list("subscribe", &self.subscribe[..]),
            list("publish", &self.publish[..]),
            list("history", &self.history[..]),
            list("presence", &self.presence[..]),
        ]
    }
}

impl Default for Auth {
    fn default() -> Self {
        Self {
            secret: Hidden::default(),
            secret_file: PathBuf::new(),
            public_key_file: PathBuf::new(),
            jwks_file: PathBuf::new(),
            jwks_url: String::new(),
            issuer: OneOrMany::default(),
            audience: OneOrMany::default(),
            subject_claim: "sub".to_owned(),
            clock_skew: Duration::from_secs(10),
            claim: "fanfare".to_owned(),
            max_lifetime: Duration::from_secs(30 * 86_400),
            author: true,
            anonymous: Allowed::default(),
            user: Allowed::default(),
        }
    }
}

impl Auth {
    /// True if there is something to check a token with.
    pub fn has_key(&self) -> bool {
        let files = [&self.secret_file, &self.public_key_file, &self.jwks_file];
        let texts = [&self.secret.0, &self.jwks_url];
        texts.iter().any(|text| !text.is_empty())
            || files.iter().any(|file| !file.as_os_str().is_empty())
    }
}

/// A setting that takes one string or a list of them. An empty string means that it is not set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OneOrMany(pub Vec<String>);

impl Serialize for OneOrMany {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match &*self.0 {
            [] => to.serialize_str(""),
            [one] => to.serialize_str(one),
            many => many.serialize(to),
        }
    }
}

impl<'de> Deserialize<'de> for OneOrMany {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged, expecting = "expected a string in quotes, or a list of them")]
        enum Written {
            One(String),
            Many(Vec<String>),
        }

        let all = match Written::deserialize(from)? {
            Written::One(one) => vec![one],
            Written::Many(many) => many,
        };
        let trimmed = all.iter().map(|one| one.trim().to_owned());
        Ok(Self(trimmed.filter(|one| !one.is_empty()).collect()))
    }
}

/// A value that no log shows.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Hidden(pub String);

impl fmt::Debug for Hidden {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(hidden)")
    }
}
