//! The client that most programs want: subscribe and publish by name, and everything that may pass by itself is
//! tried again. It puts `Publisher` and `Subscriber` to work, which have more to choose from.

mod many;
mod presence;
mod publish;
mod writer;

use std::fmt;
use std::future::IntoFuture;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use fanfare_core::gap::Since;
use fanfare_core::name::TopicName;
use fanfare_host::within;
use fanfare_protocol::secret::Secret;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};

use crate::closing::Closing;
use crate::endpoint::Endpoints;
use crate::error::Error;
use crate::machine::{FixedToken, Machine};
use crate::outbox::Patience;
use crate::page::ReadPage;
use crate::publisher::Publisher;
use crate::subscriber::{SubscribeOptions, Subscriber};
use crate::subscription::{Subscription, Word};
use crate::tally::Tally;
use crate::token_request::TokenRequest;
use crate::tokens::{Source, Store};
use crate::told::Told;
use crate::transport::Transport;
use crate::way::Way;

pub use many::{IntoPublish, PublishManyError};
pub use publish::Publish;
pub use writer::{Write, Writer};

/// How long a message waits for the subscriptions that were asked for before it.
const READY: Duration = Duration::from_secs(5);
/// How long closing waits for acks.
const CLOSING: Duration = Duration::from_secs(5);

/// How nodes are reached.
#[derive(Clone)]
struct Reach {
    machine: Machine,
    source: Source,
    endpoints: Endpoints,
    patience: Duration,
    heartbeat: Duration,
    transports: Vec<Transport>,
}

struct Inner {
    reach: Reach,
    tokens: Arc<Store>,
    /// Both are started by the first message.
    publisher: OnceLock<Arc<Publisher>>,
    queue: Mutex<Option<mpsc::Sender<publish::Waiting>>>,
    /// Subscriptions that no node has answered yet.
    asked: Arc<Tally>,
    hurry: watch::Sender<()>,
    closing: Closing,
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
            source: Source::Tokens(machine.tokens.clone()),
            machine,
            endpoints,
            patience: Patience::default().refused,
            heartbeat: Duration::from_secs(15),
            transports,
        })
    }

    fn of(reach: Reach) -> Self {
        let closing = Closing::default();
        let tokens = Store::new(&reach.machine, reach.source.clone(), Some(closing.clone()));
        Self(Arc::new(Inner {
            reach,
            tokens,
            publisher: OnceLock::new(),
            queue: Mutex::default(),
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
        self.changed(|reach| reach.source = Source::Tokens(Arc::new(token)))
    }

    /// A new client that gets its tokens from an async function: `client.token_from(fetch_token)`. It is called for the
    /// first token, well before one expires, and when a node refuses one. Open connections continue with the new one.
    ///
    /// If the function fails, panics or takes more than 15 s, it is called again, and [`token_error`](Self::token_error)
    /// says why. An empty token means anonymous. `None` says that the user has signed out, and ends the client, as does
    /// a token of another user (`user_changed`).
    #[must_use]
    pub fn token_from<R, T, E>(self, fetch: impl Fn() -> R + Send + Sync + 'static) -> Self
    where
        R: Future<Output = Result<T, E>> + Send + 'static,
        T: Into<Option<String>>,
        E: fmt::Display,
    {
        self.token_with(move |_| fetch())
    }

    /// Like [`token_from`](Self::token_from), but the function is told why it is called, and which topics the client
    /// needs. Use it if tokens grant rooms one by one.
    #[must_use]
    pub fn token_with<R, T, E>(
        self,
        fetch: impl Fn(TokenRequest) -> R + Send + Sync + 'static,
    ) -> Self
    where
        R: Future<Output = Result<T, E>> + Send + 'static,
        T: Into<Option<String>>,
        E: fmt::Display,
    {
        self.changed(|reach| reach.source = Source::function(fetch))
    }

    /// Calls the token function now, for example after a login, a logout or a change of permissions. It returns once
    /// the connections use the new token; a subscription that is not being read changes over when it is. It fails if that
    /// takes longer than the client's [`patience`](Self::patience). With a fixed token it does nothing.
    pub async fn refresh_token(&self) -> Result<(), Error> {
        let Inner {
            reach,
            tokens,
            closing,
            ..
        } = &*self.0;
        let refreshed = tokio::select! { biased;
            why = closing.closed() => return Err(why),
            refreshed = within(&*reach.machine.clock, reach.patience, tokens.refresh()) => refreshed,
        };
        let late = || Error::Refused(Told::token_failed("no new token was in use in time").into());
        match refreshed {
            Some(refreshed) => refreshed.map_err(Error::Refused),
            None => Err(tokens.error().unwrap_or_else(late)),
        }
    }

    /// What is wrong with the client's tokens at the moment: `token_failed` with the function's error, or a node's last
    /// refusal until a token is accepted again. The client keeps trying unless it is [`closed`](Self::closed).
    pub fn token_error(&self) -> Option<Error> {
        self.0.tokens.error()
    }

    /// Waits until the client has ended, and says why: it was closed, the user signed out or changed, or three new tokens
    /// in a row were refused. Safe to cancel.
    pub async fn closed(&self) -> Error {
        self.0.closing.closed().await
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

    /// Reads messages that are there already: the last 50, if nothing else is said.
    pub fn page(&self, topic: impl fmt::Display) -> ReadPage {
        ReadPage::new(self.way(), read(topic))
    }

    /// Waits until every message so far has its outcome. An error is the first failure since the last flush of
    /// which nobody heard, because its [`Pending`](crate::Pending) was dropped.
    pub async fn flush(&self) -> Result<(), Error> {
        match self.0.publisher.get() {
            Some(publisher) => Ok(publisher.flush().await?),
            None => Ok(()),
        }
    }

    /// Connects now, where it waits before it tries again: for a button, or when the network is back. Subscriptions
    /// that are connected check that: a dead connection is replaced within 5 s. A token function that hangs or failed is
    /// called again.
    pub fn retry(&self) {
        self.0.tokens.retry();
        self.0.hurry.send_replace(());
        if let Some(publisher) = self.0.publisher.get() {
            publisher.retry();
        }
    }

    /// Ends all subscriptions and visits, and takes no more messages. Those on their way have 5 s for their outcomes:
    /// then what was sent is `Unknown`, and what was not is `Ended`. An error is that of [`flush`](Self::flush).
    pub async fn close(&self) -> Result<(), Error> {
        let inner = &self.0;
        inner.closing.close(Error::Ended);
        if let Some(publisher) = inner.publisher.get() {
            publisher.close(CLOSING).await;
        }
        self.flush().await
    }

    fn way(&self) -> Way {
        Way {
            machine: self.0.reach.machine.clone(),
            tokens: self.0.tokens.clone(),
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
    /// them, or those after a position. [`Since::FIRST`] begins with the topic's first message, or with a gap if that is
    /// gone.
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
        let subscriber = Subscriber::with_tokens(
            reach.machine.clone(),
            reach.endpoints.clone(),
            options,
            inner.tokens.clone(),
        );
        let word = self.client.word();
        let mut opening = Box::pin(Subscription::open(subscriber.on_ladder(), word, topic));
        tokio::select! { biased;
            opened = &mut opening => return opened,
            () = reach.machine.clock.sleep(READY) => drop(asked),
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

#[cfg(test)]
mod tests;
