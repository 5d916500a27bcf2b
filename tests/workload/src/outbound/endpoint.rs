//! A server that acts as the hooks' endpoint and as FCM, fails some requests, and records all.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use fanfare_checker::{Event, PostedItem, hash};
use fanfare_client::Position;
use fanfare_core::end::EndReason;
use fanfare_core::message::Action;
use fanfare_host::Listener;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::{EVENTS_PREFIX, FLAKY};
use crate::actions::{ENDS_PREFIX, draft_name};
use crate::wire::seen::{Seen, position, text};
use crate::{Environment, checker_position};

const ACCESS_TOKEN: &str = r#"{"access_token":"token","expires_in":3600,"token_type":"Bearer"}"#;

/// An item of a request, with its topic and its last position.
type Item = (String, Position, PostedItem);

pub(super) struct Endpoint {
    pub(super) env: Environment,
    /// Cancelled when no more requests should fail.
    pub(super) healed: CancellationToken,
    pub(super) state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    /// The highest accepted position, by reader and topic.
    pub(super) accepted: BTreeMap<(String, String), Position>,
    pub(super) occupied: BTreeSet<String>,
    /// The first request that could not be understood.
    pub(super) malformed: Option<anyhow::Error>,
}

impl Endpoint {
    pub(super) async fn serve(self: Arc<Self>, listener: impl Listener) {
        let mut connections = JoinSet::new();
        while let Ok((stream, _)) = listener.accept().await {
            while connections.try_join_next().is_some() {}
            let endpoint = Arc::clone(&self);
            let service = service_fn(move |request| Arc::clone(&endpoint).respond(request));
            connections.spawn(async move {
                let server = Builder::new(TokioExecutor::new());
                // Connections break whenever a node is killed.
                drop(server.serve_connection(TokioIo::new(stream), service).await);
            });
        }
    }

    async fn respond(
        self: Arc<Self>,
        request: Request<Incoming>,
    ) -> Result<Response<Full<Bytes>>, hyper::Error> {
        let is_for_token = request.uri().path() == "/token";
        let body = request.into_body().collect().await?.to_bytes();
        if is_for_token {
            return Ok(Response::new(ACCESS_TOKEN.into()));
        }
        let mut response = Response::new("{}".into());
        match self.parse(&body) {
            Ok((reader, items)) => {
                let accepted = !self.fails(&reader);
                self.record(&reader, items, accepted);
                if !accepted {
                    // This is long enough for a leader to commit its cursors meanwhile.
                    tokio::time::sleep(Duration::from_millis(300)).await;
                    *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
                }
            }
            Err(why) => drop(self.state.lock().malformed.get_or_insert(why)),
        }
        Ok(response)
    }

    /// A flaky reader is down for five seconds in thirty, and otherwise fails now and then.
    fn fails(&self, reader: &str) -> bool {
        let is_down = (10..15).contains(&(self.env.events.now().as_secs() % 30));
        reader.starts_with(FLAKY)
            && !self.healed.is_cancelled()
            && (is_down || self.env.machine.chance.below(10) == 0)
    }

    fn record(&self, reader: &str, mut items: Vec<Item>, accepted: bool) {
        if accepted && items.is_empty() {
            self.env.events.record(reader, Event::PostedLoss);
        }
        if !accepted {
            // Only the first item must follow one that was accepted.
            items.truncate(1);
        }
        let mut state = self.state.lock();
        for (topic, at, item) in items {
            let key = (reader.to_owned(), topic.clone());
            if accepted && state.accepted.get(&key) < Some(&at) {
                state.accepted.insert(key, at);
                if let PostedItem::Presence { event, .. } = &item {
                    match event.as_str() {
                        "$vacated" => state.occupied.remove(&topic),
                        _ => state.occupied.insert(topic.clone()),
                    };
                }
            }
            let event = Event::Posted {
                topic,
                position: checker_position(at),
                item,
                accepted,
            };
            self.env.events.record(reader, event);
        }
    }

    /// Returns the name of a request's hook or device, and its items. The gap of a whole shard has none.
    fn parse(&self, body: &[u8]) -> Result<(String, Vec<Item>)> {
        let body: Value = serde_json::from_slice(body)?;
        if let Some(message) = body.get("message") {
            let data = &message["data"];
            let (topic, at) = (text(data, "topic")?, position(data, "position")?);
            let items = vec![(topic, at, PostedItem::Notification)];
            return Ok((text(message, "token")?, items));
        }
        if body["items"] == json!([{ "type": "gap", "reason": "data_loss", "missed": 0 }]) {
            return Ok((text(&body, "hook")?, Vec::new()));
        }
        let items = body["items"].as_array().context("there are no items")?;
        ensure!(!items.is_empty(), "the list of items is empty");
        let items: Result<_> = items.iter().map(|item| self.parse_item(item)).collect();
        Ok((text(&body, "hook")?, items?))
    }

    fn parse_item(&self, json: &Value) -> Result<Item> {
        Ok(match Seen::from_json(json)? {
            Seen::Message(message) if message.topic.starts_with(EVENTS_PREFIX) => {
                let item = PostedItem::Presence {
                    event: text(json, "event")?,
                    member: text(&json["data"], "member").unwrap_or_default(),
                };
                (message.topic, message.position, item)
            }
            Seen::Message(message) => {
                let hash = hash(&message.payload);
                let draft = if message.topic.starts_with(ENDS_PREFIX) {
                    let end = json["end"].as_str().map(EndReason::received);
                    draft_name(&message.payload, end.map(Action::End).as_ref())
                } else {
                    self.env.events.draft(&hash)
                };
                let item = PostedItem::Message { draft, hash };
                (message.topic, message.position, item)
            }
            Seen::Gap(gap) if matches!(gap.reason.as_str(), "trimmed" | "data_loss") => {
                let item = PostedItem::Gap {
                    from: checker_position(gap.from),
                    trimmed_by: gap.by,
                };
                (gap.topic, gap.to, item)
            }
            _ => bail!("a hook got an unexpected item: {json}"),
        })
    }
}
