//! Firebase Cloud Messaging, through its HTTP v1 API.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fanfare_core::outbound::{PushRequest, REQUEST_TIMEOUT, SendResult};
use fanfare_host::{Alpn, Clock, within};
use serde_json::Value;
use tokio::sync::Mutex;

use super::oauth::ServiceAccount;
use super::token::Token;
use super::{Sent, payload};
use crate::client::{Client, MAX_AGE, Network, Options, Response, Target};

const OPTIONS: Options = Options {
    alpn: Alpn::AnyHttp,
    public_names: false,
    body_timeout: Duration::from_secs(5),
    max_age: MAX_AGE,
};
/// Google asks for these waits after a failure, and after a 429 without `Retry-After`.
const MIN_WAIT: Duration = Duration::from_secs(10);
const QUOTA_WAIT: Duration = Duration::from_secs(60);
/// This expires before the caller's timeout, which would not ask for [`MIN_WAIT`].
const TIMEOUT: Duration = REQUEST_TIMEOUT.saturating_sub(Duration::from_millis(250));
/// How long requests share a failure to get a token, so that a fan-out does not repeat the request.
const TOKEN_FAILURE_WAIT: Duration = Duration::from_secs(1);

/// A Firebase project, and the service account that may send for it.
pub struct FcmAccount {
    service: ServiceAccount,
    target: Target,
}

impl FcmAccount {
    /// Parses the key file of a service account. `url` is the server, without a final slash.
    pub fn read(file: &str, url: &str) -> Result<Self, String> {
        let service = ServiceAccount::read(file)?;
        let project = &service.project_id;
        if !project
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_.:".contains(&byte))
        {
            return Err("`project_id` is not the ID of a project, such as `shop-1234`".to_owned());
        }
        let target = Target::parse(&format!("{url}/v1/projects/{project}/messages:send"))?;
        Ok(Self { service, target })
    }

    pub(super) fn identity(&self) -> String {
        format!("{} {}", self.target.uri, self.service.identity())
    }
}

pub(super) struct Fcm {
    account: FcmAccount,
    client: Client,
    clock: Arc<dyn Clock>,
    /// The lock is held during a renewal, so that concurrent requests wait for its result.
    credential: Mutex<Credential>,
}

enum Credential {
    Missing,
    Granted(Token),
    Failed { error: String, until: Duration },
}

impl Fcm {
    pub(super) fn new(account: FcmAccount, network: &Arc<Network>) -> Self {
        Self {
            account,
            client: Client::new(network, OPTIONS),
            clock: Arc::clone(&network.clock),
            credential: Mutex::new(Credential::Missing),
        }
    }

    pub(super) async fn send(&self, device: (&str, &str), request: &PushRequest) -> Sent {
        let body = payload::fcm(request, device, self.clock.wall_ms() / 1_000).to_string();
        let error = match within(&*self.clock, TIMEOUT, self.post(body.into())).await {
            Some(Ok(response)) => return classify(&response),
            Some(Err(error)) => error,
            None => format!(
                "timeout: no response within {} s",
                REQUEST_TIMEOUT.as_secs()
            ),
        };
        let after = Some(MIN_WAIT);
        Err(SendResult::Retry { error, after })
    }

    async fn post(&self, body: Bytes) -> Result<Response, String> {
        let mut refused = None;
        loop {
            let token = self.token(refused.as_ref()).await;
            let token = token.map_err(|why| format!("cannot get an OAuth token: {why}"))?;
            let headers = [
                ("authorization", &*token.header),
                ("content-type", "application/json"),
            ];
            let response = self
                .client
                .post(&self.account.target, &headers, body.clone())
                .await;
            let response = response.map_err(|why| why.to_string())?;
            // That code means that Apple refused Firebase's key, which a new token cannot fix.
            let needs_token =
                response.status == 401 && error_code(&response) != "THIRD_PARTY_AUTH_ERROR";
            if refused.is_some() || !needs_token {
                return Ok(response);
            }
            refused = Some(token);
        }
    }

    async fn token(&self, refused: Option<&Token>) -> Result<Token, String> {
        let mut credential = self.credential.lock().await;
        let wall_s = self.clock.wall_ms() / 1_000;
        match &*credential {
            Credential::Granted(token) if token.is_usable(wall_s, refused) => {
                return Ok(token.clone());
            }
            Credential::Failed { error, until } if self.clock.now() < *until => {
                return Err(error.clone());
            }
            Credential::Missing | Credential::Granted(_) | Credential::Failed { .. } => {}
        }
        let fetched = Box::pin(self.account.service.fetch_token(&self.client)).await;
        let until = self.clock.now() + TOKEN_FAILURE_WAIT;
        *credential = match fetched.clone() {
            Ok(token) => Credential::Granted(token),
            Err(error) => Credential::Failed { error, until },
        };
        fetched
    }
}

/// Returns FCM's own `errorCode`, or else the general `status` of Google's APIs.
fn error_code(response: &Response) -> Value {
    let error = &response.json()["error"];
    let mut details = error["details"].as_array().into_iter().flatten();
    let own = details.find_map(|detail| detail.get("errorCode"));
    own.unwrap_or(&error["status"]).clone()
}

fn classify(response: &Response) -> Sent {
    if response.status.is_success() {
        return Ok(());
    }
    let code = error_code(response);
    let error = response.describe(&code);
    Err(match response.status.as_u16() {
        429 => response.retry(error, response.retry_after.or(Some(QUOTA_WAIT))),
        500..=599 => response.retry(error, Some(MIN_WAIT)),
        // A 404 without this code may mean that the project or the URL is wrong.
        _ if code == "UNREGISTERED" => SendResult::Gone(error),
        _ if code == "INVALID_ARGUMENT" && blames_token(response) => SendResult::Invalid(error),
        _ => SendResult::Rejected(error),
    })
}

/// Returns true if an error is about the device. The same code also reports a bad notification.
fn blames_token(response: &Response) -> bool {
    let error = &response.json()["error"];
    let details = error["details"].as_array().into_iter().flatten();
    let mut violations = details
        .filter_map(|detail| detail["fieldViolations"].as_array())
        .flatten();
    let message = error["message"].as_str().unwrap_or_default();
    violations.any(|one| one["field"] == "message.token" || one["field"] == "message.fid")
        || message.contains("not a valid FCM registration token")
}
