//! Reads a topic's history backwards, the newest message first.

use std::future::IntoFuture;
use std::time::SystemTime;

use fanfare_protocol::history::HistoryBody;
use fanfare_protocol::json::Received;
use fanfare_protocol::query::{HistoryQuery, ReadQuery};
use fanfare_types::name::TopicName;
use fanfare_types::position::Position;
use fanfare_types::seek::Before;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;

use crate::error::Error;
use crate::http::Http;
use crate::item::Delivery;
use crate::progress::wall_ms;
use crate::requester::Requester;
use crate::server_error::ServerError;
use crate::transport::malformed;

/// Messages of a topic's history, returned by [`Client::history`](crate::Client::history).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct History {
    /// The newest first. Deleted messages and keepalives are omitted.
    pub messages: Vec<Delivery>,
    /// Whether there may be older messages. This can be true even if `messages` is empty.
    pub more: bool,
    /// The position to pass to [`ReadHistory::before`] for the next page.
    pub before: Position,
}

/// A builder for a request that reads backwards. Await it to read the page.
#[must_use = "the history is read when this is awaited"]
pub struct ReadHistory {
    requester: Requester,
    topic: Result<TopicName, Error>,
    before: Before,
    limit: usize,
}

impl ReadHistory {
    pub(crate) fn new(requester: Requester, topic: Result<TopicName, Error>) -> Self {
        Self {
            requester,
            topic,
            before: Before::End,
            limit: ReadQuery::LIMIT,
        }
    }

    /// Sets the maximum number of messages, from 1 to 1,000. The default is 100.
    pub fn limit(mut self, count: usize) -> Self {
        self.limit = count;
        self
    }

    /// Reads only messages before this position.
    pub fn before(mut self, position: Position) -> Self {
        self.before = Before::Position(position);
        self
    }

    /// Reads only messages that were published before this time.
    pub fn before_time(mut self, time: SystemTime) -> Self {
        self.before = Before::Time(wall_ms(time));
        self
    }

    async fn read(self) -> Result<History, Error> {
        let query = HistoryQuery {
            topic: self.topic?,
            before: self.before,
            limit: self.limit,
        };
        let (requester, url) = (&self.requester, &query.url());
        let edges = &requester.endpoints.edges;
        if edges.is_empty() {
            let why = "history is read over HTTP, but there is no HTTP address";
            return Err(Error::Unreachable(why.to_owned()));
        }
        let attempt = |address, token: Option<String>| async move {
            let mut http = Http::new(requester.machine.clone(), address);
            let response = http.get(url, token.as_deref()).await;
            let body = response.map_err(|ending| match ending.is_unknown_request() {
                true => ServerError::too_old().into(),
                false => ending,
            })?;
            HistoryBody::read(&body).map_err(malformed)
        };
        let body = requester.request_with_retries(&query.topic, edges, attempt);
        let body = body.await?;
        let message = |item| match item {
            Received::Message(received) => {
                let position = received.message.position;
                Some(Delivery::new(received, position)).filter(|one| !one.is_keepalive())
            }
            Received::Gap(_) | Received::Other(_) => None,
        };
        Ok(History {
            messages: body.items.into_iter().filter_map(message).collect(),
            more: body.more,
            before: body.before,
        })
    }
}

impl IntoFuture for ReadHistory {
    type Output = Result<History, Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.read().boxed()
    }
}
