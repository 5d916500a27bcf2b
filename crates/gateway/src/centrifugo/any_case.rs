//! Matches the names in a backend's JSON in any letter case, as Go's decoder does for Centrifugo.
//! Channels, and the names within an application's own values such as `data`, keep their case.

use std::collections::BTreeMap;
use std::fmt;

use serde::Deserializer as _;
use serde::de::{DeserializeOwned, Error as _, MapAccess, Visitor};
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Map, Value};

use crate::dialect::respell_claim;

/// Ten times the channels that a connection can have.
const MAX_MEMBERS: usize = 10_000;
/// The claims that Centrifugo reads.
const CLAIMS: &str = "sub exp nbf iat iss aud expire_at client channel channels subs info b64info \
                      meta override server_tags_filter";

type Members<'a> = BTreeMap<String, &'a RawValue>;

/// The kinds of object whose members Centrifugo defines. None can contain its own kind, which
/// bounds the recursion.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Shape {
    /// A request, a response, a result or a token.
    Top,
    Subscriptions,
    Subscription,
    Overrides,
    Flat,
}

impl Shape {
    fn of_member(self, name: &str) -> Option<Self> {
        match (self, name) {
            (Self::Top, "subs") => Some(Self::Subscriptions),
            (Self::Subscriptions, _) => Some(Self::Subscription),
            (Self::Top | Self::Subscription, "override") => Some(Self::Overrides),
            (Self::Top, "error" | "disconnect" | "since") | (Self::Overrides, _) => {
                Some(Self::Flat)
            }
            _ => None,
        }
    }

    /// Returns an object of this shape with its names in lower case.
    fn lower(self, json: &[u8]) -> serde_json::Result<Box<RawValue>> {
        let reader = Reader {
            max: MAX_MEMBERS,
            keeps_case: self == Self::Subscriptions,
        };
        let mut lowered = BTreeMap::new();
        for (name, value) in reader.read(json)? {
            let value = match self.of_member(&name) {
                Some(shape) if value.get().starts_with('{') => {
                    shape.lower(value.get().as_bytes())?
                }
                _ => value.to_owned(),
            };
            lowered.insert(name, value);
        }
        to_raw_value(&lowered)
    }
}

/// Decodes an object, and refuses any other JSON.
pub(super) fn decode<T: DeserializeOwned>(json: &[u8]) -> serde_json::Result<T> {
    serde_json::from_str(Shape::Top.lower(json)?.get())
}

/// Returns the members of an object by their names in lower case. It refuses more than `max`,
/// because they would take far more memory than their text.
pub(super) fn members(json: &[u8], max: usize) -> serde_json::Result<Members<'_>> {
    let keeps_case = false;
    Reader { max, keeps_case }.read(json)
}

/// Adds Centrifugo's claims under their usual names.
pub(super) fn lower_claims(claims: &mut Map<String, Value>) -> serde_json::Result<()> {
    for name in CLAIMS.split(' ') {
        respell_claim(claims, name);
        if let Some(shape) = Shape::Top.of_member(name)
            && let Some(value) = claims.get_mut(name).filter(|value| value.is_object())
        {
            *value = serde_json::from_str(shape.lower(value.to_string().as_bytes())?.get())?;
        }
    }
    Ok(())
}

/// Reads an object. Of several members with one name, the last that is not null counts.
struct Reader {
    max: usize,
    keeps_case: bool,
}

impl Reader {
    fn read(self, json: &[u8]) -> serde_json::Result<Members<'_>> {
        let mut parser = serde_json::Deserializer::from_slice(json);
        let members = parser.deserialize_map(self)?;
        parser.end().map(|()| members)
    }
}

impl<'a> Visitor<'a> for Reader {
    type Value = Members<'a>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut object: A) -> Result<Self::Value, A::Error> {
        let mut members = Members::new();
        for _ in 0..=self.max {
            let Some((mut name, value)) = object.next_entry::<String, &RawValue>()? else {
                return Ok(members);
            };
            if !self.keeps_case {
                name.make_ascii_lowercase();
            }
            if value.get() != "null" || !members.contains_key(&name) {
                members.insert(name, value);
            }
        }
        let why = format!("an object has more than {} members", self.max);
        Err(A::Error::custom(why))
    }
}
