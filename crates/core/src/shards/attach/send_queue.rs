//! The bounded send queue of one delivery link.
//!
//! Responses are sent first, and runs as credit allows. For each shard, the queue also keeps a
//! digest of what the edge has been sent. The caller does the actual sending.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::Duration;

use foldhash::fast::FixedState;

use crate::id::ShardId;
use crate::link::{AttachId, Attached, Digest, Ended, LeaderMessage, Live, Run};
use crate::position::Position;

/// The messages queued for one edge.
///
/// Attach responses and end notices go before runs and need no credit, so the edge never waits for
/// them behind data that it has no room for.
#[derive(Debug, Default)]
pub struct SendQueue {
    responses: VecDeque<LeaderMessage>,
    runs: VecDeque<(AttachId, Run, Duration)>,
    /// Total bytes in `runs`.
    waiting: u64,
    /// Bytes of runs that were sent and not yet credited. The last run may exceed the window.
    sent: u64,
    live: HashMap<AttachId, LiveAttachment, FixedState>,
    /// Attachments that ended since the last call of `take_ended`.
    ended: Vec<AttachId>,
    digests: BTreeMap<ShardId, Digest>,
}

/// A live attachment. It counts in the digest once `announced` is set, when its attach response has
/// been sent.
#[derive(Clone, Copy, Debug)]
struct LiveAttachment {
    shard: ShardId,
    topic: u64,
    /// The last position sent.
    sent: Position,
    /// The last position queued.
    queued: Position,
    announced: bool,
}

/// The result of queueing a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum Pushed {
    /// The run will be sent.
    Queued,
    /// The attachment has ended: it was detached earlier, or it ends now because it is lagging.
    Ended,
}

impl SendQueue {
    /// Bytes of runs that may be in flight on a link. This is both the initial and the maximum
    /// credit.
    pub const WINDOW: u64 = 4 << 20;
    /// Bytes of runs that may be queued beyond the credit. Above this, attachments end as lagging.
    pub const MAX_WAITING: u64 = 4 << 20;

    /// Queues the response to an attach request. `topic` is the hash of the topic's name.
    pub fn attached(&mut self, shard: ShardId, topic: u64, attached: Attached) {
        self.forget(attached.id);
        if let Live::Yes(run) = &attached.live {
            let end = run.end();
            let row = LiveAttachment {
                shard,
                topic,
                sent: end,
                queued: end,
                announced: false,
            };
            self.live.insert(attached.id, row);
        } else {
            self.ended.push(attached.id);
        }
        self.responses.push_back(LeaderMessage::Attached(attached));
    }

    /// Queues a run for a live attachment. `since` is the time at which the run became available.
    pub fn queue_run(&mut self, id: AttachId, run: Run, since: Duration) -> Pushed {
        let Some(row) = self.live.get_mut(&id) else {
            return Pushed::Ended;
        };
        if row.queued != run.after || self.waiting > Self::MAX_WAITING {
            self.end(id, Ended::Lagging);
            return Pushed::Ended;
        }
        row.queued = run.end();
        self.waiting += run.cost();
        self.runs.push_back((id, run, since));
        Pushed::Queued
    }

    /// Ends an attachment, whether live or only requested, and drops its queued runs.
    pub fn end(&mut self, id: AttachId, why: Ended) {
        self.forget(id);
        self.ended.push(id);
        self.responses.push_back(LeaderMessage::Ended(id, why));
    }

    /// Removes an attachment at the edge's request.
    pub fn detach(&mut self, id: AttachId) {
        self.forget(id);
    }

    /// Records that the edge has consumed `bytes` bytes.
    pub fn credit(&mut self, bytes: u64) {
        self.sent = self.sent.saturating_sub(bytes);
    }

    /// Returns the next message to send, or `None` if the queue is empty or the credit is used up.
    pub fn next_message(&mut self) -> Option<LeaderMessage> {
        if let Some(message) = self.responses.pop_front() {
            if let LeaderMessage::Attached(attached) = &message {
                self.mark_announced(attached.id);
            }
            return Some(message);
        }
        while self.sent < Self::WINDOW {
            let (id, run, since) = self.runs.pop_front()?;
            self.waiting = self.waiting.saturating_sub(run.cost());
            let Some(row) = self.live.get_mut(&id) else {
                continue;
            };
            let digest = self.digests.entry(row.shard).or_default();
            digest.remove(row.topic, row.sent);
            row.sent = run.end();
            digest.add(row.topic, row.sent);
            self.sent += run.cost();
            return Some(LeaderMessage::Run(id, run, since));
        }
        None
    }

    /// Returns a digest for each shard with live attachments, covering what `next_message` has
    /// returned so far. Call this only while no response is queued.
    pub fn digests(&self) -> impl Iterator<Item = LeaderMessage> {
        self.digests
            .iter()
            .map(|(shard, digest)| LeaderMessage::Digest {
                shard: *shard,
                count: digest.count,
                sum: digest.sum,
            })
    }

    /// Returns the number of queued responses and end notices. The caller stops reading requests
    /// from the edge while it is high.
    pub fn responses_waiting(&self) -> usize {
        self.responses.len()
    }

    /// Returns the number of live attachments.
    pub fn live(&self) -> usize {
        self.live.len()
    }

    /// Returns the attachments, live or only requested, that ended since the last call, so that the
    /// caller can forget their IDs.
    pub fn take_ended(&mut self) -> Vec<AttachId> {
        std::mem::take(&mut self.ended)
    }

    fn mark_announced(&mut self, id: AttachId) {
        if let Some(row) = self.live.get_mut(&id) {
            row.announced = true;
            let digest = self.digests.entry(row.shard).or_default();
            digest.add(row.topic, row.sent);
        }
    }

    fn forget(&mut self, id: AttachId) {
        let Some(row) = self.live.remove(&id).filter(|row| row.announced) else {
            return;
        };
        if let Some(digest) = self.digests.get_mut(&row.shard) {
            digest.remove(row.topic, row.sent);
            if digest.count == 0 {
                self.digests.remove(&row.shard);
            }
        }
    }
}
