//! One subscriber of a pattern. In each shard, the reader continues from the shared tail if the tail reaches
//! back to the cursor, and otherwise with pages from a replica.
//!
//! A *repair* or a restore gives a shard a new log, which reuses indexes. A *short poll* returns the existing
//! matches without waiting. A *sink* is the callback that passes items to the session.

mod pages;

use std::collections::VecDeque;

use super::followed::FollowedPatterns;
use super::tail::ShardTail;
use crate::cursor::{Cursor, ItemKey, Mark, PatternPlace};
use crate::gap::GapReason;
use crate::injected::bug;
use crate::name::TopicPattern;
use crate::pattern_link::{Matched, ShardPlace};

/// What a reader passes to its client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output<T> {
    /// A message or a gap of one topic.
    Match(T),
    /// A gap for the whole pattern: messages may be missing in any topic that the pattern matches.
    Gap(GapReason),
}

/// The undelivered part of a page. Each output comes with the subscriber's progress in the shard
/// once that output is delivered. `end` is the progress after the whole page.
struct Page<T> {
    shard: usize,
    outputs: VecDeque<(Output<T>, Mark)>,
    end: Mark,
}

#[derive(Clone, Default)]
struct ShardState {
    /// True once the cursor's mark is known not to be ahead of the shard's log. The check is needed because
    /// a client can send a cursor with any log index.
    verified: bool,
    /// True if the last read failed or made no progress.
    failed: bool,
    /// True if the last page did not reach the end of the replica's search.
    has_more: bool,
    /// The reason of the last gap sent for the whole pattern, and this shard's head when the gap was sent.
    /// The field suppresses duplicate gaps until the shard's next match is delivered.
    reported: Option<(GapReason, u64)>,
    /// If the shard was repaired, the mark in its new log at which the reader continues once the
    /// client has received the `data_loss` gap.
    after_repair: Option<Mark>,
}

/// The state of one wildcard subscription. Its progress in each shard is kept in the session's cursor.
pub struct Reader<T> {
    pattern: TopicPattern,
    /// The pattern's number in [`FollowedPatterns`].
    number: u64,
    shards: Vec<ShardState>,
    /// For a short poll, which returns the existing matches without waiting, the place in each shard up to
    /// which the reader must read. The field is `None` for other subscriptions.
    goal: Option<Vec<ShardPlace>>,
    /// The start of this cluster's logs. A client whose cursor is from another cluster gets a gap and
    /// restarts here. The field is `None` once the cursor is known to belong to this cluster.
    origin: Option<PatternPlace>,
    /// The shards whose pages are being read. The pages are delivered in this order.
    reading: VecDeque<usize>,
    page: Option<Box<Page<T>>>,
    /// The shard at which the round-robin choice of the next page's shard begins.
    turn: usize,
    /// The number of pages requested.
    pages: u64,
    /// How often shards' heads had moved (`FollowedPatterns::moves`) at the last [`Self::skip_unmatched`].
    seen_moves: u64,
}

impl<T: From<Matched>> Reader<T> {
    /// Creates a reader. `origin` is the start of the cluster's logs. `turn` should be random, so
    /// that successive polls do not all favour one shard.
    pub fn new(
        pattern: TopicPattern,
        number: u64,
        origin: PatternPlace,
        goal: Option<Vec<ShardPlace>>,
        turn: usize,
    ) -> Self {
        Self {
            pattern,
            number,
            shards: vec![ShardState::default(); origin.marks.len()],
            goal,
            origin: Some(origin),
            reading: VecDeque::new(),
            page: None,
            turn,
            pages: 0,
            seen_moves: 0,
        }
    }

    /// Records that the cursor was built from the leaders' heads and not sent by the client. The
    /// reader then need not check whether the cursor is ahead of the shards' logs.
    pub fn trust_cursor(&mut self) {
        self.shards
            .iter_mut()
            .for_each(|shard| shard.verified = true);
    }

    pub fn pattern(&self) -> &TopicPattern {
        &self.pattern
    }

    /// Drops the undelivered items of the last page and forgets the pending requests, so that the reader
    /// requests their items again.
    pub fn drop_pages(&mut self) {
        (self.page, self.reading) = (None, VecDeque::new());
    }

    /// Offers `sink` each available item, with the cursor that resumes after the item. Returns
    /// false if the sink has refused an item. The cursor never moves past a refused item.
    pub fn drain(
        &mut self,
        cursor: &mut Cursor,
        followed: &FollowedPatterns<T>,
        mut sink: impl FnMut(&mut Cursor, Output<&T>) -> bool,
    ) -> bool {
        if !self.check_origin(cursor, &mut sink) || !self.drain_page(cursor, followed, &mut sink) {
            return false;
        }
        if self.has_unreported_repair() {
            // Hold back the `data_loss` gap until every reachable repaired shard has said where to continue.
            // A restore repairs all shards, and with a single gap the client reloads its state only once.
            let is_pending = |(shard, mark): (usize, Mark)| self.awaits_seam(shard, mark, followed);
            if self.behind(cursor, followed).any(is_pending) {
                return true;
            }
            if !self.report_repairs(cursor, &mut sink) {
                return false;
            }
        }
        self.drain_tail(cursor, followed, &mut sink)
    }

    fn has_unreported_repair(&self) -> bool {
        self.shards.iter().any(|state| state.after_repair.is_some())
    }

    /// Returns true if a repair has replaced the log that `mark` refers to, so that the reader must ask the
    /// shard where to continue in the new log. Returns false if the shard's last read failed.
    fn awaits_seam(&self, shard: usize, mark: Mark, followed: &FollowedPatterns<T>) -> bool {
        !self.shards[shard].failed && mark.place.repaired < self.head(shard, followed).repaired
    }

    /// Sends one `data_loss` gap for all shards that have reported a repair, and moves their marks
    /// into their new logs. Returns false if the sink refuses the gap.
    fn report_repairs(
        &mut self,
        cursor: &mut Cursor,
        sink: &mut impl FnMut(&mut Cursor, Output<&T>) -> bool,
    ) -> bool {
        let mut moved = cursor.clone();
        for (mark, state) in moved.marks_mut(&self.pattern).iter_mut().zip(&self.shards) {
            *mark = state.after_repair.unwrap_or(*mark);
        }
        if !sink(&mut moved, Output::Gap(GapReason::DataLoss)) {
            return false;
        }
        *cursor = moved;
        for state in &mut self.shards {
            state.after_repair = None;
        }
        true
    }

    /// Returns the place up to which the reader must read a shard: a short poll's goal, or else the head.
    fn head(&self, shard: usize, followed: &FollowedPatterns<T>) -> ShardPlace {
        (self.goal.as_ref()).map_or(followed.head(shard), |goal| goal[shard])
    }

    /// Moves the cursor past entries without matches. Every session calls this method each second,
    /// so the method does nothing unless a shard's head has moved.
    pub fn skip_unmatched(&mut self, cursor: &mut Cursor, followed: &FollowedPatterns<T>) {
        if self.seen_moves != followed.moves() {
            self.seen_moves = followed.moves();
            self.drain(cursor, followed, |_, _| false);
        }
    }

    /// If the cursor is from another cluster, sends a gap and moves the cursor to the start of this
    /// cluster's logs. Returns false if the sink refuses the gap.
    fn check_origin(
        &mut self,
        cursor: &mut Cursor,
        sink: &mut impl FnMut(&mut Cursor, Output<&T>) -> bool,
    ) -> bool {
        let Some(origin) = &self.origin else {
            return true;
        };
        let place = cursor.pattern(&self.pattern);
        if !place.is_some_and(|place| place.has_same_cluster(origin)) {
            let mut restarted = cursor.clone();
            restarted.set_pattern(&self.pattern, origin.clone());
            if !sink(&mut restarted, Output::Gap(GapReason::EpochChanged)) {
                return false;
            }
            *cursor = restarted;
        }
        self.origin = None;
        true
    }

    fn drain_page(
        &mut self,
        cursor: &mut Cursor,
        followed: &FollowedPatterns<T>,
        sink: &mut impl FnMut(&mut Cursor, Output<&T>) -> bool,
    ) -> bool {
        let Some(mut page) = self.page.take() else {
            return true;
        };
        while let Some((output, after)) = page.outputs.front() {
            let offered = match output {
                Output::Match(item) => Output::Match(item),
                Output::Gap(reason) => Output::Gap(*reason),
            };
            if !self.advance(cursor, page.shard, *after, |cursor| sink(cursor, offered)) {
                self.page = Some(page);
                return false;
            }
            if let Output::Gap(reason @ (GapReason::Trimmed(_) | GapReason::EpochChanged)) = output
            {
                for (shard, state) in self.shards.iter_mut().enumerate() {
                    state.reported = Some((*reason, followed.head(shard).index));
                }
            }
            page.outputs.pop_front();
        }
        cursor.marks_mut(&self.pattern)[page.shard] = page.end;
        true
    }

    fn drain_tail(
        &mut self,
        cursor: &mut Cursor,
        followed: &FollowedPatterns<T>,
        sink: &mut impl FnMut(&mut Cursor, Output<&T>) -> bool,
    ) -> bool {
        // Collect the shards with undelivered matches, each with its tail and the index of its next
        // match in the tail.
        let mut pending = Vec::new();
        let marks = cursor.marks_mut(&self.pattern).iter_mut();
        for (shard, (mark, tail)) in marks.zip(followed.tails(self.number)).enumerate() {
            if self.reading.contains(&shard) || !tail.covers(mark) {
                continue;
            }
            self.shards[shard].verified = true;
            if tail
                .items
                .back()
                .is_none_or(|last| mark.has_passed(last.key))
            {
                *mark = Mark::new(tail.head, mark.inside);
            } else if self.goal.is_none() {
                // Deliver the tail's matches, except to a short poll. A short poll reads pages from a
                // replica instead, because the tail may still have a message that was just deleted (C36).
                let next = tail.items.partition_point(|one| mark.has_passed(one.key));
                pending.push((shard, tail, next));
            }
        }
        loop {
            let earliest = pending
                .iter_mut()
                .min_by_key(|(_, tail, next)| tail.items[*next].serial);
            let Some((shard, tail, next)) = earliest else {
                return true;
            };
            let cached = &tail.items[*next];
            *next += 1;
            let index = tail
                .items
                .get(*next)
                .map_or(tail.head.index, |one| one.key.0 - 1);
            let after = mark_after(cached.key, ShardPlace { index, ..tail.head });
            if !self.advance(cursor, *shard, after, |cursor| {
                sink(cursor, Output::Match(&cached.item))
            }) {
                return false;
            }
            pending.retain(|(_, tail, next)| *next < tail.items.len());
        }
    }

    /// Moves a shard's mark to `after`, and calls `send` with the moved cursor. Restores the old
    /// mark if `send` returns false.
    fn advance(
        &mut self,
        cursor: &mut Cursor,
        shard: usize,
        after: Mark,
        send: impl FnOnce(&mut Cursor) -> bool,
    ) -> bool {
        let before = std::mem::replace(&mut cursor.marks_mut(&self.pattern)[shard], after);
        let sent = send(cursor);
        match sent {
            true => self.shards[shard].reported = None,
            false => cursor.marks_mut(&self.pattern)[shard] = before,
        }
        sent
    }

    fn needs_page(&self, shard: usize, mark: &Mark, tail: &ShardTail<'_, T>) -> bool {
        if self.shards[shard].after_repair.is_some() {
            return false;
        }
        let at = mark.place.order();
        let (lowest, highest) = match &self.goal {
            Some(goal) => (goal[shard], goal[shard]),
            None => (tail.floor, tail.head),
        };
        let may_be_ahead = at > highest.order() && !self.shards[shard].verified;
        mark.place.owes_gap() || at < lowest.order() || may_be_ahead
    }

    /// Iterates over the shards that need a page.
    fn behind<'a>(
        &'a self,
        cursor: &'a Cursor,
        followed: &'a FollowedPatterns<T>,
    ) -> impl Iterator<Item = (usize, Mark)> {
        let place = cursor
            .pattern(&self.pattern)
            .filter(|_| self.origin.is_none());
        let marks = place
            .into_iter()
            .flat_map(|place| place.marks.iter().copied());
        let shards = marks.zip(followed.tails(self.number)).enumerate();
        shards
            .filter(|(shard, (mark, tail))| self.needs_page(*shard, mark, tail))
            .map(|(shard, (mark, _))| (shard, mark))
    }

    /// Returns true if the reader needs no page.
    pub fn has_caught_up(&self, cursor: &Cursor, followed: &FollowedPatterns<T>) -> bool {
        let is_busy = self.origin.is_some() || !self.reading.is_empty() || self.page.is_some();
        !is_busy && !self.has_unreported_repair() && self.behind(cursor, followed).next().is_none()
    }

    /// Returns true if the reader needs pages, and the last read failed in every shard that needs a
    /// page.
    pub fn is_stalled(&self, cursor: &Cursor, followed: &FollowedPatterns<T>) -> bool {
        let mut behind = self.behind(cursor, followed).peekable();
        behind.peek().is_some() && behind.all(|(shard, _)| self.shards[shard].failed)
    }

    /// Returns the number of matches in the tail that the reader has not received.
    pub fn lag(&self, cursor: &Cursor, followed: &FollowedPatterns<T>) -> u64 {
        // Return early for an empty tail, because every session's lag is computed each second and
        // most patterns are idle.
        if !followed.has_items(self.number) {
            return 0;
        }
        let marks = cursor
            .pattern(&self.pattern)
            .into_iter()
            .flat_map(|place| &place.marks);
        let lags = marks.zip(followed.tails(self.number)).map(|(mark, tail)| {
            tail.items.len() - tail.items.partition_point(|one| mark.has_passed(one.key))
        });
        lags.sum::<usize>() as u64
    }
}

/// Returns the mark from which a subscriber resumes after receiving the match `key`. `next` is the place
/// just before the log entry of the following match.
fn mark_after(key: ItemKey, mut next: ShardPlace) -> Mark {
    // Injected: the cursor passes an entry before all of its items are sent.
    if bug("B28") {
        next.index = next.index.max(key.0);
    }
    Mark::new(next, Some(key))
}
