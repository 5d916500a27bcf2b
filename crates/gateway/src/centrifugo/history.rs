//! The `history` method, for clients and for the server API.

use std::sync::Arc;

use fanfare_core::bookmark::Bookmark;
use fanfare_core::code::Code;
use fanfare_core::gap::{Item, Resumed, Since};
use fanfare_core::grant::Act;
use fanfare_core::message::Message;
use fanfare_core::name::TopicName;
use fanfare_core::position::{Offset, Position};
use fanfare_core::receipt::Refusal;
use fanfare_core::seek::Before;
use fanfare_edge::Edge;
use fanfare_edge::auth::Principal;
use fanfare_edge::fetch::{BackwardRequest, FetchRequest, FetchResult};
use fanfare_edge::session::TopicStart;

use super::codec::Format;
use super::command::{self, StreamPosition};
use super::config::{Recovery, Settings};
use super::errors::Failure;
use super::publication;
use super::reply::{History, Publication};

const MAX_PUBLICATIONS: usize = 1_000;

/// Reads the history of one topic.
pub(super) struct Reader {
    edge: Edge,
    principal: Principal,
    topic: TopicName,
    /// The number of newest messages that may be read.
    size: u64,
}

impl Reader {
    pub(super) fn new(
        edge: &Edge,
        settings: &Settings,
        mut principal: Principal,
        topic: TopicName,
    ) -> Result<Self, Failure> {
        edge.access().check_still_valid(&principal.rights)?;
        principal.rights.check(Act::Read, &topic)?;
        if settings.recovery(&topic) == Recovery::Nothing {
            return Err(Failure::no_history());
        }
        // Each page would otherwise appear in the user's trace as a client that polls.
        principal.rights.subject = None;
        Ok(Self {
            edge: edge.clone(),
            principal,
            size: settings.history_size(&topic),
            topic,
        })
    }

    /// Returns as many of the requested publications as fit into `max_bytes`.
    pub(super) async fn read(
        self,
        request: command::History,
        format: Format,
        max_bytes: usize,
    ) -> Result<History, Failure> {
        let current = self.fetch(Since::Latest, 1).await?.topics[0]
            .resumed
            .clone();
        let since = match &request.since {
            Some(since) => Some(self.resolve(since, &current).await?),
            None => None,
        };
        let mut page = Page {
            publications: Vec::new(),
            wanted: usize::try_from(request.limit)
                .unwrap_or(usize::MAX)
                .min(MAX_PUBLICATIONS),
            head: current.head,
            floor: Position {
                offset: Offset(current.head.offset.0.saturating_sub(self.size)),
                ..current.head
            },
            format,
            bytes: 0,
            max_bytes,
        };
        match request.reverse {
            _ if current.head.offset == Offset(0) => {}
            true => self.read_backward(since, &mut page).await?,
            false => self.read_forward(since, &mut page).await?,
        }
        let Bookmark { epoch, offset } = Bookmark::head(&current);
        Ok(History {
            publications: page.publications,
            epoch: epoch.to_string(),
            offset: offset.0,
        })
    }

    async fn resolve(
        &self,
        since: &StreamPosition,
        current: &Resumed,
    ) -> Result<Position, Failure> {
        let offset = Offset(since.offset);
        if since.epoch.is_empty() {
            return Ok(Position {
                offset,
                ..current.head
            });
        }
        let epoch = since.epoch.parse().map_err(|_| Failure::position_lost())?;
        let resolved = self
            .edge
            .resolve(&self.principal, &self.topic, Bookmark { epoch, offset });
        resolved.await?.ok_or_else(Failure::position_lost)
    }

    async fn read_forward(
        &self,
        mut after: Option<Position>,
        page: &mut Page,
    ) -> Result<(), Refusal> {
        if page.floor.offset > Offset(0) {
            after = after.max(Some(page.floor));
        }
        while page.wanted > 0 && after.is_none_or(|after| after < page.head) {
            let fetched = self
                .fetch(after.map_or(Since::Earliest, Since::After), page.wanted)
                .await?;
            page.check_epoch(&fetched.topics[0].resumed)?;
            for (item, _) in &fetched.items {
                after = Some(match item {
                    Item::Gap(_, gap) => gap.to,
                    Item::Message(_, message) => {
                        page.add(message);
                        message.position
                    }
                });
            }
            if !fetched.more || fetched.items.is_empty() {
                break;
            }
        }
        Ok(())
    }

    async fn read_backward(
        &self,
        before: Option<Position>,
        page: &mut Page,
    ) -> Result<(), Refusal> {
        let mut before = before
            .filter(|at| *at <= page.head)
            .map_or(Before::End, Before::Position);
        while page.wanted > 0 {
            let request = BackwardRequest {
                topic: self.topic.clone(),
                before,
                limit: page.wanted,
                min_position: None,
                exact: false,
            };
            let fetched = self.edge.fetch_backward(&self.principal, &request).await?;
            page.check_epoch(&fetched.resumed)?;
            for message in &fetched.page.messages {
                page.add(message);
            }
            if !fetched.page.more {
                break;
            }
            before = Before::Position(fetched.page.before);
        }
        Ok(())
    }

    async fn fetch(&self, since: Since, limit: usize) -> Result<Arc<FetchResult>, Refusal> {
        let start = TopicStart {
            topic: self.topic.clone(),
            from: Some(since.into()),
            min_position: None,
        };
        let request = FetchRequest {
            topics: vec![start],
            limit,
            ..FetchRequest::default()
        };
        self.edge.fetch(&self.principal, &request).await
    }
}

/// The publications of a reply, while they are collected.
struct Page {
    publications: Vec<Publication>,
    /// How many more may be added.
    wanted: usize,
    /// The position that the reply reports. No publication is newer.
    head: Position,
    /// The newest position that `centrifugo.history_size` hides.
    floor: Position,
    format: Format,
    bytes: usize,
    max_bytes: usize,
}

impl Page {
    fn add(&mut self, message: &Message) {
        if message.position.offset <= self.floor.offset {
            self.wanted = 0;
        }
        if self.wanted == 0 || message.position > self.head || publication::skips_history(message) {
            return;
        }
        let Some(publication) = publication::of(message, self.format) else {
            return;
        };
        match self.format.size(&publication) {
            // No reply could hold this one, so ending the page would hide all that follow.
            size if size > self.max_bytes => {}
            size if self.bytes + size > self.max_bytes => self.wanted = 0,
            size => {
                self.bytes += size;
                self.wanted -= 1;
                self.publications.push(publication);
            }
        }
    }

    fn check_epoch(&self, resumed: &Resumed) -> Result<(), Refusal> {
        match resumed.head.epoch == self.head.epoch {
            true => Ok(()),
            false => Err(Refusal::new(
                Code::NotReady,
                "the epoch has just changed: try again",
            )),
        }
    }
}
