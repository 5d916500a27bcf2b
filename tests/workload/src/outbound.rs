//! Hooks and push devices as subscribers of a run. The nodes must use [`service_account`], and the
//! readers' URL as `push.fcm.url`.

mod endpoint;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use fanfare_checker::Event;
use fanfare_host::Listener;
use http::Method;
use serde_json::json;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::actions::ENDS_PREFIX;
use crate::grpc::pb::hook_admin_client::HookAdminClient;
use crate::grpc::pb::topic_admin_client::TopicAdminClient;
use crate::grpc::{self, pb};
use crate::wire::http::{ensure_ok, open_over};
use crate::{Environment, Publisher, PublisherOptions};
use endpoint::Endpoint;

/// The prefix of the topics that hold presence events.
pub(crate) const EVENTS_PREFIX: &str = "$events.";
/// The prefix of the readers whose requests sometimes fail.
const FLAKY: &str = "flaky";
/// The hook that gets only last messages.
const ENDS_HOOK: &str = "flaky-ends";
/// The topics that are pushed.
const INBOXES: [&str; 2] = ["inbox.anna", "inbox.bruno"];
/// How long readers have to catch up. This covers the longest retry delay, and the time that a
/// member whose connection went silent stays listed.
pub const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(200);

/// Returns the content of a `push.fcm.account_file` for the readers at `url`.
pub fn service_account(url: &str) -> String {
    let account = json!({
        "type": "service_account",
        "project_id": "tests",
        "private_key_id": "1",
        "private_key": include_str!("../../../crates/edge/testdata/rsa.key.pem"),
        "client_email": "push@tests.example",
        "token_uri": format!("{url}/token"),
    });
    account.to_string()
}

/// What the readers follow.
pub struct ReaderOptions {
    /// The address of their listener, as the nodes reach it.
    pub url: String,
    /// Durable topics that have no messages yet.
    pub topics: Vec<String>,
    pub rooms: Vec<String>,
    /// Whether a third hook gets the last messages of the topics that end.
    pub ends: bool,
    /// Whether faults can fail a request before it arrives, so that P2 applies to every device.
    pub lossy: bool,
}

/// Two hooks and three devices. One of each kind is flaky.
pub struct OutboundReaders {
    endpoint: Arc<Endpoint>,
    /// The pairs of reader and topic.
    followed: Vec<(String, String)>,
    has_ends_hook: bool,
    _server: AbortOnDropHandle<()>,
}

impl OutboundReaders {
    /// Starts only the server, for a caller that creates its own hook.
    pub fn listen(env: Environment, listener: impl Listener, healed: CancellationToken) -> Self {
        let state = Default::default();
        let endpoint = Arc::new(Endpoint { env, healed, state });
        Self {
            _server: AbortOnDropHandle::new(tokio::spawn(Arc::clone(&endpoint).serve(listener))),
            followed: Vec::new(),
            has_ends_hook: false,
            endpoint,
        }
    }

    /// Creates the readers in a healthy cluster. No request fails once `healed` is cancelled.
    pub async fn start(
        env: Environment,
        listener: impl Listener,
        options: ReaderOptions,
        healed: CancellationToken,
    ) -> Result<Self> {
        let node = env.nodes.at(0).context("no node is known")?;
        let channel = grpc::channel(&env.machine.connector, &node.grpc).await?;
        let mut readers = Self::listen(env, listener, healed);
        readers.has_ends_hook = options.ends;
        let rule = pb::PutRuleRequest {
            pattern: "inbox.*".to_owned(),
            rules: Some(pb::Rules {
                retain_count: Some(100_000),
                push_after: Some(Duration::from_secs(1).try_into()?),
                ..pb::Rules::default()
            }),
            ..Default::default()
        };
        let mut rules = TopicAdminClient::new(channel.clone());
        rules.put_rule(rule).await.context("the push rule")?;
        let inboxes = INBOXES.map(str::to_owned).to_vec();
        for (name, topics, presence, batch) in [
            ("flaky-hook", options.topics, options.rooms, 1_000),
            ("steady-hook", inboxes.clone(), Vec::new(), 1),
        ] {
            readers.follow(name, &topics, false);
            let request = pb::CreateHookRequest {
                name: name.to_owned(),
                url: format!("{}/hook", options.url),
                topics,
                presence,
                batch: Some(batch),
                ..pb::CreateHookRequest::default()
            };
            let mut hooks = HookAdminClient::new(channel.clone());
            hooks.create(request).await.context(name)?;
        }
        if options.ends {
            let request = pb::CreateHookRequest {
                name: ENDS_HOOK.to_owned(),
                url: format!("{}/hook", options.url),
                ends: vec![format!("{ENDS_PREFIX}*")],
                ..pb::CreateHookRequest::default()
            };
            let mut hooks = HookAdminClient::new(channel.clone());
            hooks.create(request).await.context(ENDS_HOOK)?;
            let (events, prefix) = (&readers.endpoint.env.events, ENDS_PREFIX.to_owned());
            events.record(ENDS_HOOK, Event::FollowsEnds { prefix });
        }
        for name in ["flaky-phone", "steady-phone", "steady-tablet"] {
            readers.follow(name, &inboxes, options.lossy || name.starts_with(FLAKY));
            readers.register(&node.edge, name).await.context(name)?;
        }
        Ok(readers)
    }

    /// Records that a reader must get the messages of these topics, which have none yet.
    pub fn follow(&mut self, reader: &str, topics: &[String], may_skip: bool) {
        for topic in topics.iter().cloned() {
            self.followed.push((reader.to_owned(), topic.clone()));
            let events = &self.endpoint.env.events;
            events.record(reader, Event::Follows { topic, may_skip });
        }
    }

    async fn register(&self, edge: &str, token: &str) -> Result<()> {
        let stream = self.endpoint.env.machine.connector.connect(edge).await?;
        let body = json!({"topics": INBOXES, "fcm": {"token": token}}).to_string();
        let (path, headers) = ("/v1/push/device", [("content-type", "application/json")]);
        let response = open_over(stream, edge, Method::POST, path, &headers, body.into()).await?;
        ensure_ok(response).await.map(drop)
    }

    /// Returns the publisher of the notifications.
    pub fn publisher(env: Environment, stop: CancellationToken) -> Publisher {
        Publisher {
            name: "notifier".to_owned(),
            topics: INBOXES.map(str::to_owned).to_vec(),
            home: 0,
            options: PublisherOptions {
                interval: Duration::from_millis(400),
                catch_up: false,
                in_flight: 4,
                content_type: "application/json",
                draft_timeout: Duration::from_secs(5),
                idle_timeout: Some(Duration::from_secs(8)),
                ..PublisherOptions::default()
            },
            env,
            stop,
        }
    }

    /// Waits until every reader is at the head and every room is vacated. After a timeout, it is
    /// the checker that reports what is missing.
    pub async fn finish(mut self) -> Result<()> {
        self.finish_round().await
    }

    /// Like `finish`, but the server continues, and forgets what the readers have followed.
    pub async fn finish_round(&mut self) -> Result<()> {
        let deadline = Instant::now() + CATCH_UP_TIMEOUT;
        while !self.is_done() && Instant::now() < deadline {
            sleep(Duration::from_millis(200)).await;
        }
        self.followed.clear();
        let state = std::mem::take(&mut *self.endpoint.state.lock());
        state.malformed.map_or(Ok(()), Err)
    }

    fn is_done(&self) -> bool {
        let (state, events) = (self.endpoint.state.lock(), &self.endpoint.env.events);
        let mut followed = self.followed.iter();
        let mut ended = events.acked_topics(ENDS_PREFIX).into_iter();
        let was_posted =
            |topic: String| state.accepted.contains_key(&(ENDS_HOOK.to_owned(), topic));
        state.occupied.is_empty()
            && (!self.has_ends_hook || ended.all(was_posted))
            && followed.all(|key| state.accepted.get(key).copied() >= events.acked(&key.1))
    }
}
