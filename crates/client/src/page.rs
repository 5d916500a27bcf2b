//! Reads a topic's history one page at a time, without a subscription.

use std::future::IntoFuture;

use fanfare_protocol::json::Received;
use fanfare_protocol::poll::PollBody;
use fanfare_protocol::query::put_encoded;
use fanfare_types::end::EndReason;
use fanfare_types::gap::Since;
use fanfare_types::name::TopicName;
use fanfare_types::position::{Offset, Position};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;

use crate::endpoint::Address;
use crate::error::Error;
use crate::http::Http;
use crate::item::{Delivery, Item};
use crate::requester::Requester;
use crate::server_error::Ending;
use crate::transport::malformed;

/// The maximum number of messages in a page.
const MAX_PAGE_SIZE: u32 = 1_000;

/// A page of a topic's history.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Page {
    /// The messages in order, with gaps in place of those that are deleted or no longer retained.
    /// Keepalives are omitted, so a page may be short.
    pub items: Vec<Item>,
    /// The position of the topic's last message.
    pub head: Position,
    /// Whether there are older messages. To read them, pass the position of the first item to
    /// [`ReadPage::before`].
    pub more: bool,
    /// Why the topic has ended, if it has, and this page was read without [`ReadPage::before`].
    pub end: Option<EndReason>,
}

/// A builder for a history request, returned by [`Client::page`](crate::Client::page). Await it to
/// read the page.
#[must_use = "a page is read when this is awaited"]
pub struct ReadPage {
    requester: Requester,
    topic: Result<TopicName, Error>,
    last: u32,
    before: Option<Position>,
    at_least: Option<Position>,
}

impl ReadPage {
    pub(crate) fn new(requester: Requester, topic: Result<TopicName, Error>) -> Self {
        Self {
            requester,
            topic,
            last: 50,
            before: None,
            at_least: None,
        }
    }

    /// Sets the maximum number of messages, from 1 to 1,000. The default is 50.
    pub fn last(mut self, count: u32) -> Self {
        self.last = count;
        self
    }

    /// Reads only messages before this position.
    pub fn before(mut self, position: Position) -> Self {
        self.before = Some(position);
        self
    }

    /// Reads only from a node that has the topic up to this position. Use it to read your own
    /// write.
    pub fn at_least(mut self, position: Position) -> Self {
        self.at_least = Some(position);
        self
    }

    /// Returns the start and the length of the page. This relies on offsets being consecutive.
    fn range(&self) -> (Since, u32) {
        let Some(before) = self.before else {
            return (Since::Last(self.last), self.last);
        };
        let older = before.offset.before().0;
        let count = u32::try_from(older).unwrap_or(MAX_PAGE_SIZE).min(self.last);
        let from = Position {
            epoch: before.epoch,
            offset: Offset(older - u64::from(count)),
        };
        (Since::After(from), count)
    }

    async fn read(mut self) -> Result<Page, Error> {
        if !(1..=MAX_PAGE_SIZE).contains(&self.last) {
            return Err(Error::invalid("last", "a page has 1 to 1,000 messages"));
        }
        let wanted = usize::try_from(self.last).unwrap_or(usize::MAX);
        let mut page = self.read_with_keepalives().await?;
        let mut max_items = page.items.len();
        // The first item of a page is the `before` of the next, so only the last page may be empty.
        while page.more && page.items.iter().all(Item::is_keepalive) {
            (self.before, self.last) = (page.items.first().map(Item::position), MAX_PAGE_SIZE);
            let older = self.read_with_keepalives().await?;
            (page.items, page.more, max_items) = (older.items, older.more, wanted);
        }
        page.items.retain(|item| !item.is_keepalive());
        let surplus = page.items.len().saturating_sub(max_items);
        page.items.drain(..surplus);
        page.more |= surplus > 0;
        Ok(page)
    }

    async fn read_with_keepalives(&self) -> Result<Page, Error> {
        let topic = &self.topic.clone()?;
        let edges = &self.requester.endpoints.edges;
        if edges.is_empty() {
            let why = "pages are read over HTTP, but there is no HTTP address";
            return Err(Error::Unreachable(why.to_owned()));
        }
        let attempt = |address, token| self.read_from_node(address, topic, token);
        self.requester
            .request_with_retries(topic, edges, attempt)
            .await
    }

    /// Reads the page from one node, in as many polls as it takes.
    async fn read_from_node(
        &self,
        address: Address,
        topic: &TopicName,
        token: Option<String>,
    ) -> Result<Page, Ending> {
        let mut http = Http::new(self.requester.machine.clone(), address);
        let (mut since, count) = self.range();
        let mut page = Page {
            items: Vec::new(),
            head: Position::NONE,
            more: false,
            end: None,
        };
        let mut left = count;
        loop {
            let mut path = b"/v1/poll?topic=".to_vec();
            put_encoded(&mut path, topic.as_str());
            // Even an empty page needs a request, to learn the head.
            path.extend(format!("&from={since}&limit={}", left.max(1)).bytes());
            if let Some(position) = self.at_least {
                path.extend(format!("&min_position={position}").bytes());
            }
            let body = http.get(&path, token.as_deref()).await?;
            let body = PollBody::read(&body).map_err(malformed)?;
            if let Some(row) = body.topics.first() {
                page.head = row.head;
                page.end = row.end.filter(|_| self.before.is_none());
            }
            for item in body.items {
                match item {
                    Received::Message(received) => {
                        let position = received.message.position;
                        if left == 0 || self.before.is_some_and(|before| position >= before) {
                            return Ok(page.finish(count, left));
                        }
                        left -= 1;
                        page.items
                            .push(Item::Message(Delivery::new(received, position)));
                    }
                    // A deleted message keeps its offset, so it takes a place in the page.
                    Received::Gap(gap) if gap.reason.is_deleted() => {
                        if left == 0 || self.before.is_some_and(|before| gap.to >= before) {
                            return Ok(page.finish(count, left));
                        }
                        left -= 1;
                        page.items.push(Item::Gap(gap));
                    }
                    Received::Gap(gap) => page.items.push(Item::Gap(gap)),
                    Received::Other(_) => {}
                }
            }
            if !body.more || left == 0 {
                return Ok(page.finish(count, left));
            }
            if let Some(last) = page.items.last() {
                since = Since::After(last.position());
            }
        }
    }
}

impl Page {
    /// Sets `more`. There are no older messages before trimmed ones, or if fewer arrived than were
    /// requested.
    fn finish(mut self, count: u32, left: u32) -> Self {
        self.more = match self.items.first() {
            Some(Item::Gap(gap)) if !gap.reason.is_deleted() => false,
            Some(first) => left == 0 && count > 0 && first.position().offset.0 > 1,
            None => false,
        };
        self
    }
}

impl IntoFuture for ReadPage {
    type Output = Result<Page, Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.read().boxed()
    }
}
