//! The publishing state of one shard: its leader, and the unanswered drafts of each stream.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::{Publishing, StreamId, Ticket};
use crate::holds::Holds;
use crate::id::{NodeId, ShardId, Term};
use crate::link::Redirect;
use crate::message::Draft;
use crate::name::TopicName;
use crate::position::Position;

/// What is known of a shard's leader, and the streams that publish to it.
#[derive(Debug, Default)]
pub(super) struct Shard {
    pub(super) leader_state: LeaderState,
    /// Counts the changes of the assumed leader. Each run of a lane belongs to one value.
    pub(super) leader_generation: u64,
    /// When the current leader was adopted.
    pub(super) since: Duration,
    /// The highest term seen.
    pub(super) term: Term,
    /// The number of consecutive failures. A response from the leader resets it.
    pub(super) failures: u32,
    pub(super) check_at: Option<Duration>,
    pub(super) outstanding: Outstanding,
    pub(super) lanes: BTreeMap<StreamId, Lane>,
    /// The lanes that wait for room in the window of unanswered drafts, or for a burst.
    pub(super) held: VecDeque<StreamId>,
    /// The first draft that waits for the shard's next burst.
    pub(super) held_from: Option<Ticket>,
}

impl Shard {
    /// After this many failures, a leader with an older term is accepted after all. By then the
    /// backoff has taken longer than a deposed leader can keep serving.
    const STALE_LEADER_FAILURES: u32 = 10;

    /// Returns true if any lane has a draft without a result.
    pub(super) fn has_drafts(&self) -> bool {
        self.lanes
            .values()
            .any(|lane| !lane.pending_drafts.is_empty())
    }

    /// Returns the leader to use according to a redirect or lookup.
    ///
    /// A leader with an older term than the highest seen was deposed. Ephemeral messages that it
    /// still accepts would be ordered before those of the newer leader (C3).
    pub(super) fn accept_leader(&self, redirect: Option<Redirect>) -> Option<(NodeId, Term)> {
        let Redirect { leader, term } = redirect?;
        let counts = term >= self.term || self.failures >= Self::STALE_LEADER_FAILURES;
        leader.filter(|_| counts).map(|node| (node, term))
    }
}

/// The outstanding requests of a shard's lanes.
#[derive(Debug, Default)]
pub(super) struct Outstanding {
    /// The number of drafts that were sent and have no response.
    pub(super) sent: usize,
    /// Since when requests have been outstanding without any response.
    pub(super) quiet: Option<Duration>,
    /// Since when there has been no response, even to requests that have expired since. Drafts with
    /// short deadlines are never outstanding for long.
    pub(super) no_response_since: Option<Duration>,
}

impl Outstanding {
    pub(super) fn settle_one(&mut self) {
        self.sent -= 1;
        if self.sent == 0 {
            self.quiet = None;
        }
    }

    pub(super) fn silent(&self, now: Duration) -> bool {
        self.quiet
            .is_some_and(|since| now >= since + Publishing::LEADER_SILENCE_TIMEOUT)
    }

    /// Records a sent draft. Returns when to look up the leader again if no response arrives.
    pub(super) fn on_sent(&mut self, now: Duration) -> Duration {
        self.sent += 1;
        self.quiet.get_or_insert(now);
        let since = *self.no_response_since.get_or_insert(now);
        now.max(since + Publishing::LEADER_SILENCE_TIMEOUT)
    }

    /// Records a response from the leader.
    pub(super) fn on_response(&mut self, now: Duration) {
        self.quiet = Some(now);
        self.no_response_since = (self.sent > 1).then_some(now);
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum LeaderState {
    /// The leader is unknown and not needed.
    #[default]
    Idle,
    /// The caller is looking up the leader.
    LookingUp,
    /// The lookup failed, and is retried at the shard's `check_at` time.
    BackingOff,
    Known(NodeId),
}

/// The drafts of one stream for one shard, in order. Those below `cursor` were sent in the current
/// run and have no response, and the others are waiting.
#[derive(Debug, Default)]
pub(super) struct Lane {
    pub(super) run: u32,
    /// The shard's `leader_generation` at which the run began, or 0 before the first run.
    pub(super) leader_generation: u64,
    pub(super) node: NodeId,
    pub(super) cursor: Ticket,
    pub(super) sent: usize,
    pub(super) queued: bool,
    /// The highest stored position in each topic, kept while drafts with an unknown outcome are
    /// resent.
    pub(super) resent_high: BTreeMap<TopicName, Position>,
    /// True if the stream is closed. The lane is removed with its last draft.
    pub(super) closed: bool,
    /// The drafts are boxed, because the map moves all its values when the oldest is removed.
    pub(super) pending_drafts: BTreeMap<Ticket, Box<PendingDraft>>,
    /// The topics whose drafts are blocked by an earlier refusal.
    pub(super) holds: Holds<TopicName>,
}

#[derive(Debug)]
pub(super) struct PendingDraft {
    pub(super) draft: Draft,
    pub(super) submitted: Duration,
    pub(super) deadline: Duration,
    /// The sequence number of the outstanding request, if any.
    pub(super) seq: Option<u64>,
    /// True if an earlier attempt, whose response was lost, may have been proposed.
    pub(super) maybe_stored: bool,
    /// True if it must not overtake the previous draft of its topic.
    pub(super) in_order: bool,
}

impl PendingDraft {
    pub(super) fn maybe_proposed(&self) -> bool {
        self.seq.is_some() || self.maybe_stored
    }

    /// Returns the draft with the current age of its key, so that a late retry cannot silently
    /// store a duplicate (C10).
    pub(super) fn draft_with_age(&self, now: Duration) -> Draft {
        let mut draft = self.draft.clone();
        if draft.key.is_some() && (self.maybe_stored || draft.key_age_ms > 0) {
            let held = crate::millis(now.saturating_sub(self.submitted));
            draft.key_age_ms = draft.key_age_ms.saturating_add(held);
        }
        draft
    }
}

/// Returns a shard's outstanding requests and a stream's lane in it.
pub(super) fn lane_mut(
    shards: &mut BTreeMap<ShardId, Shard>,
    shard: ShardId,
    stream: StreamId,
) -> Option<(&mut Outstanding, &mut Lane)> {
    let row = shards.get_mut(&shard)?;
    let lane = row.lanes.get_mut(&stream)?;
    Some((&mut row.outstanding, lane))
}
