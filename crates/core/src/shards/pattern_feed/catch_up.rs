//! Finds what an edge has missed in a shard while it had no leader, so that its readers need not.
//!
//! The names of the topics that have changed are listed once for all patterns. Only the patterns that
//! match one of them are searched, so the messages of other topics are never read.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::id::ShardId;
use crate::name::TopicPattern;
use crate::pattern_link::{MatchRequest, Matched, MatchedItem, Matches, ShardPlace};

/// Up to this many patterns are all searched, because each search lists only its own prefix.
const FEW_PATTERNS: usize = 4;
/// The number of pages of one pattern, beyond which each of its readers searches at its own pace.
const MAX_PAGES: usize = 4;
/// No further page is read once the items cost this much.
const MAX_BYTES: u64 = 8 << 20;

/// The result of a catch-up.
pub(super) struct Missed {
    /// The place of the edge.
    pub(super) after: ShardPlace,
    /// The items of each pattern that may have any, or `None` if they are not known.
    pub(super) patterns: BTreeMap<u64, Option<Vec<Matched>>>,
}

/// The search for one pattern.
#[derive(Debug)]
struct Search {
    number: u64,
    request: MatchRequest,
    items: Vec<Matched>,
    pages: usize,
}

/// The work that precedes the first run of a shard. Its owner may give up at any point.
#[derive(Debug)]
pub struct CatchUp {
    pub(super) serial: u64,
    pub(super) shard: ShardId,
    /// From the place of the edge to the head at which its backlog began.
    range: Range<ShardPlace>,
    /// True once `patterns` has every pattern that may have items.
    is_listed: bool,
    patterns: BTreeMap<u64, Option<Vec<Matched>>>,
    waiting: BTreeMap<u64, TopicPattern>,
    search: Option<Search>,
    bytes: u64,
}

impl CatchUp {
    pub(super) fn new(
        serial: u64,
        shard: ShardId,
        range: Range<ShardPlace>,
        patterns: &BTreeMap<u64, TopicPattern>,
    ) -> Self {
        let mut catch_up = Self {
            serial,
            shard,
            range,
            is_listed: patterns.len() <= FEW_PATTERNS,
            patterns: BTreeMap::new(),
            waiting: BTreeMap::new(),
            search: None,
            bytes: 0,
        };
        if catch_up.is_listed {
            for (number, pattern) in patterns {
                catch_up.add(*number, pattern);
            }
        }
        catch_up
    }

    pub(super) fn add(&mut self, number: u64, pattern: &TopicPattern) {
        self.patterns.insert(number, None);
        self.waiting.insert(number, pattern.clone());
    }

    fn request(&self, pattern: TopicPattern) -> MatchRequest {
        MatchRequest {
            shard: self.shard,
            pattern,
            after: self.range.start,
            until: Some(self.range.end.index),
            min_index: 0,
            replay: None,
            limit: u32::MAX,
            bytes: u64::MAX,
        }
    }

    /// Returns the request whose topics must be listed first, including the deleted ones.
    pub fn listing(&self) -> Option<MatchRequest> {
        (!self.is_listed).then(|| self.request(TopicPattern::all()))
    }

    /// Records that the feed has seen every topic of the listing.
    pub fn end_listing(&mut self) {
        self.is_listed = true;
    }

    /// Returns the page to read next. The caller passes the result to [`Self::on_page`].
    pub fn next_request(&mut self) -> Option<MatchRequest> {
        if !self.is_listed || self.bytes >= MAX_BYTES {
            return None;
        }
        if self.search.is_none() {
            let (number, pattern) = self.waiting.pop_first()?;
            self.search = Some(Search {
                number,
                request: self.request(pattern),
                items: Vec::new(),
                pages: 0,
            });
        }
        self.search.as_ref().map(|search| search.request.clone())
    }

    /// Takes the response to the last request, or `None` if it has failed. A run cannot have a gap, so
    /// a pattern with one skips.
    pub fn on_page(&mut self, page: Option<Matches>) {
        let (Some(mut search), Some(page)) = (self.search.take(), page) else {
            return;
        };
        let is_gap = |one: &Matched| matches!(one.item, MatchedItem::Gap(_));
        if page.gap.is_some() || search.request.after.note != 0 || page.items.iter().any(is_gap) {
            return;
        }
        search.items.extend(page.items);
        search.request.after = page.through;
        search.pages += 1;
        if !page.more {
            self.bytes += search.items.iter().map(Matched::cost).sum::<u64>();
            self.patterns.insert(search.number, Some(search.items));
        } else if search.pages < MAX_PAGES {
            self.search = Some(search);
        }
    }

    /// Returns `None` if any pattern may have missed something. That includes an accepted data loss,
    /// after which the edge's place is not one of this log.
    pub(super) fn finish(self) -> Option<Missed> {
        let Range { start, end } = self.range;
        (self.is_listed && start.repaired == end.repaired).then_some(Missed {
            after: start,
            patterns: self.patterns,
        })
    }
}
