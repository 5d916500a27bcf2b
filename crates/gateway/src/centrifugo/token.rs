//! Connection and subscription tokens, signed with `centrifugo.secret` or with a native key.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fanfare_core::code::Code;
use fanfare_core::receipt::Refusal;
use fanfare_edge::Edge;
use fanfare_edge::auth::{Client, Principal, Validity};
use fanfare_edge::token::{self, BadToken, Signed};
use fanfare_outbound::proxy::MAX_TIMEOUT;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::client_id::ClientId;
use super::config::Settings;
use super::errors::{Failure, malformed};
use super::payload::{Base64, either};
use super::reply::Expiry;
use super::{TRANSPORT, any_case};
use crate::problem::unauthenticated;

/// Clients request a new token only once the old one has expired, so it counts this much longer.
pub(super) const GRACE: Duration = Duration::from_secs(25);
/// What a refresh proxy extends counts this much longer, which outlasts the slowest call.
pub(super) const PROXY_GRACE: Duration = MAX_TIMEOUT.saturating_add(GRACE);

/// An option of a subscription that is refused, because ignoring it would reveal publications.
pub(super) const FILTER: &str = "server_tags_filter";

/// What a backend says about one subscription, in a token or through the server API.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct ChannelOptions {
    info: Option<Value>,
    b64info: Option<Base64>,
    data: Option<Value>,
    b64data: Option<Base64>,
    #[serde(rename = "override")]
    overrides: Option<Value>,
}

impl ChannelOptions {
    pub(super) fn info(&self) -> Bytes {
        either(self.info.as_ref(), self.b64info.as_ref())
    }

    /// Returns the data for the client's `subscribed` event.
    pub(super) fn data(&self) -> Bytes {
        either(self.data.as_ref(), self.b64data.as_ref())
    }

    /// Returns the value that replaces a setting. Encoders of Protobuf write false as `{}`.
    pub(super) fn overridden(&self, setting: &str) -> Option<bool> {
        let wrapper = &self.overrides.as_ref()?[setting];
        wrapper.is_object().then(|| wrapper["value"] == true)
    }
}

/// The claims that Centrifugo defines, apart from those that the edge checks.
pub(super) struct Claims {
    channel: String,
    options: ChannelOptions,
    subscriptions: BTreeMap<String, ChannelOptions>,
    /// Replaces `exp` once the token has been accepted.
    expire_at: Option<u64>,
    meta: Option<Value>,
}

impl Claims {
    pub(super) fn read(claims: &Map<String, Value>) -> Result<Self, Refusal> {
        let has_filter = |options: &Map<String, Value>| options.get(FILTER).is_some_and(is_filter);
        let subs = claims.get("subs").and_then(Value::as_object);
        let subs = subs.into_iter().flat_map(Map::values);
        if has_filter(claims) || subs.filter_map(Value::as_object).any(has_filter) {
            return Err(unauthenticated(format!(
                "fanfare does not offer `{FILTER}`: give these publications a channel of their own"
            )));
        }
        let mut subscriptions: BTreeMap<_, _> = claim(claims, "subs")?;
        for channel in claim::<Vec<String>>(claims, "channels")? {
            subscriptions.entry(channel).or_default();
        }
        Ok(Self {
            channel: claim(claims, "channel")?,
            options: ChannelOptions {
                info: claim(claims, "info")?,
                b64info: claim(claims, "b64info")?,
                overrides: claim(claims, "override")?,
                ..ChannelOptions::default()
            },
            subscriptions,
            expire_at: claim(claims, "expire_at")?,
            meta: claim(claims, "meta")?,
        })
    }
}

/// Returns true if the value of [`FILTER`] would hide publications from a subscriber.
pub(super) fn is_filter(value: &Value) -> bool {
    value.as_object().is_some_and(|filter| !filter.is_empty())
}

fn claim<T: DeserializeOwned + Default>(
    claims: &Map<String, Value>,
    name: &str,
) -> Result<T, Refusal> {
    match claims.get(name) {
        None | Some(Value::Null) => Ok(T::default()),
        Some(value) => T::deserialize(value)
            .map_err(|error| unauthenticated(malformed(&format!("the claim `{name}`"), error))),
    }
}

/// What has admitted a client.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    Nothing,
    Token,
    Proxy,
}

/// What a connection token or the connect proxy establishes.
pub(super) struct Login {
    pub(super) source: Source,
    /// The rights, which include the [`GRACE`] of a token.
    pub(super) principal: Principal,
    /// Their end without it.
    pub(super) ends_ms: Option<u64>,
    pub(super) expiry: Expiry,
    pub(super) info: Bytes,
    /// The data for the client's `connected` event.
    pub(super) data: Bytes,
    /// What only the proxies see.
    pub(super) meta: Option<Value>,
    pub(super) subscriptions: BTreeMap<String, ChannelOptions>,
}

impl Login {
    /// Leaves the expiry to the refresh proxy, so the client is not told of it.
    pub(super) fn leave_to_proxy(mut self) -> Self {
        self.expiry = Expiry::default();
        self.principal.rights.expires_ms = self.ends_ms;
        self.principal = self.principal.with_grace(PROXY_GRACE);
        self
    }
}

/// What a subscription token or the subscribe proxy establishes.
pub(super) struct Permit {
    /// The lifetime, which includes the [`GRACE`] of a token.
    pub(super) validity: Validity,
    /// Its end without that.
    pub(super) ends_ms: Option<u64>,
    pub(super) expiry: Expiry,
    pub(super) options: ChannelOptions,
}

impl Permit {
    /// Like [`Login::leave_to_proxy`].
    pub(super) fn leave_to_proxy(mut self) -> Self {
        self.expiry = Expiry::default();
        self.validity.expires_ms = self.ends_ms;
        self.validity = self.validity.with_grace(PROXY_GRACE);
        self
    }
}

#[derive(Clone, Copy)]
enum Signer {
    Centrifugo,
    Native,
}

pub(super) struct Verifier {
    pub(super) edge: Edge,
    pub(super) settings: Arc<Settings>,
}

impl Verifier {
    /// Verifies a connection token. An empty one is that of an anonymous client.
    pub(super) async fn login(&self, token: &str, client: Client) -> Result<Login, Refusal> {
        if token.is_empty() {
            return Ok(Login {
                source: Source::Nothing,
                ends_ms: None,
                principal: self.edge.access().authenticate(None, client)?,
                expiry: Expiry::default(),
                info: Bytes::new(),
                data: Bytes::new(),
                meta: None,
                subscriptions: BTreeMap::new(),
            });
        }
        let (signed, signer) = self.verify(token).await?;
        let login = self.read_login(token, &signed, signer, client.clone());
        login.inspect_err(|why| match signer {
            Signer::Native => self.edge.trace_refusal(token, &client, TRANSPORT, why),
            Signer::Centrifugo => {
                let user: String = claim(&signed.claims, "sub").unwrap_or_default();
                self.edge.trace_subject(&user, &client, TRANSPORT, why);
            }
        })
    }

    fn read_login(
        &self,
        token: &str,
        signed: &Signed,
        signer: Signer,
        client: Client,
    ) -> Result<Login, Refusal> {
        let (access, claims) = (self.edge.access(), Claims::read(&signed.claims)?);
        if !claims.channel.is_empty() {
            return Err(unauthenticated(
                "a token with the claim `channel` is for subscribing, not for connecting",
            ));
        }
        let principal = match signer {
            Signer::Native => {
                // `expire_at` can shorten a native token's life, but not extend it.
                let mut principal = access.authenticate(Some(token), client)?;
                let ends = [
                    principal.rights.expires_ms,
                    claims.expire_at.and_then(expires_ms),
                ];
                principal.rights.expires_ms = ends.into_iter().flatten().min();
                principal
            }
            Signer::Centrifugo => {
                let user: String = claim(&signed.claims, "sub")?;
                let user = Some(&*user).filter(|user| !user.is_empty());
                access.principal(
                    user,
                    access.user_grants(user, &signed.claims)?,
                    self.validity(signed, &claims)?,
                    client,
                )?
            }
        };
        let info = match (claims.options.info(), &principal.rights.grants.member_data) {
            (info, Some(data)) if info.is_empty() => data.as_str().to_owned().into(),
            (info, _) => info,
        };
        Ok(Login {
            source: Source::Token,
            ends_ms: principal.rights.expires_ms,
            expiry: expiry(&self.edge, principal.rights.expires_ms)?,
            principal: principal.with_grace(GRACE),
            info,
            data: Bytes::new(),
            meta: claims.meta,
            subscriptions: claims.subscriptions,
        })
    }

    /// Verifies the subscription token with which a `client` of `user` requests `channel`.
    pub(super) async fn permit(
        &self,
        token: &str,
        user: &str,
        client: ClientId,
        channel: &str,
    ) -> Result<Permit, Failure> {
        let (signed, _) = self.verify(token).await?;
        let claims = Claims::read(&signed.claims)?;
        let validity = self.validity(&signed, &claims)?;
        if claims.channel.is_empty() {
            return Err(unauthenticated("a subscription token needs the claim `channel`").into());
        }
        if claims.channel != channel || claim::<String>(&signed.claims, "sub")? != user {
            let why = "the subscription token is for another user or another channel";
            return Err(Failure::fatal(unauthenticated(why)));
        }
        let only: String = claim(&signed.claims, "client")?;
        if !only.is_empty() && !client.is(&only) {
            let why = "the subscription token's claim `client` names another connection";
            return Err(Failure::fatal(unauthenticated(why)));
        }
        let subject = (!user.is_empty()).then(|| user.into());
        let rights = validity.permit_rights(subject, &self.settings.naming.topic(channel)?);
        self.edge
            .access()
            .check_still_valid(&rights)
            .map_err(Failure::needs_new_token)?;
        Ok(Permit {
            validity: validity.with_grace(GRACE),
            ends_ms: validity.expires_ms,
            expiry: expiry(&self.edge, validity.expires_ms)?,
            options: claims.options,
        })
    }

    async fn verify(&self, token: &str) -> Result<(Signed, Signer), Refusal> {
        let keys = self.settings.secret.keys();
        let own = match token::verify(token, &keys) {
            // If both secrets are equal, a native token must keep the grants that it lists.
            Ok(signed) if self.lists_native_grants(&signed) => Some(signed),
            Ok(signed) => return self.check_origin(signed),
            Err(why @ BadToken::TooLarge(_)) => return Err(why.into()),
            Err(_) => None,
        };
        match (self.edge.verify_token(token).await, own) {
            (Ok(signed), _) => Ok((normalize(signed)?, Signer::Native)),
            (Err(_), Some(signed)) => self.check_origin(signed),
            (Err(why), None) if why.is_retryable() => Err(why),
            (Err(_), None) => Err(unauthenticated(
                "invalid token: it is not signed with `centrifugo.secret`, and `auth` does not accept it",
            )),
        }
    }

    /// Refuses a token that was signed with `centrifugo.secret` for another purpose.
    fn check_origin(&self, signed: Signed) -> Result<(Signed, Signer), Refusal> {
        let signed = normalize(signed)?;
        let Settings {
            issuer, audience, ..
        } = &*self.settings;
        for (name, key, wanted) in [("iss", "issuer", issuer), ("aud", "audience", audience)] {
            let is_wanted = |found: &Value| found == wanted;
            let matches = signed.claims.get(name).is_some_and(|found| {
                let list = found.as_array().filter(|_| name == "aud");
                is_wanted(found) || list.is_some_and(|all| all.iter().any(is_wanted))
            });
            if !wanted.is_empty() && !matches {
                return Err(unauthenticated(format!(
                    "invalid token: its claim `{name}` must be the value of `centrifugo.{key}`"
                )));
            }
        }
        Ok((signed, Signer::Centrifugo))
    }

    fn lists_native_grants(&self, signed: &Signed) -> bool {
        let native = self.edge.config().auth.tokens.as_ref();
        native.is_some_and(|native| signed.claims.contains_key(&native.rules.claim))
    }

    fn validity(&self, signed: &Signed, claims: &Claims) -> Result<Validity, Refusal> {
        let mut validity = self.edge.access().validity(signed)?;
        validity.expires_ms = claims.expire_at.map_or(validity.expires_ms, expires_ms);
        Ok(validity)
    }
}

/// Accepts the spellings that Centrifugo does: names in any case, and times in quotes.
fn normalize(mut signed: Signed) -> Result<Signed, Refusal> {
    any_case::lower_claims(&mut signed.claims)
        .map_err(|error| unauthenticated(malformed("a claim", error)))?;
    for name in ["exp", "nbf", "iat"] {
        if let Some(time) = signed.claims.get_mut(name)
            && let Some(number) = time.as_str().and_then(|text| text.parse().ok())
        {
            *time = Value::Number(number);
        }
    }
    Ok(signed)
}

/// Converts an `expire_at`, which is in seconds, and 0 for never.
pub(super) fn expires_ms(expire_at: u64) -> Option<u64> {
    (expire_at > 0).then(|| expire_at.saturating_mul(1_000))
}

/// Returns the time that is left, and refuses an end in the past.
pub(super) fn expiry(edge: &Edge, expires_ms: Option<u64>) -> Result<Expiry, Refusal> {
    /// The Java SDK reads `ttl` as a signed number.
    const MAX_TTL: u64 = i32::MAX as u64;
    match expires_ms.map(|end| end.saturating_sub(edge.deps().clock.wall_ms())) {
        None => Ok(Expiry::default()),
        Some(0) => Err(Refusal::new(Code::TokenExpired, Code::TokenExpired.title())),
        // A `ttl` of 0 would make a client refresh in a loop.
        Some(ms) => Ok(Expiry {
            expires: true,
            ttl: ms.div_ceil(1_000).min(MAX_TTL) as u32,
        }),
    }
}
