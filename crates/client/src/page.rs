//! Messages that are there already, a page at a time, without a subscription.

use std::future::IntoFuture;

use fanfare_core::gap::Since;
use fanfare_core::name::TopicName;
use fanfare_core::position::{Offset, Position};
use fanfare_protocol::json::Received;
use fanfare_protocol::poll::PollBody;
use fanfare_protocol::query::put_encoded;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;

use crate::endpoint::Address;
use crate::error::Error;
use crate::http::Http;
use crate::item::{Delivery, Item};
use crate::told::Ending;
use crate::transport::malformed;
use crate::way::Way;

/// Most messages of a page.
const MOST: u32 = 1_000;

/// A stretch of a topic's history.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Page {
    /// Messages in order, and gaps in the place of those that are no longer kept.
    pub items: Vec<Item>,
    /// The topic's last message.
    pub head: Position,
    /// There are older ones: ask for those before the first of these.
    pub more: bool,
}

/// A page to be read; awaiting it reads it.
#[must_use = "a page is read when this is awaited"]
pub struct ReadPage {
    way: Way,
    topic: Result<TopicName, Error>,
    last: u32,
    before: Option<Position>,
    at_least: Option<Position>,
}

impl ReadPage {
    pub(crate) fn new(way: Way, topic: Result<TopicName, Error>) -> Self {
        Self {
            way,
            topic,
            last: 50,
            before: None,
            at_least: None,
        }
    }

    /// At most so many messages, 1 to 1,000. Default: 50.
    pub fn last(mut self, count: u32) -> Self {
        self.last = count;
        self
    }

    /// Only messages before this position.
    pub fn before(mut self, position: Position) -> Self {
        self.before = Some(position);
        self
    }

    /// Only from a node that knows the topic up to here, such as to what you have just published.
    pub fn at_least(mut self, position: Position) -> Self {
        self.at_least = Some(position);
        self
    }

    /// From where, and how many messages at most. Offsets have no holes.
    fn stretch(&self) -> (Since, u32) {
        let Some(before) = self.before else {
            return (Since::Last(self.last), self.last);
        };
        let older = before.offset.before().0;
        let count = u32::try_from(older).unwrap_or(MOST).min(self.last);
        let from = Position {
            epoch: before.epoch,
            offset: Offset(older - u64::from(count)),
        };
        (Since::After(from), count)
    }

    async fn read(self) -> Result<Page, Error> {
        if !(1..=MOST).contains(&self.last) {
            return Err(Error::invalid("last", "a page has 1 to 1,000 messages"));
        }
        let (page, topic) = (&self, &self.topic.clone()?);
        let edges = &self.way.endpoints.edges;
        if edges.is_empty() {
            let why = "pages are read over HTTP, but there is no HTTP address";
            return Err(Error::Unreachable(why.to_owned()));
        }
        let ask = |address, token| page.ask(address, topic, token);
        self.way.ask(topic, edges, ask).await
    }

    /// Asks one node, again while there is more.
    async fn ask(
        &self,
        address: Address,
        topic: &TopicName,
        token: Option<String>,
    ) -> Result<Page, Ending> {
        let mut http = Http::new(self.way.machine.clone(), address);
        let (mut since, count) = self.stretch();
        let mut page = Page {
            items: Vec::new(),
            head: Position::NONE,
            more: false,
        };
        let mut left = count;
        loop {
            let mut path = b"/v1/poll?topic=".to_vec();
            put_encoded(&mut path, topic.as_str());
            // Without a message to read there is a head to learn.
            path.extend(format!("&from={since}&limit={}", left.max(1)).bytes());
            if let Some(position) = self.at_least {
                path.extend(format!("&min_position={position}").bytes());
            }
            let body = self.way.get(&mut http, &path, token.as_deref()).await?;
            let body = PollBody::read(&body).map_err(malformed)?;
            if let Some(row) = body.topics.first() {
                page.head = row.head;
            }
            for item in body.items {
                match item {
                    Received::Message(received) => {
                        let position = received.message.position;
                        if left == 0 || self.before.is_some_and(|before| position >= before) {
                            return Ok(page.whole(count, left));
                        }
                        left -= 1;
                        page.items
                            .push(Item::Message(Delivery::new(received, position)));
                    }
                    Received::Gap(gap) => page.items.push(Item::Gap(gap)),
                    Received::Other(_) => {}
                }
            }
            if !body.more || left == 0 {
                return Ok(page.whole(count, left));
            }
            if let Some(last) = page.items.last() {
                since = Since::After(last.position());
            }
        }
    }
}

impl Page {
    /// Says whether there are older messages: not before a gap, nor where fewer came than were asked for.
    fn whole(mut self, count: u32, left: u32) -> Self {
        self.more = match self.items.first() {
            Some(Item::Message(first)) => left == 0 && count > 0 && first.position.offset.0 > 1,
            Some(Item::Gap(_)) | None => false,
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
