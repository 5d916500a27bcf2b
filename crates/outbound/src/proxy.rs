//! Calls an application's backend, and returns the body of its response.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fanfare_host::Alpn;
use http::header::{CONTENT_TYPE, USER_AGENT};
use http::{HeaderMap, HeaderValue, StatusCode};
use serde_json::Value;

use crate::client::{Client, MAX_AGE, Network, Options, Target};

/// The longest time that a caller can allow for a call.
pub const MAX_TIMEOUT: Duration = Duration::from_secs(60);

/// With HTTP/1.1, a call that hangs cannot delay another through a shared connection.
const OPTIONS: Options = Options {
    alpn: Alpn::Http1,
    public_names: false,
    body_timeout: MAX_TIMEOUT,
    max_age: MAX_AGE,
};

/// The client for one URL that an administrator has chosen.
pub struct ProxyClient {
    client: Client,
    target: Target,
}

impl ProxyClient {
    pub fn new(network: &Arc<Network>, target: Target) -> Self {
        Self {
            client: Client::new(network, OPTIONS),
            target,
        }
    }

    /// Posts JSON, and returns the whole body of a response with the status 200. It has no timeout,
    /// and dropping the future cancels it. The error never contains the URL.
    pub async fn call(
        &self,
        mut headers: HeaderMap,
        body: Bytes,
        max_body: usize,
    ) -> Result<Vec<u8>, String> {
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        if let Some(agent) = self.client.user_agent() {
            headers.entry(USER_AGENT).or_insert(agent);
        }
        let sent = self.client.exchange(&self.target, headers, body, max_body);
        let (response, is_whole) = sent.await.map_err(|why| why.to_string())?;
        if response.status != StatusCode::OK {
            return Err(format!("the status is {}", response.describe(&Value::Null)));
        }
        if !is_whole {
            return Err(format!(
                "the body was cut off, or has more than {max_body} bytes"
            ));
        }
        Ok(response.body)
    }
}
