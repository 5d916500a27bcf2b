//! Web Push (RFC 8030), authenticated with VAPID (RFC 8292).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::outbound::{PushRequest, SendResult};
use fanfare_core::push::device::WebAddress;
use fanfare_host::Alpn;
use parking_lot::Mutex;
use serde_json::json;

use super::token::Token;
use super::{Hosts, Sent, SigningKey, encryption, payload, rejected};
use crate::client::{Client, MAX_AGE, Network, Options, Response, Target};

const OPTIONS: Options = Options {
    alpn: Alpn::AnyHttp,
    public_names: true,
    body_timeout: Duration::from_millis(500),
    max_age: MAX_AGE,
};
const TOKEN_LIFETIME_S: u64 = 12 * 3_600;
const RENEW_AFTER_S: u64 = 11 * 3_600;
/// Wildcards let clients name any number of origins, so the cache of their tokens needs a limit.
const MAX_TOKENS: usize = 1_024;
const BAD_KEY: &str = "`keys.p256dh` is not an uncompressed point on the curve P-256";

/// The identity of a cluster at push services, and the services that it uses.
pub struct WebAccount {
    pub key: SigningKey,
    /// A `mailto:` or `https:` URL at which a service can reach the operator.
    pub contact: String,
    pub hosts: Hosts,
}

impl WebAccount {
    pub(super) fn identity(&self) -> String {
        format!("{} {} {:?}", self.key.public, self.contact, self.hosts)
    }
}

pub(super) struct WebPush {
    pub(super) account: WebAccount,
    client: Client,
    tokens: Mutex<BTreeMap<String, Token>>,
}

impl WebPush {
    pub(super) fn new(account: WebAccount, network: &Arc<Network>) -> Self {
        Self {
            account,
            client: Client::new(network, OPTIONS),
            tokens: Mutex::default(),
        }
    }

    pub(super) fn check(&self, address: &WebAddress) -> Result<(), &'static str> {
        self.account.hosts.admit(&address.endpoint)?;
        page_origin(address)?;
        encryption::browser_key(address).map(drop).ok_or(BAD_KEY)
    }

    pub(super) async fn send(&self, address: &WebAddress, request: &PushRequest) -> Sent {
        // The list may have changed since the device was registered.
        let target = self
            .account
            .hosts
            .admit(&address.endpoint)
            .map_err(rejected)?;
        let origin = page_origin(address).map_err(rejected)?;
        let (key, ttl) = (payload::collapse_key(request), request.ttl_s.to_string());
        let text = payload::web(request, &origin, &key).to_string();
        let body =
            encryption::encrypt(address, text.into_bytes()).map_err(|_| rejected(BAD_KEY))?;
        let token = self.token(&target.origin).map_err(rejected)?;
        let headers = [
            ("authorization", &*token.header),
            ("content-encoding", "aes128gcm"),
            ("content-type", "application/octet-stream"),
            ("ttl", &ttl),
            ("topic", &key),
            ("urgency", "high"),
        ];
        classify(&self.client.post(&target, &headers, body.into()).await?)
    }

    pub(super) fn token(&self, origin: &str) -> Result<Token, &'static str> {
        let (mut tokens, now_s) = (self.tokens.lock(), self.client.wall_ms() / 1_000);
        if let Some(token) = tokens
            .get(origin)
            .filter(|token| token.is_usable(now_s, None))
        {
            return Ok(token.clone());
        }
        let WebAccount { key, contact, .. } = &self.account;
        let claims = json!({ "aud": origin, "exp": now_s + TOKEN_LIFETIME_S, "sub": contact });
        let header = format!("vapid t={}, k={}", key.sign(None, &claims)?, key.public);
        let token = Token::new(header, now_s, RENEW_AFTER_S);
        if tokens.len() >= MAX_TOKENS {
            tokens.clear();
        }
        tokens.insert(origin.to_owned(), token.clone());
        Ok(token)
    }
}

fn page_origin(address: &WebAddress) -> Result<String, &'static str> {
    let origin = Target::parse(&address.origin).map(|page| page.origin);
    origin.map_err(|_| "the `Origin` header must be that of an http or https page")
}

fn classify(response: &Response) -> Sent {
    let error = || response.describe(&response.json()["reason"]);
    match response.status.as_u16() {
        200..=299 => Ok(()),
        404 | 410 => Err(SendResult::Gone(error())),
        // Microsoft throttles with 406.
        406 | 429 | 500..=599 => Err(response.retry(error(), None)),
        _ => Err(SendResult::Rejected(error())),
    }
}
