//! Chooses the shards from which the subscriber of a pattern reads, and takes their pages.
//!
//! Several shards are read at once, but their pages are taken one at a time, in the order of the requests.

use std::collections::VecDeque;

use super::{Output, Page, Reader, mark_after};
use crate::cursor::{Cursor, Mark};
use crate::edge::pattern::followed::FollowedPatterns;
use crate::gap::GapReason;
use crate::id::ShardId;
use crate::pattern_link::{MatchRequest, Matched, Matches};
use crate::subscription::read_ahead::{Demand, Size, Stream};

/// A reader requests about this many pages from one shard before it moves to the next shard. A replica can
/// resume its search for matches from the previous page, but remembers only a few searches.
const PAGES_PER_TURN: u64 = 16;
/// While other shards need pages too, only one in this many requests retries a shard whose last
/// read failed.
const PAGES_PER_RETRY: u64 = 256;
/// A reader that has found long backlogs in several shards reads at most this many shards at once, because
/// the replicas have to remember the search of each.
const MAX_LONG_SEARCHES: usize = 4;

impl<T: From<Matched>> Reader<T> {
    fn stream(&self, shard: usize) -> Stream {
        let pattern = self.number;
        Stream::Shard { pattern, shard }
    }

    /// Returns true for the streams of the reader's pattern.
    pub fn owns(&self, stream: Stream) -> bool {
        stream.pattern() == Some(self.number)
    }

    /// Returns true if the reader still needs the memory of a stream's read.
    pub fn uses(&self, stream: Stream, has_arrived: bool) -> bool {
        match has_arrived {
            true => (self.page.as_ref()).is_some_and(|page| self.stream(page.shard) == stream),
            false => self.reading.iter().any(|at| self.stream(*at) == stream),
        }
    }

    /// Returns the stream of the oldest pending request, if the reader can take its response now.
    pub fn awaited(&self) -> Option<Stream> {
        let shard = self.reading.front().filter(|_| self.page.is_none());
        shard.map(|shard| self.stream(*shard))
    }

    /// Returns the request for another page, and whether the request retries a failed read. `lend` decides
    /// the size of the read, or refuses it. The caller must pass the responses to
    /// [`on_page`](Self::on_page) in the order of the requests.
    pub fn next_request(
        &mut self,
        cursor: &Cursor,
        followed: &FollowedPatterns<T>,
        lend: impl FnOnce(Demand) -> Option<Size>,
    ) -> Option<(MatchRequest, bool)> {
        if self.page.is_some() {
            return None;
        }
        let count = self.shards.len();
        let is_retry_due = (self.pages + 1).is_multiple_of(PAGES_PER_RETRY);
        let unread = (self.behind(cursor, followed)).filter(|(at, _)| !self.reading.contains(at));
        let (shard, mark) = unread.min_by_key(|(shard, mark)| {
            // Prefer a shard in which the subscriber has stopped in the middle of a log entry. Finishing
            // the entry shortens the cursor, which until then must also name the last match received.
            let is_urgent = mark.inside.is_some() && !self.shards[*shard].failed;
            let must_wait = self.shards[*shard].failed != is_retry_due;
            (
                must_wait,
                !self.awaits_seam(*shard, *mark, followed),
                !is_urgent,
                (shard + count - self.turn % count) % count,
            )
        })?;
        let is_retry = self.shards[shard].failed;
        let behind = || self.behind(cursor, followed);
        let most = match behind().filter(|(at, _)| self.shards[*at].has_more).count() {
            0 | 1 => count,
            _ => MAX_LONG_SEARCHES,
        };
        // A retry may take long, and would then hold back the pages after it in every round.
        if self.reading.len() >= most || (is_retry && !self.reading.is_empty()) {
            return None;
        }
        let size = lend(Demand {
            stream: self.stream(shard),
            lag: None,
            streams: behind().count().min(most),
            is_retry,
        })?;
        let (limit, bytes) = size.limits();
        self.reading.push_back(shard);
        self.turn = shard + 1;
        self.pages += 1;
        let head = self.head(shard, followed);
        let request = MatchRequest {
            shard: ShardId(shard as u32),
            pattern: self.pattern.clone(),
            after: mark.place,
            until: None,
            // Require the replica to have applied the log up to the shard's head, because a replica that is
            // behind may still have a deleted message (C36).
            min_index: if head.repaired == mark.place.repaired {
                head.index
            } else {
                0
            },
            limit,
            bytes,
            replay: cursor
                .pattern(&self.pattern)
                .and_then(|place| place.replay_of(shard)),
        };
        Some((request, is_retry))
    }

    /// Handles the response to the request that [`awaited`](Self::awaited) names. `matches` is `None` if no replica could
    /// serve the request.
    pub fn on_page(&mut self, cursor: &Cursor, matches: Option<Matches>) {
        let shard = self.reading.pop_front();
        // An empty queue would stay allocated while the session is idle.
        if self.reading.is_empty() {
            self.reading = VecDeque::new();
        }
        let (Some(shard), Some(place)) = (shard, cursor.pattern(&self.pattern)) else {
            return;
        };
        let (state, mark) = (&mut self.shards[shard], place.marks[shard]);
        let Some(matches) = matches else {
            state.failed = true;
            return;
        };
        state.failed = state.verified && !matches.more && matches.through == mark.place;
        (state.verified, state.has_more) = (true, matches.more);
        let is_searching = matches.through.order() == mark.place.order();
        if matches.more && (is_searching || !self.pages.is_multiple_of(PAGES_PER_TURN)) {
            self.turn = shard;
        }
        // Check whether a repair has replaced the shard's log since the mark. A `data_loss` gap alone does
        // not prove a repair, because a damaged record causes the same gap.
        let is_other_log = matches.through.repaired != mark.place.repaired;
        if is_other_log && matches.gap == Some(GapReason::DataLoss) {
            state.after_repair = Some(mark.after_repair(matches.through));
            return;
        }
        // If the shard has a new log or the cursor was ahead of the log, the entry at which the reader had
        // stopped does not exist. Forget which of that entry's matches the reader had received.
        let is_reset = is_other_log || matches.gap == Some(GapReason::PositionAhead);
        let (replay, read_at) = (place.replay_of(shard), matches.read_at);
        let restrict = |at| replay.map_or(at, |replay| replay.baseline.restrict(at, read_at));
        let end = Mark::new(restrict(matches.through), mark.inside.filter(|_| !is_reset));
        // Skip the page's gap if an earlier gap with the same reason covers it. After a client's long
        // absence every shard reports a gap, but the client needs to reload its state only once.
        let is_new = |reason: &GapReason| {
            state
                .reported
                .is_none_or(|(sent, head)| sent != *reason || matches.read_at > head)
        };
        let gap = matches.gap.filter(is_new);
        let mut outputs: VecDeque<_> = gap
            .map(|reason| (Output::Gap(reason), end))
            .into_iter()
            .collect();
        let places = matches
            .places(mark.place)
            .into_iter()
            .skip(1)
            .chain([matches.through])
            .map(restrict);
        for (matched, next) in matches.items.into_iter().zip(places) {
            let key = matched.order();
            if !mark.has_passed(key) {
                outputs.push_back((Output::Match(matched.into()), mark_after(key, next)));
            }
        }
        self.page = Some(Box::new(Page {
            shard,
            outputs,
            end,
        }));
    }
}
