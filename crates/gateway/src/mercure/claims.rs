//! Reads what a token of either version allows. Its signature and times are verified elsewhere.

use std::sync::Arc;

use fanfare_core::code::Code;
use fanfare_core::receipt::Refusal;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::Version;
use super::config::Config;
use super::selector::{Budget, Kind, Registry, Selection, Selector, Topic};
use crate::problem::invalid;

pub(super) const DETAIL_TYPE: &str = "https://mercure.rocks/authorization-detail";
/// The second name is for identity providers that require custom claims to be URLs.
const V0_CLAIMS: [&str; 2] = ["mercure", "https://mercure.rocks/"];
const MAX_SELECTORS: usize = 1_000;

type Object = Map<String, Value>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    Publish,
    Subscribe,
}

impl Action {
    fn name(self) -> &'static str {
        match self {
            Self::Publish => "publish",
            Self::Subscribe => "subscribe",
        }
    }
}

/// The topics for which a token allows one action.
pub(super) struct Scope {
    pub(super) version: Version,
    grants: Vec<Grant>,
}

struct Grant {
    topics: Selection,
    is_empty: bool,
    payload: Option<Value>,
}

/// An entry of a token, before its selectors are compiled.
struct Entry<'a> {
    has_action: bool,
    selectors: Vec<Selector>,
    payload: &'a Value,
}

impl Scope {
    pub(super) const ANONYMOUS: Self = Self {
        version: Version::V0,
        grants: Vec::new(),
    };

    pub(super) fn read(
        header: &Object,
        claims: &Object,
        action: Action,
        config: &Config,
        registry: &Arc<Registry>,
    ) -> Result<Self, Refusal> {
        let read = || {
            let (version, entries) = entries(header, claims, action, config)?;
            Ok(Self {
                version,
                grants: compile(entries, registry)?,
            })
        };
        read().map_err(|why: Refusal| match why.is_retryable() {
            true => why,
            false => Refusal::new(
                Code::Unauthenticated,
                format!("the token is not valid: {}", why.detail),
            ),
        })
    }

    /// Returns true if the token has no selector for the action.
    pub(super) fn is_empty(&self) -> bool {
        self.grants.iter().all(|grant| grant.is_empty)
    }

    pub(super) fn allows(&self, topic: &Topic) -> bool {
        self.grants.iter().any(|grant| grant.topics.matches(topic))
    }

    pub(super) fn selection(&self) -> Selection {
        Selection::union(self.grants.iter().map(|grant| &grant.topics))
    }

    /// Returns the payload for the events of a subscription.
    pub(super) fn payload(&self, selector: &Selector) -> Option<Value> {
        let topic = Topic::new(&selector.text);
        let applies = |grant: &&Grant| self.version == Version::V0 || grant.topics.matches(&topic);
        self.grants.iter().find(applies)?.payload.clone()
    }
}

/// Also compiles the entries for other actions, because one bad entry invalidates a token.
fn compile(entries: Vec<Entry<'_>>, registry: &Arc<Registry>) -> Result<Vec<Grant>, Refusal> {
    if entries
        .iter()
        .map(|entry| entry.selectors.len())
        .sum::<usize>()
        > MAX_SELECTORS
    {
        return Err(invalid(format!(
            "it has more than {MAX_SELECTORS} selectors"
        )));
    }
    let (mut grants, mut budget) = (Vec::new(), Budget::default());
    for entry in entries {
        let topics = Selection::compile(&entry.selectors, registry, &mut budget)?;
        if entry.has_action {
            let payload = (!entry.payload.is_null()).then(|| entry.payload.clone());
            let is_empty = entry.selectors.is_empty();
            grants.push(Grant {
                topics,
                is_empty,
                payload,
            });
        }
    }
    Ok(grants)
}

fn entries<'a>(
    header: &Object,
    claims: &'a Object,
    action: Action,
    config: &Config,
) -> Result<(Version, Vec<Entry<'a>>), Refusal> {
    let typ = member(header, "typ").as_str().unwrap_or("");
    let is_access_token = ["at+jwt", "application/at+jwt"]
        .iter()
        .any(|name| name.eq_ignore_ascii_case(typ));
    let all_details = member(claims, "authorization_details");
    let details = all_details.as_array().into_iter().flatten();
    let details = Vec::from_iter(details.filter(|detail| detail["type"] == DETAIL_TYPE));
    let v0_claim = V0_CLAIMS
        .iter()
        .map(|name| member(claims, name))
        .find(|claim| !claim.is_null());
    // During a migration, a token may have the claims of both versions.
    let is_v1 = match v0_claim {
        Some(_) => is_access_token && !details.is_empty() && config.accepts_v1_tokens(),
        None => is_access_token || !details.is_empty(),
    };
    if !is_v1 {
        let entry = v0_claim.map(|claim| v0_entry(claim, action)).transpose()?;
        return Ok((Version::V0, Vec::from_iter(entry)));
    }
    let (audience, is_ours) = (member(claims, "aud"), |one: &Value| *one == config.audience);
    let has_audience = is_ours(audience)
        || audience
            .as_array()
            .is_some_and(|all| all.iter().any(is_ours));
    let requirements = [
        (
            config.accepts_v1_tokens(),
            "Mercure 1.0 tokens need the settings `mercure.issuer` and `mercure.audience`",
        ),
        (is_access_token, "its header must have the `typ` at+jwt"),
        (
            *member(claims, "iss") == config.issuer,
            "`iss` must equal `mercure.issuer`",
        ),
        (has_audience, "`aud` must include `mercure.audience`"),
        (claims.contains_key("exp"), "`exp` is required"),
        (
            all_details.is_array() || all_details.is_null(),
            "`authorization_details` must be an array",
        ),
    ];
    if let Some((_, why)) = requirements.into_iter().find(|(is_met, _)| !is_met) {
        return Err(invalid(why));
    }
    let entries = details.into_iter().map(|detail| v1_entry(detail, action));
    Ok((Version::V1, entries.collect::<Result<_, _>>()?))
}

fn member<'a>(object: &'a Object, name: &str) -> &'a Value {
    object.get(name).unwrap_or(&Value::Null)
}

fn v0_entry(claim: &Value, action: Action) -> Result<Entry<'_>, Refusal> {
    // PHP encodes an empty object as an array.
    if !claim.is_object() && !claim.as_array().is_some_and(Vec::is_empty) {
        return Err(invalid("the claim `mercure` must be an object"));
    }
    let name = action.name();
    let texts = Option::<Vec<&str>>::deserialize(&claim[name])
        .map_err(|_| invalid(format!("`mercure.{name}` must be an array of strings")))?;
    let selectors = texts
        .into_iter()
        .flatten()
        .map(|text| Selector::new(Kind::Template, text));
    Ok(Entry {
        has_action: true,
        selectors: selectors.collect::<Result<_, _>>()?,
        payload: &claim["payload"],
    })
}

fn v1_entry(detail: &Value, action: Action) -> Result<Entry<'_>, Refusal> {
    let actions = Vec::<&str>::deserialize(&detail["actions"]).unwrap_or_default();
    let topics = detail["topics"].as_array().map_or(&[][..], Vec::as_slice);
    if actions.is_empty() || topics.is_empty() {
        return Err(invalid(
            "an authorization detail needs non-empty arrays of `actions` (strings) and `topics`",
        ));
    }
    Ok(Entry {
        has_action: actions.contains(&action.name()),
        selectors: topics.iter().map(v1_selector).collect::<Result<_, _>>()?,
        payload: &detail["payload"],
    })
}

fn v1_selector(topic: &Value) -> Result<Selector, Refusal> {
    let kind = match topic["match_type"].is_null() {
        true => Some(Kind::Exact),
        false => topic["match_type"].as_str().and_then(Kind::from_match_type),
    };
    match (kind, topic["match"].as_str()) {
        (Some(kind), Some(text)) => Selector::new(kind, text),
        (None, _) => Err(invalid("`match_type` must be `exact` or `urlpattern`")),
        (_, None) => Err(invalid(
            "each of `topics` must be an object with the string `match`",
        )),
    }
}

#[cfg(test)]
mod tests;
