//! The Apple Push Notification service, with token authentication.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::outbound::{PushRequest, SendResult};
use fanfare_host::Alpn;
use parking_lot::Mutex;
use serde_json::json;

use super::token::Token;
use super::{Sent, SigningKey, payload, rejected};
use crate::client::{Client, Network, Options, Response, Target};

const OPTIONS: Options = Options {
    alpn: Alpn::Http2,
    public_names: false,
    body_timeout: Duration::from_secs(5),
    // Apple asks for connections that last for hours, and may block a sender that reconnects often.
    max_age: Duration::from_secs(6 * 3_600),
};
/// Apple allows 20 to 60 minutes.
const RENEW_AFTER_S: u64 = 50 * 60;
/// Apple asks for this wait after a 5xx status.
const SERVER_ERROR_WAIT: Duration = Duration::from_secs(15 * 60);

/// An app, and the key that may send to it.
pub struct ApnsAccount {
    pub key: SigningKey,
    pub key_id: String,
    pub team_id: String,
    pub bundle_id: String,
    /// The server, without a final slash.
    pub url: String,
}

impl ApnsAccount {
    pub(super) fn identity(&self) -> String {
        let Self {
            key,
            key_id,
            team_id,
            bundle_id,
            url,
        } = self;
        format!("{} {key_id} {team_id} {bundle_id} {url}", key.public)
    }
}

pub(super) struct Apns {
    account: ApnsAccount,
    network: Arc<Network>,
    session: Mutex<Option<Session>>,
}

/// A token with its own connections, since Apple refuses a second token on a connection within
/// 20 minutes.
#[derive(Clone)]
struct Session {
    token: Token,
    client: Client,
    /// The number of times that its connections were replaced.
    reconnects: u64,
}

impl Apns {
    pub(super) fn new(account: ApnsAccount, network: &Arc<Network>) -> Self {
        Self {
            account,
            network: Arc::clone(network),
            session: Mutex::default(),
        }
    }

    pub(super) async fn send(&self, device: &str, request: &PushRequest) -> Sent {
        let url = format!("{}/3/device/{device}", self.account.url);
        let target = Target::parse(&url).map_err(rejected)?;
        let headers = payload::apns_headers(request, self.wall_s());
        let (mut refused, mut has_reconnected) = (None, false);
        loop {
            let session = self.session(refused.as_ref()).map_err(rejected)?;
            let mut all = vec![
                ("authorization", &*session.token.header),
                ("content-type", "application/json"),
                ("apns-topic", &self.account.bundle_id),
            ];
            all.extend(headers.iter().map(|(name, value)| (*name, value.as_str())));
            let body = payload::apns(request).to_string();
            let response = session.client.post(&target, &all, body.into()).await?;
            let reason = &response.json()["reason"];
            if response.status.is_server_error() || *reason == "IdleTimeout" {
                // A connection can fail every request while others work.
                self.reconnect(&session);
                if !has_reconnected && response.retry_after.is_none() {
                    has_reconnected = true;
                    continue;
                }
            }
            if refused.is_some() || *reason != "ExpiredProviderToken" {
                return classify(&response, request.registered_ms);
            }
            refused = Some(session.token);
        }
    }

    /// Replaces the connections of a session, unless another request has already done so.
    fn reconnect(&self, failed: &Session) {
        if let Some(current) = &mut *self.session.lock()
            && current.reconnects == failed.reconnects
        {
            current.client = Client::new(&self.network, OPTIONS);
            current.reconnects += 1;
        }
    }

    fn wall_s(&self) -> u64 {
        self.network.clock.wall_ms() / 1_000
    }

    fn session(&self, refused: Option<&Token>) -> Result<Session, &'static str> {
        let (mut current, now_s) = (self.session.lock(), self.wall_s());
        if let Some(session) = &*current
            && session.token.is_usable(now_s, refused)
        {
            return Ok(session.clone());
        }
        let claims = json!({ "iss": self.account.team_id, "iat": now_s });
        let signed = self.account.key.sign(Some(&self.account.key_id), &claims)?;
        let session = Session {
            token: Token::new(format!("bearer {signed}"), now_s, RENEW_AFTER_S),
            client: Client::new(&self.network, OPTIONS),
            reconnects: current.as_ref().map_or(0, |old| old.reconnects + 1),
        };
        Ok(current.insert(session).clone())
    }
}

fn classify(response: &Response, registered_ms: u64) -> Sent {
    let body = response.json();
    let (reason, invalid_since_ms) = (&body["reason"], body["timestamp"].as_u64());
    let error = || response.describe(reason);
    match response.status.as_u16() {
        200..=299 => Ok(()),
        // An app that is installed again may get the same token.
        410 if invalid_since_ms.is_some_and(|since_ms| since_ms < registered_ms) => {
            let why = format!("{}, for an earlier registration", error());
            Err(SendResult::Rejected(why))
        }
        410 => Err(SendResult::Gone(error())),
        429 => Err(response.retry(error(), None)),
        500..=599 => Err(response.retry(error(), Some(SERVER_ERROR_WAIT))),
        _ if *reason == "IdleTimeout" => Err(response.retry(error(), None)),
        // These also result from wrong settings, so the device is kept. Apple slows and closes a
        // connection that gets many of them.
        _ if *reason == "BadDeviceToken" || *reason == "DeviceTokenNotForTopic" => {
            Err(SendResult::Invalid(error()))
        }
        _ => Err(SendResult::Rejected(error())),
    }
}
