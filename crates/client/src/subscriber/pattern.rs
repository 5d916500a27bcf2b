//! The low-level subscriber of a pattern. A [`Subscriber`] without topics maintains its connection.

use std::collections::VecDeque;
use std::time::Duration;

use fanfare_types::code::Code;
use fanfare_types::cursor::Cursor;
use fanfare_types::name::TopicPattern;
use fanfare_types::seek::StartAt;

use super::{Event, Stopped, SubscribeOptions, Subscriber};
use crate::endpoint::Endpoints;
use crate::error::Error;
use crate::item::PatternItem;
use crate::machine::Machine;
use crate::pattern_progress::PatternProgress;
use crate::server_error::{Ending, ServerError};
use crate::tokens::Interest;
use crate::transport::pattern::PatternUpdate;

/// An event of a [`PatternSubscriber`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PatternEvent {
    /// A new session has subscribed to the pattern.
    Attached {
        /// It continues after a cursor or replays, instead of starting at the next message.
        recovered: bool,
        /// The rules that make matching topics ephemeral. Such topics are not delivered.
        leaves_out: Vec<TopicPattern>,
    },
    /// A message or a gap. Each message is delivered once, in order within its topic.
    Item(PatternItem),
    /// The cursor has moved without items, or a poll has returned all that the node has.
    Advanced {
        /// The node has no more items now. Only polls report this.
        caught_up: bool,
    },
    /// The session has ended, and the next one starts after a delay.
    Resuming { why: Ending, after: Duration },
}

/// What the wrapped subscriber requests, and what it has received in its last step.
pub(super) struct Target {
    pub(super) pattern: TopicPattern,
    pub(super) cursor: Option<String>,
    /// The cursor that requests a replay, which is sent until a node has returned one.
    replay: Option<String>,
    interest: Interest,
    received: Option<PatternUpdate>,
}

/// A subscription to all topics that match a pattern, which resumes across nodes and transports.
///
/// An item counts as processed when [`next`](Self::next) is called again, or earlier if the
/// application calls [`processed`](Self::processed).
pub struct PatternSubscriber {
    connection: Subscriber,
    progress: PatternProgress,
    batch: Batch,
}

/// The unprocessed part of the last frame or poll. The next one is read only when this is empty.
#[derive(Default)]
struct Batch {
    items: VecDeque<PatternItem>,
    /// The application has received the first item, and may still be processing it.
    is_handed: bool,
    cursor: Option<String>,
    last_event: Option<PatternEvent>,
}

impl PatternSubscriber {
    /// Creates a subscriber that continues after `progress`. It connects at the first call of
    /// [`next`](Self::next). The `topics`, `from` and `progress` of the options are ignored.
    pub fn new(
        machine: Machine,
        endpoints: Endpoints,
        pattern: TopicPattern,
        progress: PatternProgress,
        mut options: SubscribeOptions,
    ) -> Self {
        options.topics.clear();
        Self::wrap(
            Subscriber::new(machine, endpoints, options),
            pattern,
            progress,
        )
    }

    /// Subscribes over the connection of a subscriber that has no topics.
    pub(crate) fn wrap(
        mut connection: Subscriber,
        pattern: TopicPattern,
        progress: PatternProgress,
    ) -> Self {
        connection.pattern = Some(Box::new(Target {
            interest: connection.credential.store.pattern_interest(&pattern),
            pattern,
            cursor: None,
            replay: None,
            received: None,
        }));
        Self {
            connection,
            progress,
            batch: Batch::default(),
        }
    }

    /// Sets where the subscriber starts if its progress has no cursor. It fails for a position and for
    /// `last:N`, which only a topic has.
    pub fn start_at(&mut self, from: StartAt) -> Result<(), Error> {
        if let Some(target) = &mut self.connection.pattern {
            let mut cursor = Cursor::default();
            let started = cursor.start_pattern(&target.pattern, from);
            started.map_err(|why| Error::invalid("from", why.detail.as_str()))?;
            target.replay = (!cursor.is_empty()).then(|| cursor.to_string());
        }
        Ok(())
    }

    pub(crate) fn retry_now(&mut self) {
        self.connection.retry_now();
    }

    /// Returns what has been processed. Save it to resume later.
    pub fn progress(&self) -> &PatternProgress {
        &self.progress
    }

    /// Marks the last item as processed.
    pub fn processed(&mut self) {
        let (batch, progress) = (&mut self.batch, &mut self.progress);
        // The duplicates that follow it are dropped as well.
        while let Some(item) = batch.items.front() {
            let is_wanted = self.connection.options.repeats || progress.is_new(item);
            if !std::mem::take(&mut batch.is_handed) && is_wanted {
                return;
            }
            progress.on_item(item);
            batch.items.pop_front();
        }
        if let Some(cursor) = batch.cursor.take() {
            progress.on_cursor(cursor);
        }
    }

    /// Marks the last item as processed, and returns the next event. Cancel safe.
    pub async fn next(&mut self) -> Result<PatternEvent, Stopped> {
        let _reading = self.connection.credential.reading();
        loop {
            self.processed();
            self.connection.follow_token()?;
            if self.connection.credential.has_logged_out() {
                // These were received for the user who has logged out. Public ones are received
                // again.
                self.batch = Batch::default();
                self.connection.drop_session();
            }
            if let Some(item) = self.batch.items.front() {
                self.batch.is_handed = true;
                return Ok(PatternEvent::Item(item.clone()));
            }
            if let Some(event) = self.batch.last_event.take() {
                return Ok(event);
            }
            if let (None, Some(target)) = (&self.connection.session, &mut self.connection.pattern) {
                let cursor = self.progress.cursor().or(target.replay.as_deref());
                target.cursor = cursor.map(str::to_owned);
            }
            if let Some(Event::Resuming { why, after }) = self.connection.step().await? {
                return Ok(PatternEvent::Resuming { why, after });
            }
            let target = self.connection.pattern.as_mut();
            if let Some(update) = target.and_then(|target| target.received.take()) {
                self.on_update(update)?;
            }
        }
    }

    fn on_update(&mut self, update: PatternUpdate) -> Result<(), Stopped> {
        match update {
            // Continuing would skip messages without a gap.
            PatternUpdate::Attached {
                recovered: false, ..
            } if self.progress.cursor().is_some() => {
                self.connection.drop_session();
                let detail = "the cursor does not belong to this pattern: start without it";
                return Err(Stopped::Told(
                    ServerError::local(Code::BadCursor.as_str(), detail).into(),
                ));
            }
            PatternUpdate::Attached {
                recovered,
                leaves_out,
                cursor,
            } => {
                self.progress.on_attached(cursor);
                self.batch.last_event = Some(PatternEvent::Attached {
                    recovered,
                    leaves_out,
                });
            }
            PatternUpdate::Items {
                items,
                cursor,
                caught_up,
            } => {
                let advanced = PatternEvent::Advanced { caught_up };
                self.batch = Batch {
                    last_event: (items.is_empty() || caught_up).then_some(advanced),
                    items: items.into(),
                    is_handed: false,
                    cursor,
                };
            }
        }
        Ok(())
    }
}

impl Subscriber {
    pub(super) fn on_pattern_update(&mut self, update: PatternUpdate) {
        (self.was_attached, self.denial) = (true, None);
        if let Some(target) = &mut self.pattern {
            target.received = Some(update);
        }
    }

    /// Handles the end of a pattern's session.
    pub(super) fn on_pattern_end(&mut self, ending: Ending) -> Result<Option<Event>, Stopped> {
        // An older node does not know the parameter, or misses a topic.
        let is_unknown = matches!(&ending, Ending::Told(error) if error.is(Code::InvalidArgument)
            && matches!(error.problem.field.as_deref(), Some("pattern" | "topic" | "topics")));
        let target = self.pattern.as_ref();
        let lacks_replays = matches!(&ending, Ending::Told(error) if error.is(Code::BadCursor))
            && target
                .is_some_and(|target| target.replay.is_some() && target.cursor == target.replay);
        match is_unknown || lacks_replays {
            true => self.on_end(ServerError::not_upgraded().into()),
            false => self.on_end(ending),
        }
    }

    /// Makes the pattern wait for a newer token. Returns false if there is no pattern, or a newer
    /// token cannot help.
    pub(super) fn park_pattern(&mut self, denial: &Ending) -> bool {
        let target = self.pattern.as_ref();
        let may_retry = target.is_some_and(|target| self.credential.may_retry(&target.interest));
        if may_retry {
            (self.parked_at, self.denial) = (self.credential.call(), Some(denial.clone()));
        }
        may_retry
    }
}
