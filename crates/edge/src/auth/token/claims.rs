//! Reads the claims of a token into rights, and writes the claims of a new token.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::credential::check_subject;
use fanfare_core::grant::{Grants, Rights};
use fanfare_core::limit::MAX_DATA_DEPTH;
use fanfare_core::millis;
use fanfare_core::name::TopicPattern;
use fanfare_core::presence::MemberData;
use fanfare_host::escape_controls;
use jsonwebtoken::{EncodingKey, Header, encode};
use serde_json::{Map, Value, json};

use super::keys::{Signer, bad, part, secret_lines};
use super::templates::Templates;
use super::{BadKey, BadToken, Keys, check_size, quoted};

/// The maximum number of patterns in one list.
pub const MAX_PATTERNS: usize = 100;
/// The placeholder for the token's `tid` in an issuer, as Microsoft Entra ID writes it.
const TENANT: &str = "{tenantid}";
/// The member, next to the grants, that holds the subject's presence data.
const MEMBER_DATA: &str = "member_data";

/// The configured requirements for tokens.
#[derive(Clone, Debug)]
pub struct TokenRules {
    /// The claim that lists what a token allows.
    pub claim: String,
    /// The claim that names the user.
    pub subject_claim: String,
    /// The accepted values of `iss` and `aud`. An empty list accepts any.
    pub issuers: Vec<String>,
    pub audiences: Vec<String>,
    /// How far the clock of an issuer may be ahead.
    pub clock_skew: Duration,
    /// How far in the future a token may expire.
    pub max_lifetime: Duration,
    /// The grants of a token that does not have `claim`.
    pub user: Templates,
    /// The claims with which an adapter limits a token to one topic. Such a token does not get `user`.
    pub topic_claims: Vec<&'static str>,
}

fn wrong(why: impl Into<String>) -> BadToken {
    BadToken::Claims(why.into())
}

pub(super) fn decode(raw: &str) -> Result<Map<String, Value>, BadToken> {
    part(raw).ok_or_else(|| wrong("the claims are not a JSON object in base64url"))
}

/// Reads the claims of a token whose signature has been verified.
pub(super) fn read(
    raw: &str,
    by: Signer,
    rules: &TokenRules,
    wall_ms: u64,
) -> Result<Rights, BadToken> {
    let claims = decode(raw)?;
    let subject = subject(&claims, &rules.subject_claim, by)?;
    let expires_ms = time(&claims, "exp")?.ok_or_else(|| wrong("`exp` is missing"))?;
    if expires_ms <= wall_ms {
        return Err(BadToken::Expired);
    }
    let (max_lifetime, skew) = (millis(rules.max_lifetime), millis(rules.clock_skew));
    // The skew is added because an issuer that uses the maximum lifetime has its own clock.
    if expires_ms - wall_ms > max_lifetime.saturating_add(skew) {
        let why = "`exp` is later than `auth.max_lifetime` allows";
        return Err(wrong(why));
    }
    past_time(&claims, "nbf", rules.clock_skew, wall_ms)?;
    let issued_ms = past_time(&claims, "iat", rules.clock_skew, wall_ms)?;
    // Revocations are remembered only this long, so an older token might have been revoked.
    let oldest = wall_ms.saturating_sub(max_lifetime.saturating_add(skew));
    if issued_ms.is_some_and(|at| at < oldest) {
        return Err(wrong("`iat` is longer ago than `auth.max_lifetime` allows"));
    }
    check_issuer(&claims, &rules.issuers, by)?;
    check_audience(&claims, &rules.audiences, by)?;
    let grants = match claims.get(&rules.claim) {
        // Member data alone grants no topics, so `auth.user` still applies.
        Some(granted)
            if granted
                .as_object()
                .is_some_and(|all| all.keys().eq([MEMBER_DATA])) =>
        {
            Grants {
                member_data: grants(granted, &rules.claim)?.member_data,
                ..user_grants(&claims, rules, subject)?
            }
        }
        Some(granted) => grants(granted, &rules.claim)?,
        None => user_grants(&claims, rules, subject)?,
    };
    Ok(Rights {
        subject: Some(Arc::from(subject)),
        grants: Arc::new(grants),
        issued_ms,
        expires_ms: Some(expires_ms),
        key: None,
        signed_by: Some(by.key),
    })
}

/// Returns the grants of a token that lists none, unless it was issued for a single topic.
fn user_grants(
    claims: &Map<String, Value>,
    rules: &TokenRules,
    subject: &str,
) -> Result<Grants, BadToken> {
    for name in &rules.topic_claims {
        let topic = claims.get(*name).and_then(Value::as_str);
        if topic.is_some_and(|topic| !topic.is_empty()) {
            return Err(wrong(format!(
                "the claim `{name}` makes it a subscription token: remove it, or list grants in `{}`",
                rules.claim
            )));
        }
    }
    rules.user.of(subject, claims)
}

/// Reads only the subject. The issuer is checked, because tenants may share their signing keys.
pub(super) fn read_subject(raw: &str, by: Signer, rules: &TokenRules) -> Option<Arc<str>> {
    let claims: Map<String, Value> = part(raw)?;
    check_issuer(&claims, &rules.issuers, by).ok()?;
    subject(&claims, &rules.subject_claim, by)
        .ok()
        .map(Arc::from)
}

fn subject<'a>(
    claims: &'a Map<String, Value>,
    name: &str,
    by: Signer,
) -> Result<&'a str, BadToken> {
    // Tokens of `fanfare token issue` and of the client libraries only have `sub`, whatever an issuer uses.
    let name = match by.is_secret && !claims.contains_key(name) {
        true => "sub",
        false => name,
    };
    let subject = match claims.get(name) {
        Some(Value::String(subject)) => subject,
        Some(_) => {
            let why = format!("`{name}` must be a string, even for a number: \"17\"");
            return Err(wrong(why));
        }
        None => return Err(wrong(format!("`{name}` is missing"))),
    };
    check_subject(subject).map_err(|why| wrong(format!("`{name}` {why}")))?;
    Ok(subject)
}

/// Reads a claim in seconds since 1970, and returns it in milliseconds.
pub(super) fn time(claims: &Map<String, Value>, name: &str) -> Result<Option<u64>, BadToken> {
    let Some(value) = claims.get(name) else {
        return Ok(None);
    };
    let whole = value.as_u64().map(|seconds| seconds.saturating_mul(1_000));
    let broken = || {
        let seconds = value.as_f64().filter(|seconds| *seconds >= 0.0)?;
        // The cast saturates, and such a distant time is refused later.
        Some((seconds * 1_000.0) as u64)
    };
    let at = whole.or_else(broken);
    let at = at.ok_or_else(|| wrong(format!("`{name}` is not a time in seconds since 1970")))?;
    Ok(Some(at))
}

/// Like [`time`], for a claim that must not be more than `skew` in the future.
pub(super) fn past_time(
    claims: &Map<String, Value>,
    name: &str,
    skew: Duration,
    wall_ms: u64,
) -> Result<Option<u64>, BadToken> {
    match time(claims, name)? {
        Some(at) if Duration::from_millis(at.saturating_sub(wall_ms)) > skew => {
            Err(wrong(format!(
                "`{name}` is in the future, by {} s: correct the clocks, or raise `auth.clock_skew`",
                (at - wall_ms) / 1_000
            )))
        }
        at => Ok(at),
    }
}

/// A token that was signed with the secret may leave `iss` out.
pub(super) fn check_issuer(
    claims: &Map<String, Value>,
    wanted: &[String],
    by: Signer,
) -> Result<(), BadToken> {
    let found = claims.get("iss");
    if wanted.is_empty() || found.is_none() && by.is_secret {
        return Ok(());
    }
    let tenant = claims.get("tid").and_then(Value::as_str);
    let matches = |issuer: &String| {
        let expected = match issuer.contains(TENANT) {
            true => tenant.map(|tenant| issuer.replace(TENANT, tenant)),
            false => Some(issuer.clone()),
        };
        expected.is_some_and(|expected| found.is_some_and(|found| *found == *expected))
    };
    match wanted.iter().any(matches) {
        true => Ok(()),
        false => Err(mismatch("iss", wanted, found)),
    }
}

/// A token that was signed with the secret may leave `aud` out. An issuer's token without `aud` names its application
/// in `client_id` (Amazon Cognito) or in `azp` (Clerk).
pub(super) fn check_audience(
    claims: &Map<String, Value>,
    wanted: &[String],
    by: Signer,
) -> Result<(), BadToken> {
    if wanted.is_empty() || !claims.contains_key("aud") && by.is_secret {
        return Ok(());
    }
    let mut names = ["aud", "client_id", "azp"].into_iter();
    let name = names
        .find(|name| claims.contains_key(*name))
        .unwrap_or("aud");
    let is_wanted = |found: &Value| wanted.iter().any(|audience| found == audience);
    match claims.get(name) {
        Some(Value::Array(all)) if name == "aud" && all.iter().any(is_wanted) => Ok(()),
        Some(one) if is_wanted(one) => Ok(()),
        found => Err(mismatch(name, wanted, found)),
    }
}

fn mismatch(name: &str, wanted: &[String], found: Option<&Value>) -> BadToken {
    // Issuers' URLs differ near their end, so more is shown than of other claims.
    const MAX_BYTES: usize = 200;
    let wanted: Vec<_> = wanted.iter().map(|one| format!("{one:?}")).collect();
    let found = found.map_or_else(|| "missing".to_owned(), Value::to_string);
    let found = escape_controls(&found[..found.floor_char_boundary(MAX_BYTES)]);
    wrong(format!(
        "`{name}` must be {}, but is {found}",
        wanted.join(" or ")
    ))
}

/// Reads fanfare's own claim. An unknown member is refused, because it may be meant as a
/// restriction.
fn grants(granted: &Value, claim: &str) -> Result<Grants, BadToken> {
    let members = granted.as_object();
    let members = members.ok_or_else(|| wrong(format!("`{claim}` must be an object")))?;
    let mut grants = Grants::default();
    for (name, value) in members {
        let list = match name.as_str() {
            "subscribe" => &mut grants.subscribe,
            "publish" => &mut grants.publish,
            "history" => &mut grants.history,
            "presence" => &mut grants.presence,
            "delete" => &mut grants.delete,
            "author" => &mut grants.author,
            MEMBER_DATA => {
                let data = member_data(value);
                let why = |why| wrong(format!("`{claim}.{name}`: {why}"));
                grants.member_data = Some(data.map_err(why)?);
                continue;
            }
            "admin" => {
                let admin = value.as_bool();
                let why = || wrong(format!("`{claim}.admin` must be true or false"));
                grants.admin = admin.ok_or_else(why)?;
                continue;
            }
            other => {
                let why = format!("`{claim}` has an unknown member {}", quoted(other));
                return Err(wrong(why));
            }
        };
        *list = patterns(value).map_err(|why| wrong(format!("`{claim}.{name}` {why}")))?;
    }
    Ok(grants)
}

/// Reads a list of patterns. An error continues a sentence that begins with the name of the list.
pub fn patterns(value: &Value) -> Result<Vec<TopicPattern>, String> {
    let rows = value.as_array().ok_or("must be a list of patterns")?;
    check_count(rows.len())?;
    let pattern = |row: &Value| {
        let text = row.as_str().ok_or("must be a list of patterns")?;
        text.parse().map_err(|why| {
            format!(
                "contains {}, which is not a valid pattern: {why}",
                quoted(text)
            )
        })
    };
    rows.iter().map(pattern).collect()
}

fn check_count(patterns: usize) -> Result<(), String> {
    match patterns > MAX_PATTERNS {
        true => Err(format!(
            "has {patterns} patterns; the limit is {MAX_PATTERNS}"
        )),
        false => Ok(()),
    }
}

/// The claims of a token to issue.
#[derive(Clone, Debug)]
pub struct Claims {
    pub subject: String,
    /// If these are empty, the token has no claim about topics, and `auth.user` applies.
    pub grants: Grants,
    pub issued_ms: u64,
    pub lifetime: Duration,
}

impl Claims {
    /// Returns the token, signed with the first secret in `secrets`, which has the format of
    /// [`Keys::secrets`]. `claim` is as in [`TokenRules::claim`].
    pub fn sign(&self, secrets: &str, claim: &str) -> Result<String, BadKey> {
        self.sign_with(secrets, claim, Map::new())
    }

    /// Like [`sign`](Self::sign), for a token that has these other claims too.
    pub fn sign_with(
        &self,
        secrets: &str,
        claim: &str,
        others: Map<String, Value>,
    ) -> Result<String, BadKey> {
        check_subject(&self.subject).map_err(|why| bad(format!("SUBJECT {why}")))?;
        for (name, list) in lists(&self.grants) {
            check_count(list.len()).map_err(|why| bad(format!("`{name}` {why}")))?;
        }
        // Secrets that a node would refuse must not be used for signing either.
        Keys::secrets(secrets)?;
        let secret = secret_lines(secrets).next().map(|(_, line)| line);
        let issued = self.issued_ms / 1_000;
        let mut claims = Value::Object(others);
        claims["sub"] = self.subject.as_str().into();
        claims["iat"] = issued.into();
        claims["exp"] = issued.saturating_add(self.lifetime.as_secs()).into();
        if !self.grants.allows_nothing() {
            claims[claim] = written(&self.grants);
        }
        let key = EncodingKey::from_secret(secret.unwrap_or_default().as_bytes());
        let token = key.and_then(|key| encode(&Header::default(), &claims, &key));
        let token = token.map_err(|why| bad(why.to_string()))?;
        check_size(&token).map_err(|why| bad(format!("the token is too large: {why}")))?;
        Ok(token)
    }
}

fn member_data(value: &Value) -> Result<MemberData, String> {
    if depth(value) > MAX_DATA_DEPTH {
        return Err(format!("can have at most {MAX_DATA_DEPTH} levels"));
    }
    MemberData::of_compact(&value.to_string()).map_err(|why| why.to_string())
}

fn depth(value: &Value) -> usize {
    let deepest = match value {
        Value::Array(items) => items.iter().map(depth).max(),
        Value::Object(members) => members.values().map(depth).max(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => return 0,
    };
    1 + deepest.unwrap_or(0)
}

/// Returns each list of patterns with its name in the claim.
fn lists(grants: &Grants) -> [(&'static str, &[TopicPattern]); 6] {
    [
        ("subscribe", &grants.subscribe),
        ("publish", &grants.publish),
        ("history", &grants.history),
        ("presence", &grants.presence),
        ("delete", &grants.delete),
        ("author", &grants.author),
    ]
}

fn written(grants: &Grants) -> Value {
    let mut claim = json!({});
    for (name, patterns) in lists(grants) {
        if !patterns.is_empty() {
            claim[name] = patterns.iter().map(TopicPattern::as_str).collect();
        }
    }
    let data = grants.member_data.as_ref();
    if let Some(data) = data.and_then(|data| data.as_str().parse().ok()) {
        claim[MEMBER_DATA] = data;
    }
    if grants.admin {
        claim["admin"] = true.into();
    }
    claim
}
