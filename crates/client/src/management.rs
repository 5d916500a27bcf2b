//! The admin API over HTTP: topics, rules, sessions, traces and revocations. See
//! [`Client::admin`](crate::Client::admin).

mod types;

use std::fmt::Display;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fanfare_protocol::query::put_encoded;
use fanfare_types::code::Code;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use http::{Method, header};
use http_body_util::Full;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::endpoint::Address;
use crate::error::Error;
use crate::http::{Http, authorized};
use crate::requester::Requester;
use crate::server_error::{Ending, ServerError};
use crate::transport::malformed;

pub use types::*;

/// The admin API of a [`Client`](crate::Client), which also deletes messages and topics itself.
/// Each call applies to the whole cluster, and is retried until the client's timeout.
#[derive(Clone)]
pub struct Management(Arc<Requester>);

impl Management {
    pub(crate) fn new(requester: Requester) -> Self {
        Self(Arc::new(requester))
    }

    /// Lists a page of topics, sorted by name.
    pub fn topics(&self) -> Request<Topics> {
        self.request(Method::GET, "topics")
    }

    /// Creates a topic with rules of its own. It is not an error if it exists with these rules.
    pub fn create_topic(&self, topic: impl Display, rules: &RuleSet) -> Request<Topic> {
        self.request(Method::PUT, "topics")
            .with("topic", topic)
            .body(&json!(rules))
    }

    /// Lists the rules of all patterns, and the defaults.
    pub fn rules(&self) -> Request<RuleList> {
        self.request(Method::GET, "rules")
    }

    /// Replaces the rules of a pattern. Rules that are `None` are unset.
    pub fn set_rule(&self, pattern: impl Display, rules: &RuleSet) -> Request<Rule> {
        self.request(Method::PUT, "rules")
            .with("pattern", pattern)
            .body(&json!(rules))
    }

    /// Removes the rules of a pattern. It is not an error if it has none.
    pub fn delete_rule(&self, pattern: impl Display) -> Request<Deleted> {
        self.request(Method::DELETE, "rules")
            .with("pattern", pattern)
    }

    /// Lists a page of open sessions.
    pub fn sessions(&self) -> Request<Sessions> {
        self.request(Method::GET, "sessions")
    }

    /// Closes all sessions of a subject. Its tokens stay valid unless you revoke them.
    pub fn disconnect(&self, subject: impl Display) -> Request<Disconnected> {
        self.post("disconnect", &json!({ "subject": subject.to_string() }))
    }

    /// Closes those sessions of a subject that subscribe to a topic.
    pub fn disconnect_from(
        &self,
        subject: impl Display,
        topic: impl Display,
    ) -> Request<Disconnected> {
        let body = json!({ "subject": subject.to_string(), "topic": topic.to_string() });
        self.post("disconnect", &body)
    }

    /// Closes the session with this id.
    pub fn disconnect_session(&self, session: &str) -> Request<Disconnected> {
        self.post("disconnect", &json!({ "session": session }))
    }

    /// Lists what recently happened to a subject, the oldest event first.
    pub fn trace(&self, subject: impl Display) -> Request<Trace> {
        self.request(Method::GET, "trace").with("subject", subject)
    }

    /// Invalidates all tokens issued so far for a subject. Its clients fetch new ones. All its push
    /// registrations are removed.
    pub fn revoke(&self, subject: impl Display) -> Request<Revoked> {
        self.post("revoke", &json!({ "subject": subject.to_string() }))
    }

    /// Like [`revoke`](Self::revoke), but removes only the push registrations that match the
    /// patterns in `topics`, unless that is empty.
    pub fn revoke_topics(&self, subject: impl Display, topics: &[&str]) -> Request<Revoked> {
        let body = json!({ "subject": subject.to_string(), "topics": topics });
        self.post("revoke", &body)
    }

    /// Like [`revoke_topics`](Self::revoke_topics), but refuses tokens without `iat` only for
    /// `duration`, which must be at least ten seconds.
    pub fn revoke_for(
        &self,
        subject: impl Display,
        topics: &[&str],
        duration: Duration,
    ) -> Request<Revoked> {
        let (subject, duration) = (subject.to_string(), format!("{}ms", duration.as_millis()));
        let body = json!({ "subject": subject, "topics": topics, "duration": duration });
        self.post("revoke", &body)
    }

    /// Lists a page of revocations, sorted by subject.
    pub fn revocations(&self) -> Request<Revocations> {
        self.request(Method::GET, "revocations")
    }

    /// Makes the revoked tokens of a subject valid again. It is not an error if it has none.
    pub fn lift_revocation(&self, subject: impl Display) -> Request<Lifted> {
        self.request(Method::DELETE, "revocations")
            .with("subject", subject)
    }

    fn post<T>(&self, route: &str, body: &Value) -> Request<T> {
        self.request(Method::POST, route).body(body)
    }

    fn request<T>(&self, method: Method, route: &str) -> Request<T> {
        Request {
            requester: self.0.clone(),
            method,
            url: format!("/v1/{route}").into_bytes(),
            body: Bytes::new(),
            response: PhantomData,
        }
    }
}

/// A request of the admin API whose response is a `T`. Await it to send it.
#[must_use = "the request is sent when this is awaited"]
pub struct Request<T> {
    requester: Arc<Requester>,
    method: Method,
    url: Vec<u8>,
    body: Bytes,
    response: PhantomData<fn() -> T>,
}

impl<T> Request<T> {
    fn with(mut self, name: &str, value: impl Display) -> Self {
        let separator = if self.url.contains(&b'?') { '&' } else { '?' };
        self.url.extend(format!("{separator}{name}=").bytes());
        put_encoded(&mut self.url, &value.to_string());
        self
    }

    fn body(mut self, body: &Value) -> Self {
        self.body = body.to_string().into();
        self
    }
}

/// A response that has pages.
pub trait Paged {}

impl Paged for Topics {}
impl Paged for Sessions {}
impl Paged for Trace {}
impl Paged for Revocations {}

impl<T: Paged> Request<T> {
    /// Continues after the last topic, session id or subject of a page, or after the `cursor` of a trace.
    pub fn after(self, last: impl Display) -> Self {
        self.with("after", last)
    }

    /// Sets the maximum number of entries.
    pub fn limit(self, limit: u32) -> Self {
        self.with("limit", limit)
    }
}

impl Request<Topics> {
    /// Lists only topics whose names begin with this text.
    pub fn prefix(self, prefix: impl Display) -> Self {
        self.with("prefix", prefix)
    }
}

impl Request<Revocations> {
    /// Lists only the revocation of this subject.
    pub fn subject(self, subject: impl Display) -> Self {
        self.with("subject", subject)
    }
}

impl Request<Sessions> {
    /// Lists only the sessions of this subject.
    pub fn subject(self, subject: impl Display) -> Self {
        self.with("subject", subject)
    }

    /// Lists only sessions that subscribe to this topic.
    pub fn topic(self, topic: impl Display) -> Self {
        self.with("topic", topic)
    }
}

impl<T: DeserializeOwned> Request<T> {
    async fn send(self) -> Result<T, Error> {
        let addresses = &self.requester.endpoints.edges;
        if addresses.is_empty() {
            let why = "the admin API needs an HTTP address; over gRPC, use `Admin`";
            return Err(Error::invalid("url", why));
        }
        let attempt = |address, token| self.attempt(address, token);
        match self.method == Method::GET {
            true => {
                self.requester
                    .request_as(None, None, addresses, attempt)
                    .await
            }
            false => self.requester.change(None, addresses, attempt).await,
        }
    }

    async fn attempt(&self, address: Address, token: Option<String>) -> Result<T, Ending> {
        let request = http::Request::builder()
            .method(self.method.clone())
            .uri(self.url.as_slice())
            .header(header::CONTENT_TYPE, "application/json");
        let request = authorized(request, token.as_deref())?.body(Full::new(self.body.clone()));
        let mut http = Http::new(self.requester.machine.clone(), address);
        match http.fetch(request.map_err(malformed)?).await {
            Err(Ending::Told(error))
                if error.is(Code::NoRoute) || error.is(Code::MethodNotAllowed) =>
            {
                Err(ServerError::too_old().into())
            }
            response => serde_json::from_slice(&response?).map_err(malformed),
        }
    }
}

impl<T: DeserializeOwned + Send + 'static> IntoFuture for Request<T> {
    type Output = Result<T, Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.send().boxed()
    }
}
