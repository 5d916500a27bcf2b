//! A publisher that uses one `PublishStream` at a time, with many drafts in flight. Drafts without
//! an ack are resent through the next node, in their original order and with the same keys.

use std::collections::VecDeque;
use std::time::Duration;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use fanfare_checker::{AckLevel, Event, Reached, hash};
use futures_util::StreamExt as _;
use prost::Message as _;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;

use crate::Environment;
use crate::grpc::pb::publish_stream_response::Result as Response;
use crate::grpc::pb::publisher_client::PublisherClient;
use crate::grpc::{self, pb};
use crate::wire::credential::authorized;

pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay after a node that accepted nothing, because the next one may be in the same state.
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(100);

/// How a publisher behaves.
#[derive(Clone, Debug)]
pub struct PublisherOptions {
    /// The interval between drafts.
    pub interval: Duration,
    /// Whether drafts that became due during an outage are sent afterwards, to keep the rate.
    pub catch_up: bool,
    /// The maximum number of drafts without an outcome.
    pub in_flight: usize,
    pub payload_bytes: usize,
    /// With `application/json`, each payload is a push notification.
    pub content_type: &'static str,
    /// Whether drafts have keys. Without one, a draft that may have been published is never resent.
    pub keys: bool,
    /// Whether to abandon half of the refused drafts, to check that they are never delivered.
    pub abandon_refused: bool,
    /// The server's timeout for one draft.
    pub draft_timeout: Duration,
    /// How long drafts may wait without any response before the publisher switches nodes.
    pub idle_timeout: Option<Duration>,
}

impl Default for PublisherOptions {
    fn default() -> Self {
        Self {
            interval: Duration::from_secs(1),
            catch_up: true,
            in_flight: 500,
            payload_bytes: 128,
            content_type: "text/plain; charset=utf-8",
            keys: true,
            abandon_refused: false,
            draft_timeout: Duration::from_secs(30),
            idle_timeout: None,
        }
    }
}

/// One publisher of a run.
pub struct Publisher {
    pub name: String,
    /// The topics, which are used in turn.
    pub topics: Vec<String>,
    /// The index of the node that is tried first.
    pub home: usize,
    pub options: PublisherOptions,
    pub env: Environment,
    /// Cancelled when no new drafts should be published.
    pub stop: CancellationToken,
}

/// The state that outlasts a call.
struct Outbox {
    pending: VecDeque<Draft>,
    /// The number of drafts so far.
    created: u64,
    next_due: Instant,
}

/// A draft that has no outcome yet.
struct Draft {
    id: u64,
    /// The ID of the current attempt, if there is one.
    op: Option<u64>,
    name: String,
    topic: String,
    payload: Bytes,
    first_sent: Duration,
}

/// An open `PublishStream` call.
struct Call {
    name: String,
    address: String,
    requests: mpsc::Sender<pb::PublishStreamRequest>,
    responses: tonic::Streaming<pb::PublishStreamResponse>,
}

impl Publisher {
    /// Publishes until it is stopped and every draft has an outcome, or until the deadline.
    pub async fn run(self) -> Result<()> {
        let mut outbox = Outbox {
            pending: VecDeque::new(),
            created: 0,
            next_due: Instant::now(),
        };
        for turn in self.home.. {
            if self.is_done(&outbox) {
                break;
            }
            let node = self.env.nodes.at(turn).context("no node is known")?;
            let Ok(mut call) = self.open(turn, node.grpc).await else {
                sleep(RETRY_DELAY).await;
                continue;
            };
            let oldest = outbox.pending.front().map(|draft| draft.id);
            self.publish(&mut call, &mut outbox).await;
            drop(call);
            for op in outbox.pending.iter_mut().filter_map(|one| one.op.take()) {
                let why = "the stream ended".to_owned();
                self.record(Event::Unknown { op, why });
            }
            if !self.options.keys {
                outbox.pending.clear();
            }
            if oldest.is_some() && outbox.pending.front().map(|draft| draft.id) == oldest {
                sleep(RETRY_DELAY).await;
            }
        }
        Ok(())
    }

    fn is_done(&self, outbox: &Outbox) -> bool {
        self.env.deadline.is_cancelled() || (self.stop.is_cancelled() && outbox.pending.is_empty())
    }

    fn record(&self, event: Event) {
        self.env.events.record(&self.name, event);
    }

    async fn open(&self, turn: usize, address: String) -> Result<Call> {
        let connecting = grpc::channel(&self.env.machine.connector, &address);
        let mut client = PublisherClient::new(timeout(CONNECT_TIMEOUT, connecting).await??);
        let (requests, receiver) = mpsc::channel(self.options.in_flight);
        let drafts = ReceiverStream::new(receiver).fuse();
        let opening = client.publish_stream(authorized(&self.env.machine, drafts));
        Ok(Call {
            responses: timeout(OPEN_TIMEOUT, opening).await??.into_inner(),
            name: format!("{}/{turn}", self.name),
            address,
            requests,
        })
    }

    /// Resends the pending drafts and then sends new ones, until the call fails or all is done.
    async fn publish(&self, call: &mut Call, outbox: &mut Outbox) {
        for draft in &mut outbox.pending {
            if !self.send(call, draft).await {
                return;
            }
        }
        let options = &self.options;
        let mut idle_since = Instant::now();
        let mut usable = true;
        loop {
            // Read this first, so that a stop after the check below still wakes the loop.
            let (stopped, pending) = (self.stop.is_cancelled(), outbox.pending.len());
            if !usable || self.is_done(outbox) {
                return;
            }
            let idle_at = options.idle_timeout.map(|limit| idle_since + limit);
            tokio::select! { biased;
                response = call.responses.message() => {
                    let Ok(Some(response)) = response else { return };
                    idle_since = Instant::now();
                    usable = self.on_response(&mut outbox.pending, response);
                }
                () = sleep_until_some(idle_at), if pending > 0 => return,
                () = sleep_until(outbox.next_due), if !stopped && pending < options.in_flight => {
                    let now = Instant::now();
                    if pending == 0 {
                        idle_since = now;
                    }
                    let due = if options.catch_up { outbox.next_due } else { now };
                    outbox.next_due = due + options.interval;
                    outbox.created += 1;
                    let mut draft = self.draft(outbox.created);
                    usable = self.send(call, &mut draft).await;
                    outbox.pending.push_back(draft);
                }
                () = self.stop.cancelled(), if !stopped => {}
                () = self.env.deadline.cancelled() => {}
            }
        }
    }

    fn draft(&self, id: u64) -> Draft {
        let topic = self.topics[id as usize % self.topics.len()].clone();
        let name = format!("{}-{id}", self.name);
        let mut text = format!("{name} {topic} ");
        let size = self.options.payload_bytes.max(text.len());
        while text.len() < size {
            text.push_str(&format!("{:016x}", self.env.machine.chance.next_u64()));
        }
        text.truncate(size);
        if self.options.content_type == "application/json" {
            // The longest time to live outlasts every clock fault.
            text = format!(r#"{{"notification":{{"title":"{text}","ttl":2419200}}}}"#);
        }
        Draft {
            id,
            op: None,
            name,
            topic,
            payload: text.into(),
            first_sent: self.env.events.now(),
        }
    }

    /// Records and sends an attempt. Returns false if the call has ended.
    async fn send(&self, call: &mut Call, draft: &mut Draft) -> bool {
        let key = self.options.keys.then(|| draft.name.clone());
        self.record(Event::Publish {
            op: *draft.op.insert(self.env.events.op()),
            draft: draft.name.clone(),
            topic: draft.topic.clone(),
            stream: call.name.clone(),
            key: key.clone(),
            ack: AckLevel::Committed,
            hash: hash(&draft.payload),
            node: call.address.clone(),
        });
        let age = self.env.events.now().saturating_sub(draft.first_sent);
        let request = pb::PublishStreamRequest {
            id: draft.id,
            draft: Some(pb::Draft {
                topic: draft.topic.clone(),
                payload: draft.payload.clone(),
                content_type: self.options.content_type.to_owned(),
                key_age_ms: key.as_ref().map_or(0, |_| age.as_millis() as u64),
                key: key.unwrap_or_default().into(),
                ..pb::Draft::default()
            }),
            timeout_ms: self.options.draft_timeout.as_millis() as u32,
            in_order: false,
        };
        call.requests.send(request).await.is_ok()
    }

    /// Records a response. Returns false if the publisher should switch to another node and resend
    /// its pending drafts there, in order.
    fn on_response(
        &self,
        pending: &mut VecDeque<Draft>,
        response: pb::PublishStreamResponse,
    ) -> bool {
        let at = pending.iter().position(|draft| draft.id == response.id);
        let (Some(at), Some(result)) = (at, response.result) else {
            return true;
        };
        let Some(op) = pending[at].op.take() else {
            return true;
        };
        let status = match result {
            Response::Receipt(receipt) => {
                self.record(acked(op, receipt));
                pending.remove(at);
                return true;
            }
            Response::Error(status) => status,
        };
        let Some(code) = definite_failure(&status) else {
            let why = status.message;
            self.record(Event::Unknown { op, why });
            return false;
        };
        let (outcome, is_final) = ("not_placed".to_owned(), code == "limit_exceeded");
        self.record(Event::Refused { op, code, outcome });
        if is_final {
            pending.remove(at);
            return true;
        }
        if self.options.abandon_refused && self.env.machine.chance.below(2) == 0 {
            pending.remove(at);
        }
        false
    }
}

/// Sleeps until `at`, or forever if it is `None`.
pub(crate) async fn sleep_until_some(at: Option<Instant>) {
    match at {
        Some(at) => sleep_until(at).await,
        None => std::future::pending().await,
    }
}

pub(crate) fn acked(op: u64, receipt: pb::Receipt) -> Event {
    let position = receipt.position.unwrap_or_default();
    let reached = match receipt.reached() {
        pb::Reached::Durable => Reached::Durable,
        pb::Reached::Ephemeral => Reached::Ephemeral,
        pb::Reached::None | pb::Reached::Unspecified => Reached::None,
    };
    Event::Acked {
        op,
        epoch: position.epoch,
        offset: position.offset,
        class: grpc::class_name(receipt.class()).to_owned(),
        reached,
        duplicate: receipt.duplicate,
        topic: receipt.topic,
    }
}

/// Returns the error code if the draft was not published, or `None` if its outcome is unknown.
fn definite_failure(status: &tonic_types::Status) -> Option<String> {
    let mut details = status.details.iter();
    let info = details.find(|any| any.type_url.ends_with("ErrorInfo"))?;
    let info = tonic_types::pb::ErrorInfo::decode(info.value.as_slice()).ok()?;
    (info.metadata.get("outcome")? == "not_placed").then(|| info.reason.to_lowercase())
}
