//! What lies behind a session's lock: its subscriptions, its wire, and who waits for news.

use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use fanfare_core::cursor::Cursor;
use fanfare_core::name::TopicName;
use fanfare_core::relay::Follow as _;
use fanfare_core::rule::Class;
use fanfare_core::subscription::{Drained, Phase, Subscription};
use fanfare_rpc::roster::SessionTopic;

use super::held::Held;
use super::pager::Want;
use super::sink::{Counts, Source, WireSink};
use super::wire::{Flush, Target, Wire};
use crate::relay::{self, EdgeRun};

/// A subscription that stays ahead of its relay for so long asks the leader.
pub(super) const AHEAD: Duration = Duration::from_secs(2);

/// One topic of the session.
pub(super) struct Sub {
    pub(super) id: u64,
    /// On the relay's lists.
    pub(super) place: Option<relay::Place>,
    pub(super) topic: TopicName,
    pub(super) hash: u64,
    pub(super) source: Source,
    pub(super) core: Subscription<Arc<EdgeRun>>,
    pub(super) ahead_since: Option<Duration>,
    /// A page is to come from the leader: a replica's had nothing.
    pub(super) ask_leader: bool,
    /// The last page had nothing new, or failed.
    pub(super) fruitless: bool,
}

impl Sub {
    /// Messages that it has not got, if that can be said.
    fn lag(&self) -> Option<u64> {
        let (at, head) = (self.core.at(), self.source.last());
        // Of another epoch there is no saying how many are between.
        let head = head.filter(|head| head.epoch == at.epoch)?;
        Some(head.offset.0.saturating_sub(at.offset.0))
    }

    /// What it has, what it reads, and the way from there to the wire.
    pub(super) fn parts<'a, W>(
        &'a mut self,
        wire: &'a mut W,
        cursor: &'a mut Cursor,
        wants_cursor: bool,
        counts: &'a Counts,
    ) -> (
        &'a mut Subscription<Arc<EdgeRun>>,
        &'a Source,
        WireSink<'a, W>,
    ) {
        let target = Target {
            topic: &self.topic,
            hash: self.hash,
            html: self.core.policy().html,
            single_topic: cursor.rows().len() == 1,
            wants_cursor,
            cursor,
        };
        let sink = WireSink {
            wire,
            target,
            counts,
        };
        (&mut self.core, &self.source, sink)
    }
}

impl Drop for Sub {
    /// Whatever becomes of the session, the relay does not keep its place.
    fn drop(&mut self) {
        if let (Source::Relay(relay), Some(place)) = (&self.source, self.place) {
            relay.leave(place);
        }
    }
}

/// How a session stands, for an operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SessionStatus {
    pub(crate) topics: Vec<SessionTopic>,
    /// All of its topics.
    pub(crate) count: usize,
    /// Messages that it has not got, over all topics whose head is known.
    pub(crate) lag: u64,
    /// Bytes that wait for the transport.
    pub(crate) waiting: usize,
}

/// How many topics a cursor holds beyond the session's limit, for those that the session has left temporarily.
pub(super) const SPARE_PLACES: usize = 50;

/// All that whoever drains may touch.
pub(super) struct State<W> {
    pub(super) subs: Vec<Sub>,
    pub(super) wire: W,
    pub(super) cursor: Cursor,
    /// Most topics in the cursor.
    pub(super) places: usize,
    /// True if the client asked for a cursor with every delivery.
    pub(super) cursors: bool,
    pub(super) waker: Option<Waker>,
    /// The pump was woken and has not looked yet.
    pub(super) news: bool,
    /// Nothing is said any more.
    pub(super) over: bool,
    pub(super) next_sub: u64,
    pub(super) sent: Duration,
    pub(super) stuck: Option<Duration>,
    pub(super) held: Held,
}

impl<W: Wire> State<W> {
    /// Moves the wire on and takes note of its progress.
    pub(super) fn flush(&mut self, now: Duration, counts: &Counts) -> Flush {
        let (moved, flush) = self.wire.flush();
        if moved {
            counts.metrics.writes.inc();
            self.sent = now;
        }
        let waiting = match flush {
            Flush::Clear | Flush::Broken => 0,
            Flush::Pending => self.wire.waiting(),
        };
        self.held.note(waiting);
        self.stuck = match (flush, moved) {
            (Flush::Clear, _) => None,
            (Flush::Pending | Flush::Broken, true) => Some(now),
            (Flush::Pending | Flush::Broken, false) => self.stuck.or(Some(now)),
        };
        flush
    }

    /// Returns true if every delivery must carry a cursor.
    pub(super) fn wants_cursor(&self) -> bool {
        self.cursors || self.subs.len() == 1
    }

    /// True once: the pump has to be woken, and was not since it last looked.
    pub(super) fn wake(&mut self) -> Option<Waker> {
        if std::mem::replace(&mut self.news, true) {
            None
        } else {
            self.waker.take()
        }
    }

    /// True if every subscription has all there is.
    pub(super) fn is_at_head(&self) -> bool {
        self.subs.iter().all(|sub| sub.core.phase() == Phase::Live)
    }

    /// Messages that it has not got. Who has all there is costs no look at the topics.
    pub(super) fn lag(&self) -> u64 {
        let behind = self
            .subs
            .iter()
            .filter(|sub| sub.core.phase() != Phase::Live);
        behind.filter_map(Sub::lag).sum()
    }

    /// Where the session stands; empty if it has no topic.
    pub(super) fn cursor(&self) -> Option<String> {
        (!self.cursor.is_empty()).then(|| self.cursor.to_string())
    }

    /// Forgets a topic, but for its place.
    pub(super) fn leave(&mut self, topic: &TopicName) {
        self.subs.retain(|sub| sub.topic != *topic);
        if self.cursor.rows().len() > self.places {
            self.cursor.remove(topic.hash64());
        }
    }

    pub(super) fn status(&self, wanted: Option<&TopicName>, named: usize) -> Option<SessionStatus> {
        if wanted.is_some_and(|wanted| self.subs.iter().all(|sub| sub.topic != *wanted)) {
            return None;
        }
        let topic = |sub: &Sub| SessionTopic {
            topic: sub.topic.clone(),
            position: sub.core.at(),
            lag: sub.lag(),
        };
        let mut topics: Vec<SessionTopic> = self.subs.iter().map(topic).collect();
        let count = topics.len();
        let lag = topics.iter().filter_map(|topic| topic.lag).sum();
        // The worst, and the one that was asked for, are among those named.
        topics.sort_by_key(|row| (Some(&row.topic) != wanted, std::cmp::Reverse(row.lag)));
        topics.truncate(named);
        Some(SessionStatus {
            topics,
            count,
            lag,
            waiting: self.wire.waiting(),
        })
    }

    /// Drains every subscription that is not at head, as far as there is room on the wire.
    pub(super) fn drain(&mut self, now: Duration, counts: &Counts) -> DrainResult {
        let wants_cursor = self.wants_cursor();
        let mut wanted: Option<Want> = None;
        let mut blocked = None;
        let Self {
            subs, wire, cursor, ..
        } = self;
        let line = subs.iter_mut().enumerate();
        for (place, sub) in line.filter(|(_, sub)| sub.core.phase() == Phase::Behind) {
            let before = sub.core.at();
            let (core, source, mut sink) = sub.parts(wire, cursor, wants_cursor, counts);
            let drained = core.drain(source, &mut sink);
            let page = match drained {
                Drained::Head | Drained::Idle | Drained::Wait { ahead: false } => {
                    sub.ahead_since = None;
                    false
                }
                Drained::Blocked => {
                    blocked = Some(place + usize::from(core.at() != before));
                    break;
                }
                Drained::Page(_) => true,
                Drained::Wait { ahead: true } => {
                    let since = *sub.ahead_since.get_or_insert(now);
                    sub.ask_leader = true;
                    now.saturating_sub(since) >= AHEAD
                }
            };
            let better = wanted
                .as_ref()
                .is_none_or(|other| other.pause && !sub.fruitless);
            if page && better {
                wanted = Some(Want {
                    sub: sub.id,
                    topic: sub.topic.clone(),
                    after: sub.core.at(),
                    leader: sub.ask_leader || sub.core.policy().class == Class::Ephemeral,
                    pause: sub.fruitless,
                });
            }
        }
        // Who used up the room, and all before it, wait behind those who got none.
        subs.rotate_left(blocked.unwrap_or(0));
        DrainResult {
            wanted,
            blocked: blocked.is_some(),
        }
    }

    /// A page was asked for on behalf of a subscription: for the next it waits at the end of the line.
    pub(super) fn served(&mut self, sub: u64) {
        if let Some(at) = self.subs.iter().position(|row| row.id == sub) {
            let row = self.subs.remove(at);
            self.subs.push(row);
        }
    }
}

/// What a drain came to.
pub(super) struct DrainResult {
    /// The page that is wanted next.
    pub(super) wanted: Option<Want>,
    /// It stopped for want of room: there is more to drain once the wire has moved on.
    pub(super) blocked: bool,
}
