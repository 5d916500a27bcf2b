//! An active topic at its leader: its message source, its listeners, and what each is sent.
//!
//! A listener is a link from this or another node, which forwards the messages to its subscribers.
//! A durable topic is read from the shard. An ephemeral topic keeps its messages here, so its feed
//! also exists without listeners.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use crate::attach::{Listener, Listeners, Notice};
use crate::ephemeral::{Appended, Ephemeral};
use crate::gap::{GapReason, Page, Policy, Resumed, Since};
use crate::history::History;
use crate::id::Term;
use crate::link::{Attached, Ended, Run};
use crate::message::{Draft, Message};
use crate::name::TopicName;
use crate::position::{Epoch, Position};
use crate::remnant::Remnant;
use crate::rule::{Class, Rules};
use crate::shard::{Shard, Unreadable};

/// An active topic. Times are running times of the shard, in milliseconds.
#[derive(Debug)]
pub struct Feed {
    topic: TopicName,
    listeners: Listeners,
    source: Source,
    /// The policy that listeners received when they attached.
    policy: Policy,
    /// The topic's last deletion of a message that the listeners know of.
    last_deletion: u64,
}

/// Where a feed's messages are stored.
#[derive(Debug)]
enum Source {
    /// In the shard, for a durable topic. Messages up to `at` were offered to listeners. `epoch` is
    /// the topic's epoch at that time, or `None` if it did not exist.
    Shard { at: Position, epoch: Option<Epoch> },
    /// In the feed itself, for an ephemeral topic.
    Stream(Box<Ephemeral>),
}

/// Indicates that a feed can be dropped.
#[derive(Clone, Copy, Debug)]
pub struct Unused {
    /// Where an ephemeral stream resumes if it is used again.
    pub resume_at: Option<Remnant>,
}

/// The result of checking the shard for new messages.
#[derive(Debug, Default)]
pub struct FeedUpdate {
    pub notices: Vec<Notice>,
    /// True if there may be more messages, so the caller should check again.
    pub more: bool,
}

impl Feed {
    /// Creates the feed of a durable topic, which need not exist yet.
    pub fn durable(topic: TopicName, shard: &Shard) -> Self {
        Self {
            listeners: Listeners::default(),
            source: Source::Shard {
                at: shard.head(&topic).unwrap_or_default(),
                epoch: shard.epoch(&topic),
            },
            policy: Policy::from(&shard.rules_of(&topic)),
            last_deletion: shard.last_deletion(&topic),
            topic,
        }
    }

    /// Creates the feed of an ephemeral topic.
    pub fn ephemeral(topic: TopicName, stream: Ephemeral) -> Self {
        Self {
            topic,
            listeners: Listeners::default(),
            policy: stream.policy(),
            last_deletion: 0,
            source: Source::Stream(Box::new(stream)),
        }
    }

    pub fn class(&self) -> Class {
        match self.source {
            Source::Shard { .. } => Class::Durable,
            Source::Stream(_) => Class::Ephemeral,
        }
    }

    pub fn listeners(&self) -> &Listeners {
        &self.listeners
    }

    /// Starts an attachment after a position, or at the head. Fails if there is no stream to attach
    /// to.
    pub fn attach(
        &mut self,
        listener: Listener,
        after: Option<Position>,
        term: Term,
        shard: &Shard,
        now_ms: u64,
    ) -> Result<Attached, Ended> {
        let (limit, bytes) = Listeners::CATCH_UP;
        let (state, page) = match &mut self.source {
            Source::Stream(stream) => {
                stream.tick(now_ms);
                let page = after.map(|after| stream.page(after, limit, bytes));
                (stream.resume_from(Since::Latest, term), page)
            }
            Source::Shard { .. } => {
                read(shard, &self.topic, term, after).map_err(|why| match why {
                    Unreadable::TopicNotFound => Ended::TopicNotFound,
                    Unreadable::Ephemeral
                    | Unreadable::NotBegun
                    | Unreadable::NotLoaded
                    | Unreadable::OnDisk => Ended::StreamEnded,
                })?
            }
        };
        Ok(self.listeners.attach(listener, after, &state, page))
    }

    /// Offers the new messages of a durable topic to its listeners.
    ///
    /// `placed` holds the messages applied since the last call. They are offered first, because the
    /// shard may already have trimmed them. Any further messages are read from the shard.
    ///
    /// The deletion of a message ends all attachments, so that the edges drop their copies of it.
    pub fn offer_new_messages(&mut self, shard: &Shard, placed: Vec<Arc<Message>>) -> FeedUpdate {
        let mut update = self.offer(shard, placed);
        let last_deletion = shard.last_deletion(&self.topic);
        if std::mem::replace(&mut self.last_deletion, last_deletion) != last_deletion {
            update.notices.extend(self.end_all(&Ended::StreamEnded));
        }
        update
    }

    fn offer(&mut self, shard: &Shard, placed: Vec<Arc<Message>>) -> FeedUpdate {
        let Source::Shard { at, epoch } = &mut self.source else {
            return FeedUpdate::default();
        };
        let mut update = FeedUpdate::default();
        let mut placed = following(placed, *at, *epoch);
        // A listener that has waited for the topic since before a repair must get its gap first.
        if epoch.is_none() && at.epoch < shard.repaired() {
            placed.clear();
        }
        if let Some(last) = placed.last() {
            (*at, *epoch) = (last.position, Some(last.position.epoch));
            update.notices = self.listeners.offer(&placed);
            if shard.head(&self.topic) == Ok(*at) {
                return update;
            }
        }
        let before = std::mem::replace(epoch, shard.epoch(&self.topic));
        let is_same_stream = before.is_none() || before == *epoch;
        let limit = u32::try_from(Run::MAX_MESSAGES).unwrap_or(u32::MAX);
        let page = shard.page(&self.topic, *at, limit, Run::MAX_BYTES);
        let page = match page {
            Ok(page) if is_same_stream && continues_stream(&page, *at) => page,
            // The topic was deleted, recreated or damaged, or the messages have left memory.
            // Listeners attach again and learn then what they missed.
            Ok(_) | Err(_) => {
                *at = shard.head(&self.topic).unwrap_or(*at);
                update.notices.extend(self.end_all(&Ended::StreamEnded));
                return update;
            }
        };
        if let Some(gap) = page.gap {
            *at = gap.to;
            update.notices.extend(self.listeners.trimmed(page.start));
        }
        if let Some(last) = page.messages.last() {
            *at = last.position;
            update.notices.extend(self.listeners.offer(&page.messages));
            update.more = true;
        }
        update
    }

    /// Appends a draft to an ephemeral topic. Returns `None` if the feed is durable.
    pub fn publish(
        &mut self,
        draft: &Draft,
        now_ms: u64,
        wall_ms: u64,
    ) -> Option<(Appended, Vec<Notice>)> {
        let Source::Stream(stream) = &mut self.source else {
            return None;
        };
        let appended = stream.append(draft, now_ms, wall_ms);
        let placed = appended.message.as_slice();
        let notices = self.listeners.offer(placed);
        Some((appended, notices))
    }

    /// Returns the history of an ephemeral topic.
    pub fn history(&self) -> Option<&History> {
        match &self.source {
            Source::Stream(stream) => Some(stream.history()),
            Source::Shard { .. } => None,
        }
    }

    /// Returns the stream of an ephemeral topic, after dropping expired messages.
    pub fn stream(&mut self, now_ms: u64) -> Option<&Ephemeral> {
        match &mut self.source {
            Source::Stream(stream) => {
                stream.tick(now_ms);
                Some(stream)
            }
            Source::Shard { .. } => None,
        }
    }

    /// Applies new rules. Listeners receive the policy only when they attach, so a change of policy
    /// ends their attachments.
    pub fn on_rules(&mut self, rules: Rules, now_ms: u64) -> Vec<Notice> {
        let policy = Policy::from(&rules);
        if let Source::Stream(stream) = &mut self.source {
            stream.set_rules(rules, now_ms);
        }
        match std::mem::replace(&mut self.policy, policy) == policy {
            true => Vec::new(),
            false => self.end_all(&Ended::StreamEnded),
        }
    }

    /// Frees `bytes` of an ephemeral topic. Returns the number of messages dropped, and the notices
    /// for listeners that now lag.
    pub fn evict_history(&mut self, bytes: u64) -> (u64, Vec<Notice>) {
        match &mut self.source {
            Source::Stream(stream) => {
                let dropped = stream.evict_history(bytes);
                let start = stream.history().start();
                (dropped, self.listeners.trimmed(start))
            }
            Source::Shard { .. } => (0, Vec::new()),
        }
    }

    /// Ends all attachments. The listeners attach again, here or at another leader.
    pub fn end_all(&mut self, why: &Ended) -> Vec<Notice> {
        self.listeners.end_all(why)
    }

    /// Removes a listener. Returns false if it was not attached.
    pub fn detach(&mut self, listener: Listener) -> bool {
        self.listeners.detach(listener)
    }

    /// Returns `Some` if the feed can be dropped: it has no listeners and, if ephemeral, retains
    /// nothing.
    pub fn unused(&mut self, now_ms: u64) -> Option<Unused> {
        let resume_at = match self.stream(now_ms) {
            Some(stream) if !stream.is_drained() => return None,
            stream => stream.map(|stream| stream.remnant(now_ms)),
        };
        let is_unused = self.listeners.is_empty();
        is_unused.then_some(Unused { resume_at })
    }
}

/// Returns true if the page continues the stream after `at`, apart from trimmed messages.
fn continues_stream(page: &Page, at: Position) -> bool {
    let is_trimmed = |reason: GapReason| matches!(reason, GapReason::Trimmed(_));
    page.head >= at && page.gap.is_none_or(|gap| is_trimmed(gap.reason))
}

/// Returns the messages that follow `at` without a hole. `epoch` is the topic's epoch so far. If it
/// is `None`, the messages may start a new stream.
fn following(
    mut placed: Vec<Arc<Message>>,
    at: Position,
    epoch: Option<Epoch>,
) -> Vec<Arc<Message>> {
    let beyond = placed.iter().position(|one| one.position > at);
    placed.drain(..beyond.unwrap_or(placed.len()));
    let Some(first) = placed.first().map(|first| first.position) else {
        return placed;
    };
    let begins = epoch.is_none() && first.offset.0 == 1;
    if first != at.next() && !begins {
        return Vec::new();
    }
    let epochs = placed.iter().map(|one| one.position.epoch);
    let same = epochs.take_while(|epoch| *epoch == first.epoch).count();
    placed.truncate(same);
    placed
}

/// Reads the state of a durable topic and the page after `after`.
fn read(
    shard: &Shard,
    topic: &TopicName,
    term: Term,
    after: Option<Position>,
) -> Result<(Resumed, Option<Page>), Unreadable> {
    let state = shard.resume_from(topic, Since::Latest, false, term)?;
    let (limit, bytes) = Listeners::CATCH_UP;
    let page = match after {
        Some(after) if after != state.head => match shard.page(topic, after, limit, bytes) {
            // The edge then requests pages, which may wait for the disk.
            Err(Unreadable::OnDisk) => None,
            page => Some(page?),
        },
        Some(_) | None => None,
    };
    Ok((state, page))
}
