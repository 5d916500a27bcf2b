//! The calls of one connection, and what they say about it.

use std::future::ready;
use std::sync::Arc;

use bytes::Bytes;
use fanfare_core::code::Code;
use fanfare_core::name::TopicName;
use fanfare_core::receipt::Refusal;
use fanfare_edge::Metrics;
use fanfare_edge::auth::Client;
use futures_util::future::{BoxFuture, FutureExt as _, TryFutureExt as _};
use http::header::{AUTHORIZATION, COOKIE};
use http::{HeaderMap, HeaderValue};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_json::value::RawValue;

use super::results::{self, Admission, Answer, Approval, Edit, Renewal};
use super::{Proxies, Proxy, Reader};
use crate::call::Call;
use crate::centrifugo::client_id::ClientId;
use crate::centrifugo::codec::{Format, to_json};
use crate::centrifugo::command::{Connect, Rpc};
use crate::centrifugo::errors::{Failure, protocol_error};
use crate::centrifugo::payload::Base64;
use crate::centrifugo::token::{Login, Permit, Source, Verifier};

/// The most bytes of one header that a client sets in `connect`. Its connection keeps them.
const MAX_EMULATED_HEADER: usize = 8 << 10;

/// A call, which begins when it is first polled.
type Asking<T> = BoxFuture<'static, Result<T, Failure>>;

/// The members of a request that depend on the proxy.
#[derive(Serialize)]
#[serde(untagged)]
enum Subject<'a> {
    Connection {
        #[serde(skip_serializing_if = "str::is_empty")]
        name: &'a str,
        #[serde(skip_serializing_if = "str::is_empty")]
        version: &'a str,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        channels: Vec<&'a String>,
    },
    User {
        user: &'a str,
    },
    Channel {
        user: &'a str,
        channel: &'a str,
    },
    Method {
        user: &'a str,
        method: &'a str,
    },
}

#[derive(Serialize)]
struct Request<'a> {
    client: String,
    transport: &'a str,
    protocol: &'a str,
    encoding: &'a str,
    #[serde(flatten)]
    subject: Subject<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<&'a RawValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    b64data: Option<Base64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    meta: Option<&'a Value>,
}

/// Each method that asks a proxy returns `None` if none is responsible.
pub(crate) struct Caller {
    proxies: Arc<Proxies>,
    metrics: Arc<Metrics>,
    id: ClientId,
    format: Format,
    headers: HeaderMap,
    user: Arc<str>,
    meta: Option<Value>,
    /// True for a client without a credential that Centrifugo would not have let connect, so that
    /// the backend does not expect it.
    is_stranger: bool,
}

impl Caller {
    pub(in crate::centrifugo) fn new(
        proxies: Arc<Proxies>,
        call: &Call,
        id: ClientId,
        format: Format,
    ) -> Self {
        let is_trusted = call.context.origin.trusted(&call.headers);
        let mut headers = HeaderMap::new();
        for name in &proxies.headers {
            // Browsers add these to the requests of any page.
            if !is_trusted && (*name == COOKIE || *name == AUTHORIZATION) {
                continue;
            }
            // HTTP/2 splits cookies into several headers, which HTTP/1.1 does not allow.
            let separator: &[u8] = if *name == COOKIE { b"; " } else { b", " };
            let values = call.headers.get_all(name).into_iter();
            let values = Vec::from_iter(values.map(HeaderValue::as_bytes));
            if !values.is_empty()
                && let Ok(value) = HeaderValue::from_bytes(&values.join(separator))
            {
                headers.insert(name.clone(), value);
            }
        }
        // This replaces what the client has sent under the same names.
        headers.extend(proxies.static_headers.clone());
        Self {
            proxies,
            metrics: Arc::clone(&call.edge().deps().metrics),
            id,
            format,
            headers,
            user: Arc::default(),
            meta: None,
            is_stranger: false,
        }
    }

    /// Takes the allowed headers of a `connect`, which never replace real or static ones.
    pub(in crate::centrifugo) fn emulate_headers(&mut self, request: &Connect) {
        for name in &self.proxies.emulated_headers {
            let mut sent = request.headers.iter();
            if let Some((_, text)) = sent.find(|(key, _)| key.eq_ignore_ascii_case(name.as_str()))
                && text.len() <= MAX_EMULATED_HEADER
                && let Ok(value) = HeaderValue::from_bytes(text.as_bytes())
            {
                self.headers.entry(name).or_insert(value);
            }
        }
    }

    /// Records who the client is, after `connect` or `refresh`.
    pub(in crate::centrifugo) fn note_login(&mut self, login: &Login) {
        self.user = login.principal.rights.subject.clone().unwrap_or_default();
        self.is_stranger = login.source == Source::Nothing && !self.proxies.anonymous;
        self.note_meta(login.meta.as_ref());
    }

    pub(in crate::centrifugo) fn note_meta(&mut self, meta: Option<&Value>) {
        if self.proxies.include_meta && meta.is_some() {
            self.meta = meta.cloned();
        }
    }

    pub(in crate::centrifugo) fn decides_subscription(&self, topic: &TopicName) -> bool {
        self.proxies.subscribe_topics.contains(topic)
    }

    pub(in crate::centrifugo) fn connect(
        &self,
        verifier: Verifier,
        client: Client,
        request: &Connect,
    ) -> Option<Asking<Login>> {
        let subject = Subject::Connection {
            name: &request.name,
            version: &request.version,
            channels: request.subs.keys().collect(),
        };
        let asking = self.ask::<Admission>(self.proxies.connect.as_ref()?, subject, &request.data);
        let anonymous = self.proxies.anonymous;
        Some(Box::pin(async move {
            let asked_ms = verifier.edge.deps().clock.wall_ms();
            let admission = asking.await?;
            match admission {
                Some(admission) => admission.login(&verifier.edge, asked_ms, client),
                None if anonymous => verifier.login("", client).await.map_err(Failure::fatal),
                None => Err(Failure::fatal(protocol_error(
                    "bad request: the connect proxy has returned no `result`",
                ))),
            }
        }))
    }

    pub(in crate::centrifugo) fn subscribe(
        &self,
        verifier: Verifier,
        topic: &TopicName,
        data: &Bytes,
    ) -> Option<Asking<Permit>> {
        let proxy = self.proxies.subscribe.as_ref();
        let proxy = proxy.filter(|_| self.decides_subscription(topic))?;
        let subject = Subject::Channel {
            user: &self.user,
            channel: &verifier.settings.naming.channel(topic),
        };
        let asking = self.ask::<Approval>(proxy, subject, data);
        let edge = verifier.edge;
        Some(Box::pin(async move {
            let asked_ms = edge.deps().clock.wall_ms();
            asking.await?.unwrap_or_default().permit(&edge, asked_ms)
        }))
    }

    pub(in crate::centrifugo) fn publish(
        &self,
        topic: &TopicName,
        channel: &str,
        data: &Bytes,
    ) -> Option<Asking<Edit>> {
        let proxy = self.proxies.publish.as_ref();
        let proxy = proxy.filter(|_| self.proxies.publish_topics.contains(topic))?;
        let subject = Subject::Channel {
            user: &self.user,
            channel,
        };
        let asking = self.ask::<Edit>(proxy, subject, data);
        Some(asking.map_ok(Option::unwrap_or_default).boxed())
    }

    pub(in crate::centrifugo) fn rpc(&self, request: &Rpc) -> Option<Asking<Bytes>> {
        let subject = Subject::Method {
            user: &self.user,
            method: &request.method,
        };
        let asking = self.ask::<Answer>(self.proxies.rpc.as_ref()?, subject, &request.data);
        let data = asking.map_ok(|answer| answer.unwrap_or_default().data());
        Some(data.boxed())
    }

    /// Asks whether the subscription to a channel, or else the connection, continues.
    pub(in crate::centrifugo) fn refresh(
        &self,
        channel: Option<&str>,
    ) -> BoxFuture<'static, Renewal> {
        let user = &*self.user;
        let (proxy, subject) = match channel {
            Some(channel) => (
                &self.proxies.sub_refresh,
                Subject::Channel { user, channel },
            ),
            None => (&self.proxies.refresh, Subject::User { user }),
        };
        let Some(proxy) = proxy.as_ref().filter(|_| !self.is_stranger) else {
            return ready(Renewal::Refused).boxed();
        };
        let calling = self.call(proxy, subject, &Bytes::new(), results::read_renewal);
        Box::pin(calling.map(|decision| match decision {
            Ok(Ok(extension)) => Renewal::Granted(extension),
            Ok(Err(())) => Renewal::Refused,
            Err(_) => Renewal::Unanswered,
        }))
    }

    /// Returns the `result` of the response, if it has one.
    fn ask<T: DeserializeOwned + Send + 'static>(
        &self,
        proxy: &Arc<Proxy>,
        subject: Subject<'_>,
        data: &Bytes,
    ) -> Asking<Option<T>> {
        if self.is_stranger {
            let why =
                "permission denied: connect with a token, or set `centrifugo.proxy.anonymous`";
            return ready(Err(Failure::from(Refusal::new(Code::Forbidden, why)))).boxed();
        }
        let calling = self.call(proxy, subject, data, results::read::<T>);
        Box::pin(async move { calling.await? })
    }

    fn call<T: Send + 'static, E: Send + 'static>(
        &self,
        proxy: &Arc<Proxy>,
        subject: Subject<'_>,
        data: &Bytes,
        read: Reader<T, E>,
    ) -> Asking<Result<T, E>> {
        let json = serde_json::from_slice::<&RawValue>(data).ok();
        let is_binary = self.proxies.base64 || (json.is_none() && !data.is_empty());
        let request = Request {
            client: self.id.to_string(),
            transport: self.format.transport(),
            protocol: if self.format == Format::Protobuf {
                "protobuf"
            } else {
                "json"
            },
            encoding: if is_binary { "binary" } else { "json" },
            subject,
            data: json.filter(|_| !is_binary),
            b64data: (is_binary && !data.is_empty()).then(|| Base64(data.clone())),
            meta: self.meta.as_ref(),
        };
        let (proxy, headers) = (Arc::clone(proxy), self.headers.clone());
        let (metrics, body) = (Arc::clone(&self.metrics), Bytes::from(to_json(&request)));
        Box::pin(async move { proxy.call(&metrics, headers, body, read).await })
    }
}
