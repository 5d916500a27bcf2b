//! Calls an application's backend, and returns the body of its response.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fanfare_host::Alpn;
use http::header::{CONTENT_TYPE, USER_AGENT};
use http::{HeaderMap, HeaderValue, StatusCode};
use serde_json::Value;
use url::Url;

use crate::client::{Client, MAX_AGE, Network, Options, Response, Target};

/// The longest time that a caller can allow for a call.
pub const MAX_TIMEOUT: Duration = Duration::from_secs(60);
/// Enough for a framework that corrects the scheme, the locale and a final slash in turn.
const MAX_REDIRECTS: usize = 5;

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
        let mut target = Cow::Borrowed(&self.target);
        for _ in 0..=MAX_REDIRECTS {
            let sent = (self.client).exchange(&target, headers.clone(), body.clone(), max_body);
            let (response, is_whole) = sent.await.map_err(|why| why.to_string())?;
            if response.status.is_redirection() {
                target = Cow::Owned(redirect(&target, &response).ok_or_else(|| {
                    format!(
                        "the status is {}, and only 307 and 308 within one server are followed: \
                         configure the final URL",
                        response.status
                    )
                })?);
            } else if response.status != StatusCode::OK {
                return Err(format!("the status is {}", response.describe(&Value::Null)));
            } else if is_whole {
                return Ok(response.body);
            } else {
                return Err(format!(
                    "the body was cut off, or has more than {max_body} bytes"
                ));
            }
        }
        Err(format!("there are more than {MAX_REDIRECTS} redirects"))
    }
}

/// Returns where a response asks to repeat the POST. The headers have cookies and secrets, so only
/// the path may change, or `http` to `https` on the same host.
fn redirect(from: &Target, response: &Response) -> Option<Target> {
    let location = response.location.as_ref()?.to_str().ok()?;
    let url = Url::parse(&from.uri.to_string()).ok()?.join(location);
    let to = Target::parse(url.ok()?.as_str()).ok()?;
    let is_upgrade = to.host == from.host && to.has_tls && !from.has_tls;
    let keeps_body = matches!(response.status.as_u16(), 307 | 308);
    (keeps_body && (to.origin == from.origin || is_upgrade)).then_some(to)
}
