//! Publishing with a [`Client`]: the builder of a message, and the queue in front of the publisher.

use std::fmt;
use std::future::IntoFuture;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fanfare_core::message::{Ack, Content, Draft, Key, Meta, Tags};
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_host::Clock;
use fanfare_protocol::json::ack::Acked;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio::sync::{mpsc, oneshot};

use super::{Client, READY, read};
use crate::chain::Chain;
use crate::closing::Closing;
use crate::error::Error;
use crate::line::{Detour, Via};
use crate::outbox::{Patience, PublishError};
use crate::payload::Payload;
use crate::pending::Pending;
use crate::publisher::{Job, PublishOptions, Publisher};
use crate::tally::Tally;
use crate::told::Told;
use crate::transport::Transport;

/// Most messages without an outcome. Who awaits each before the next never has so many.
pub(super) const MOST: usize = 1_000;
/// Writers and `publish_many` wait while there are this many, which leaves room for single messages.
const MOST_PATIENT: usize = MOST / 2;

/// A message that the publisher has not taken yet. A task hands them over, in their order: who has asked for one may
/// stop waiting, and holds up nobody.
pub(super) struct Waiting {
    job: Job,
    /// Dropped when the publisher has the message.
    _taken: oneshot::Sender<()>,
}

/// What the messages of a writer, or those of one topic in `publish_many`, have in common.
pub(super) struct Series {
    pub(super) chain: Arc<Chain>,
    /// The login during which it began.
    pub(super) login: u64,
}

impl Client {
    /// Publishes a message: text, bytes, a JSON value or any [`Payload`]. Awaiting it waits until the message is
    /// safe, and tells where it stands.
    pub fn publish(&self, topic: impl fmt::Display, payload: impl Into<Payload>) -> Publish {
        Publish {
            client: self.clone(),
            topic: read(topic),
            payload: payload.into(),
            event: None,
            tags: Vec::new(),
            key: None,
            expect: None,
            ack: Ack::Committed,
        }
    }

    fn publisher(&self) -> &Arc<Publisher> {
        let reach = &self.0.reach;
        self.0.publisher.get_or_init(|| {
            let via = match reach.endpoints.grpc.is_empty() {
                false => Via::Grpc,
                true if reach.transports.contains(&Transport::Ws) => Via::Ws,
                true => Via::Http,
            };
            let options = PublishOptions {
                via,
                patience: Patience {
                    refused: reach.patience,
                    ..Patience::default()
                },
                ..PublishOptions::default()
            };
            Arc::new(Publisher::start_with(
                reach.machine.clone(),
                reach.endpoints.clone(),
                options,
                Detour::allowed(),
                self.0.tokens.clone(),
            ))
        })
    }

    /// The queue to the publisher. Its task is started again if the runtime that it ran on is gone.
    fn queue(&self) -> mpsc::Sender<Waiting> {
        let (inner, publisher) = (&self.0, self.publisher());
        let mut queue = inner.queue.lock();
        if let Some(running) = queue.as_ref().filter(|queue| !queue.is_closed()) {
            return running.clone();
        }
        // Callers check the limit before they add to it, so on several threads they may overshoot a little.
        let (sender, receiver) = mpsc::channel(2 * MOST);
        let machine = &inner.reach.machine;
        machine.tasks.spawn(hand_over(
            receiver,
            publisher.clone(),
            inner.asked.clone(),
            inner.closing.clone(),
            machine.clock.clone(),
        ));
        queue.insert(sender).clone()
    }

    fn check_open(&self) -> Result<(), Error> {
        let why = self.0.closing.why();
        why.map_or(Ok(()), |why| Err(why.of_publish()))
    }

    async fn submit(&self, draft: Draft) -> Result<Pending, Error> {
        self.check_open()?;
        let drafts = &self.publisher().drafts;
        let chain = drafts.chains.next(&draft.topic)?;
        if chain.overflows(drafts.open.len() >= MOST) {
            return Err(too_many().into());
        }
        let login = self.0.tokens.login();
        let now = self.0.reach.machine.clock.now();
        Ok(self.enqueue(draft, &Series { chain, login }, now).await)
    }

    /// Like `submit`, but waits for room. The message's timeout counts from `since`.
    pub(super) async fn submit_patiently(
        &self,
        draft: Draft,
        series: &Series,
        since: Duration,
    ) -> Result<Pending, Error> {
        self.check_open()?;
        let drafts = &self.publisher().drafts;
        drafts.open.below(MOST_PATIENT).await;
        self.check_open()?;
        // A failure of a single message that nobody has seen stops a series, too.
        drafts.chains.next(&draft.topic)?;
        Ok(self.enqueue(draft, series, since).await)
    }

    /// Queues a message at the first poll, and waits until the publisher has it.
    async fn enqueue(&self, draft: Draft, series: &Series, since: Duration) -> Pending {
        let publisher = self.publisher();
        let (job, pending) = publisher.take(draft, series.chain.clone(), series.login, since);
        let Some(job) = job else {
            return pending;
        };
        let (_taken, is_taken) = oneshot::channel();
        match self.queue().try_send(Waiting { job, _taken }) {
            Ok(()) => drop(is_taken.await),
            Err(mpsc::error::TrySendError::Full(waiting)) => waiting.job.fail(too_many()),
            // Dropping the job reports that the runtime is gone.
            Err(mpsc::error::TrySendError::Closed(_)) => {}
        }
        pending
    }
}

fn too_many() -> PublishError {
    let detail = format!(
        "up to {MOST} messages can wait for their acks: await the earlier ones, or use `stream` or `publish_many`, \
         which wait for room"
    );
    PublishError::refused(Told::local("too_many", detail))
}

/// Hands messages to the publisher until the client is dropped.
async fn hand_over(
    mut queue: mpsc::Receiver<Waiting>,
    publisher: Arc<Publisher>,
    asked: Arc<Tally>,
    closing: Closing,
    clock: Arc<dyn Clock>,
) {
    while let Some(Waiting { job, _taken }) = queue.recv().await {
        // Else who subscribes and publishes at once would not receive the own message.
        tokio::select! { biased;
            () = asked.earlier() => {}
            _ = closing.closed() => {}
            () = clock.sleep_until(job.submitted.saturating_add(READY)) => {}
        }
        match publisher.room().await {
            Ok(room) => drop(room.send(job)),
            Err(error) => job.fail(error),
        }
    }
}

/// A message to be published; awaiting it publishes it.
#[must_use = "a message is published when this is awaited"]
pub struct Publish {
    client: Client,
    topic: Result<TopicName, Error>,
    payload: Payload,
    event: Option<String>,
    tags: Vec<(String, String)>,
    key: Option<Bytes>,
    expect: Option<Position>,
    ack: Ack,
}

impl Publish {
    /// The name of its event, by which pages tell kinds of messages apart.
    pub fn event(mut self, name: impl Into<String>) -> Self {
        self.event = Some(name.into());
        self
    }

    /// A tag; up to 16 of them.
    pub fn tag(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.tags.push((key.into(), value.into()));
        self
    }

    /// A key of your own, such as `order-17`: however often it is used within two minutes, there is one message.
    /// By default each message has a random one.
    pub fn key(mut self, key: impl AsRef<[u8]>) -> Self {
        self.key = Some(Bytes::copy_from_slice(key.as_ref()));
        self
    }

    /// Only if this is the topic's last message; [`Position::NONE`]: only if there is none.
    pub fn expect(mut self, head: Position) -> Self {
        self.expect = Some(head);
        self
    }

    /// Whether to wait until the message is safe, or only until a node has it.
    pub fn ack(mut self, ack: Ack) -> Self {
        self.ack = ack;
        self
    }

    /// Hands the message over, in order, and does not wait for its outcome: only while 64 others have none. Once this
    /// was polled the message is on its way, also if it is dropped then.
    ///
    /// It fails with `earlier_failed`, once, if an earlier message of the topic timed out and nothing has reported that.
    /// To stream messages that belong together, use [`Client::stream`].
    pub async fn submit(self) -> Result<Pending, Error> {
        let client = self.client.clone();
        client.submit(self.draft()?).await
    }

    pub(super) fn draft(self) -> Result<Draft, Error> {
        let Payload {
            content_type,
            bytes,
        } = self.payload;
        let meta = Meta {
            content_type,
            event: self.event.map(|name| name.parse()).transpose()?,
            tags: Tags::new(self.tags)?,
        };
        Ok(Draft {
            topic: self.topic?,
            content: Content {
                payload: bytes,
                meta: Arc::new(meta),
            },
            key: self.key.map(Key::new).transpose()?,
            key_age_ms: 0,
            ack: self.ack,
            expect: self.expect,
        })
    }
}

impl IntoFuture for Publish {
    type Output = Result<Acked, Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        async move { Ok(self.submit().await?.outcome().await?) }.boxed()
    }
}
