//! Sends requests to webhooks, signed as Standard Webhooks specifies.

use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use fanfare_core::outbound::{HookRequest, SendResult};
use fanfare_core::secret::Secret;
use fanfare_host::Alpn;
use serde_json::Value;

use crate::client::{Client, Error, MAX_AGE, Network, Options, Response, Target};

/// With HTTP/1.1, a request that hangs cannot delay another through the flow control of a shared
/// connection. The body of a response is read only so that its connection can be reused.
const OPTIONS: Options = Options {
    alpn: Alpn::Http1,
    public_names: false,
    body_timeout: Duration::from_millis(250),
    max_age: MAX_AGE,
};

/// Checks that requests can be sent to a URL. Any address is allowed.
pub fn check_url(url: &str) -> Result<(), &'static str> {
    Target::parse(url).map(drop)
}

/// Returns a secret in the form that the Standard Webhooks libraries take.
pub fn secret_text(secret: &Secret) -> String {
    format!("whsec_{}", STANDARD.encode(secret.0))
}

/// The client for the URLs that administrators have chosen. Clones share their connections.
#[derive(Clone)]
pub struct HookClient {
    client: Client,
    connections: usize,
}

impl HookClient {
    pub fn new(network: &Arc<Network>) -> Self {
        Self {
            client: Client::new(network, OPTIONS),
            connections: network.descriptors.per_client(),
        }
    }

    /// Returns how many requests the hooks may have in flight. Some connections are left for those
    /// that are being closed, and for Pusher's events that are not stored.
    pub fn max_requests(&self) -> u32 {
        u32::try_from(self.connections - self.connections / 8).unwrap_or(u32::MAX)
    }

    /// Signs the encoded body of a request with each valid secret, and sends it.
    pub async fn send(&self, request: &HookRequest, body: Bytes) -> SendResult {
        let (id, wall_ms) = (request.webhook_id(), self.client.wall_ms());
        let timestamp = (wall_ms / 1_000).to_string();
        let sign = |secret| signature(secret, &id, &timestamp, &body);
        let signatures = Vec::from_iter(request.hook.secrets(wall_ms).map(sign)).join(" ");
        let mut headers = vec![
            ("content-type", "application/json"),
            ("webhook-id", id.as_str()),
            ("webhook-timestamp", timestamp.as_str()),
            ("webhook-signature", signatures.as_str()),
        ];
        headers.extend(request.traceparent().map(|value| ("traceparent", value)));
        self.post(&request.hook.url, &headers, body).await
    }

    /// Sends a request that the caller has signed. Header names must be in lower case.
    pub async fn post(
        &self,
        url: &str,
        headers: &[(&'static str, &str)],
        body: Bytes,
    ) -> SendResult {
        let target = match Target::parse(url) {
            Ok(target) => target,
            Err(why) => return SendResult::Rejected(why.to_owned()),
        };
        match self.client.post(&target, headers, body).await {
            Ok(response) => classify(&response),
            // Many servers close the connection instead of reading a body that is too large.
            Err(why @ Error::Http(_)) => SendResult::Rejected(why.to_string()),
            Err(why) => why.into(),
        }
    }
}

fn classify(response: &Response) -> SendResult {
    let error = || response.describe(&Value::Null);
    match response.status.as_u16() {
        200..=299 => SendResult::Accepted,
        410 => SendResult::Gone(error()),
        413 => SendResult::Rejected(error()),
        // These come from one bad item, or from a body that takes too long or too much memory.
        400 | 408 | 422 | 500 | 504 | 524 if response.retry_after.is_none() => {
            SendResult::Rejected(error())
        }
        _ => response.retry(error(), None),
    }
}

fn signature(secret: &Secret, id: &str, timestamp: &str, body: &[u8]) -> String {
    let mut mac = hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, &secret.0));
    for part in [id.as_bytes(), b".", timestamp.as_bytes(), b".", body] {
        mac.update(part);
    }
    format!("v1,{}", STANDARD.encode(mac.sign()))
}

#[test]
fn a_status_that_the_body_may_have_caused_asks_for_a_smaller_request() {
    let is_rejected = |status: u16, seconds: Option<u64>| {
        let response = Response {
            status: status.try_into().unwrap(),
            retry_after: seconds.map(Duration::from_secs),
            location: None,
            body: Vec::new(),
        };
        matches!(classify(&response), SendResult::Rejected(_))
    };
    assert!(
        [400, 413, 500, 504]
            .iter()
            .all(|status| is_rejected(*status, None))
    );
    assert!(
        ![204, 401, 410, 429, 503]
            .iter()
            .any(|status| is_rejected(*status, None))
    );
    assert!(is_rejected(413, Some(9)) && !is_rejected(500, Some(9)));
}
