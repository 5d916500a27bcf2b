//! The client that most programs want: subscribe and publish by name, and everything that may pass by itself is
//! tried again. It puts `Publisher` and `Subscriber` to work, which have more to choose from.

mod presence;

use std::fmt;
use std::future::IntoFuture;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use fanfare_core::gap::Since;
use fanfare_core::message::{Ack, Content, Draft, Key, Meta, Tags};
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_host::Clock;
use fanfare_protocol::json::ack::Acked;
use fanfare_protocol::secret::Secret;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot, watch};

use crate::closing::{Closing, Watched};
use crate::endpoint::Endpoints;
use crate::error::Error;
use crate::fetched::Fetched;
use crate::line::{Detour, Via};
use crate::machine::{FixedToken, Machine};
use crate::outbox::{Patience, PublishError};
use crate::page::ReadPage;
use crate::payload::Payload;
use crate::pending::Pending;
use crate::publisher::{PublishOptions, Publisher};
use crate::subscriber::{SubscribeOptions, Subscriber};
use crate::subscription::{Subscription, Word};
use crate::tally::{Tally, Ticket};
use crate::transport::Transport;
use crate::way::Way;

/// Most messages without an outcome. Who awaits each before the next never has so many.
const MOST: usize = 1_000;
/// How long a message waits for the subscriptions that were asked for before it.
const READY: Duration = Duration::from_secs(5);
/// How long closing waits for acks.
const CLOSING: Duration = Duration::from_secs(5);

/// How nodes are reached.
#[derive(Clone)]
struct Reach {
    machine: Machine,
    /// There must be a token from the beginning.
    token_needed: bool,
    endpoints: Endpoints,
    patience: Duration,
    heartbeat: Duration,
    transports: Vec<Transport>,
}

struct Inner {
    reach: Reach,
    /// That of `reach`, whose credentials end this client when there are none any more.
    machine: Machine,
    /// Started by the first message, with the way to it.
    publisher: OnceLock<(Arc<Publisher>, mpsc::Sender<Waiting>)>,
    /// Messages that the publisher has not taken yet.
    waiting: Arc<Tally>,
    /// Subscriptions that no node has answered yet.
    asked: Arc<Tally>,
    hurry: watch::Sender<()>,
    closing: Closing,
}

/// A message that the publisher has not taken yet. A task hands them over, in their order: who has asked for one may
/// stop waiting, and holds up nobody.
struct Waiting {
    draft: Draft,
    taken: oneshot::Sender<Result<Pending, PublishError>>,
    _open: Ticket,
}

/// A client of a cluster. A clone is the same client. Make one for the whole program, inside or outside of a
/// runtime: it connects when it is first needed.
#[derive(Clone)]
pub struct Client(Arc<Inner>);

impl Client {
    /// A client of the nodes at these addresses, such as `http://127.0.0.1:8080`, separated by commas.
    pub fn new(urls: &str) -> Result<Self, Error> {
        let urls: Vec<&str> = urls.split(',').collect();
        Ok(Self::with(Machine::real(), Endpoints::read(&urls, &[])?))
    }

    /// The same with clock, chance, connector and credentials of your own. With addresses for gRPC it publishes
    /// over gRPC, else over a WebSocket, or over HTTP where no WebSocket gets through.
    pub fn with(machine: Machine, endpoints: Endpoints) -> Self {
        let transports = match endpoints.edges.is_empty() {
            true => vec![Transport::Grpc],
            false => vec![Transport::Ws, Transport::Sse, Transport::LongPoll],
        };
        Self::of(Reach {
            machine,
            token_needed: false,
            endpoints,
            patience: Patience::default().refused,
            heartbeat: Duration::from_secs(15),
            transports,
        })
    }

    fn of(reach: Reach) -> Self {
        let closing = Closing::default();
        let mut machine = reach.machine.clone();
        let watched = Watched::new(machine.tokens, reach.token_needed, closing.clone());
        machine.tokens = Arc::new(watched);
        Self(Arc::new(Inner {
            reach,
            machine,
            publisher: OnceLock::new(),
            waiting: Arc::default(),
            asked: Arc::default(),
            hurry: watch::Sender::default(),
            closing,
        }))
    }

    fn changed(self, change: impl FnOnce(&mut Reach)) -> Self {
        let mut reach = self.0.reach.clone();
        change(&mut reach);
        Self::of(reach)
    }

    /// A new client that shows this API key or token. For tokens that expire there is
    /// [`token_from`](Self::token_from).
    #[must_use]
    pub fn token(self, token: impl Into<String>) -> Self {
        let token = FixedToken(Some(Secret::new(token)));
        self.changed(|reach| reach.machine.tokens = Arc::new(token))
    }

    /// A new client that gets its tokens from an async function: `client.token_from(fetch_token)`. It is called for the
    /// first token, well before one expires, and when a node refuses one. Open connections continue with the new one.
    ///
    /// After an error, which is logged, it is called again. `None` in place of a token says that the user has signed
    /// out, and ends the client.
    #[must_use]
    pub fn token_from<R, T, E>(self, fetch: impl Fn() -> R + Send + Sync + 'static) -> Self
    where
        R: Future<Output = Result<T, E>> + Send + 'static,
        T: Into<Option<String>>,
        E: fmt::Display,
    {
        self.changed(|reach| {
            reach.machine.tokens = Arc::new(Fetched::new(&reach.machine, fetch));
            reach.token_needed = true;
        })
    }

    /// A new client that waits so long for the first answer of any node, and with a message that no node has taken.
    /// Default: 30 s.
    #[must_use]
    pub fn patience(self, patience: Duration) -> Self {
        self.changed(|reach| reach.patience = patience)
    }

    /// A new client whose nodes say something at least so often, 5 s to 55 s: after twice that and 5 s a connection
    /// is taken for dead. Default: 15 s.
    #[must_use]
    pub fn heartbeat(self, heartbeat: Duration) -> Self {
        self.changed(|reach| reach.heartbeat = heartbeat)
    }

    /// A new client that subscribes over the first of these that works, and publishes over HTTP if there is no
    /// WebSocket among them. Default: WebSocket, SSE, long polls.
    #[must_use]
    pub fn transports(self, transports: impl Into<Vec<Transport>>) -> Self {
        self.changed(|reach| reach.transports = transports.into())
    }

    /// Subscribes to a topic. Awaiting it waits until a node has answered: what is published from then on is
    /// delivered. Each subscription has a connection of its own.
    pub fn subscribe(&self, topic: impl fmt::Display) -> Subscribe {
        Subscribe {
            client: self.clone(),
            topic: read(topic),
            since: Since::Latest,
        }
    }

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

    /// Reads messages that are there already: the last 50, if nothing else is said.
    pub fn page(&self, topic: impl fmt::Display) -> ReadPage {
        ReadPage::new(self.way(), read(topic))
    }

    /// Waits until every message so far has its outcome. An error is the first failure since the last flush of
    /// which nobody heard, because its [`Pending`] was dropped.
    pub async fn flush(&self) -> Result<(), Error> {
        self.0.waiting.earlier().await;
        match self.0.publisher.get() {
            Some((publisher, _)) => Ok(publisher.flush().await?),
            None => Ok(()),
        }
    }

    /// Connects now, where it waits before it tries again: for a button, or when the network is back. Subscriptions
    /// that are connected check that: a dead connection is replaced within 5 s.
    pub fn retry(&self) {
        self.0.hurry.send_replace(());
        if let Some((publisher, _)) = self.0.publisher.get() {
            publisher.retry();
        }
    }

    /// Ends all subscriptions and visits, and takes no more messages. Those on their way have 5 s for their outcomes:
    /// then what was sent is `Unknown`, and what was not is `Ended`. An error is that of [`flush`](Self::flush).
    pub async fn close(&self) -> Result<(), Error> {
        let inner = &self.0;
        inner.closing.close(Error::Ended);
        let clock = &inner.machine.clock;
        let over = clock.now().saturating_add(CLOSING);
        tokio::select! { biased;
            () = inner.waiting.earlier() => {}
            () = clock.sleep_until(over) => {}
        }
        if let Some((publisher, _)) = inner.publisher.get() {
            publisher.close(over.saturating_sub(clock.now())).await;
        }
        self.flush().await
    }

    fn way(&self) -> Way {
        Way {
            machine: self.0.machine.clone(),
            endpoints: self.0.reach.endpoints.clone(),
            patience: self.0.reach.patience,
        }
    }

    fn word(&self) -> Word {
        Word {
            closing: self.0.closing.clone(),
            hurry: self.0.hurry.subscribe(),
        }
    }

    fn publisher(&self) -> &(Arc<Publisher>, mpsc::Sender<Waiting>) {
        let Reach {
            endpoints,
            patience,
            transports,
            ..
        } = &self.0.reach;
        self.0.publisher.get_or_init(|| {
            let via = match endpoints.grpc.is_empty() {
                false => Via::Grpc,
                true if transports.contains(&Transport::Ws) => Via::Ws,
                true => Via::Http,
            };
            let options = PublishOptions {
                via,
                patience: Patience {
                    refused: *patience,
                    ..Patience::default()
                },
                ..PublishOptions::default()
            };
            let (machine, detour) = (self.0.machine.clone(), Detour::allowed());
            let publisher = Publisher::start_with(machine, endpoints.clone(), options, detour);
            let publisher = Arc::new(publisher);
            let (waiting, queue) = mpsc::channel(MOST);
            let machine = &self.0.machine;
            machine.tasks.spawn(hand_over(
                queue,
                Arc::clone(&publisher),
                Arc::clone(&self.0.asked),
                self.0.closing.clone(),
                Arc::clone(&machine.clock),
            ));
            (publisher, waiting)
        })
    }

    async fn submit(&self, draft: Draft) -> Result<Pending, Error> {
        let inner = &self.0;
        if let Some(why) = inner.closing.why() {
            return Err(why.of_publish());
        }
        let (publisher, queue) = self.publisher();
        if inner.waiting.len() + publisher.pending() >= MOST {
            return Err(Error::too_many(MOST));
        }
        let (taken, answer) = oneshot::channel();
        let _open = inner.waiting.begin();
        let waiting = Waiting {
            draft,
            taken,
            _open,
        };
        queue.try_send(waiting).map_err(|refused| match refused {
            TrySendError::Full(_) => Error::too_many(MOST),
            TrySendError::Closed(_) => Error::Ended,
        })?;
        Ok(answer.await.map_err(|_| Error::Ended)??)
    }
}

/// Hands messages to the publisher until the client is dropped.
async fn hand_over(
    mut queue: mpsc::Receiver<Waiting>,
    publisher: Arc<Publisher>,
    asked: Arc<Tally>,
    closing: Closing,
    clock: Arc<dyn Clock>,
) {
    while let Some(Waiting {
        draft,
        taken,
        _open,
    }) = queue.recv().await
    {
        // Else who subscribes and publishes at once would not receive the own message.
        tokio::select! { biased;
            () = asked.earlier() => {}
            _ = closing.closed() => {}
            () = clock.sleep(READY) => {}
        }
        // Who does not wait any more lets the message go its way.
        taken.send(publisher.submit(draft).await).ok();
    }
}

fn read(topic: impl fmt::Display) -> Result<TopicName, Error> {
    Ok(topic.to_string().parse::<TopicName>()?)
}

/// A subscription to be made; awaiting it makes it.
#[must_use = "a subscription begins when this is awaited"]
pub struct Subscribe {
    client: Client,
    topic: Result<TopicName, Error>,
    since: Since,
}

impl Subscribe {
    /// From where on: by default from the next message, else with the last so many of those that are there, all of
    /// them, or those after a position.
    pub fn since(mut self, since: Since) -> Self {
        self.since = since;
        self
    }

    async fn open(self) -> Result<Subscription, Error> {
        let topic = self.topic?;
        let inner = &self.client.0;
        let reach = &inner.reach;
        let asked = inner.asked.begin();
        let options = SubscribeOptions {
            from: self.since,
            transports: reach.transports.clone(),
            heartbeat: reach.heartbeat,
            first_contact: Some(reach.patience),
            ..SubscribeOptions::new(vec![topic.clone()])
        };
        let subscriber = Subscriber::new(inner.machine.clone(), reach.endpoints.clone(), options);
        let word = self.client.word();
        let mut opening = Box::pin(Subscription::open(subscriber.on_ladder(), word, topic));
        tokio::select! { biased;
            opened = &mut opening => return opened,
            () = inner.machine.clock.sleep(READY) => drop(asked),
        }
        opening.await
    }
}

impl IntoFuture for Subscribe {
    type Output = Result<Subscription, Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.open().boxed()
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
    pub async fn submit(self) -> Result<Pending, Error> {
        let client = self.client.clone();
        client.submit(self.draft()?).await
    }

    fn draft(self) -> Result<Draft, Error> {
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

#[cfg(test)]
mod tests;
