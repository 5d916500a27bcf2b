//! Decides which searches a node keeps between requests, and which may grow.
//!
//! Listing many topics again for each page would cost far more than the page. A large search that is
//! in use is therefore never evicted for a new one. It is narrowed, or else the new one waits.

use std::sync::{Arc, Weak};
use std::time::Duration;

use fanfare_core::pattern_link::MatchRequest;
use fanfare_core::shard::PatternSearch;

use crate::replica::Replica;

/// A search that has not been used for this long may have been abandoned.
const IDLE_TIME: Duration = Duration::from_secs(10);
/// After this long it is evicted before any search is narrowed.
const ABANDONED_TIME: Duration = Duration::from_secs(60);
/// A search that has served its reader for this long gives way to one that waits.
const TURN_TIME: Duration = Duration::from_secs(120);
/// A narrowed search keeps 1/N of its topics, so that they are listed about N times at most.
const NARROWING: usize = 4;
/// The memory for reading ahead, which the searches that are in use share equally. A search keeps
/// what it has when its share falls by up to half, so together they may have twice as much.
const READ_AHEAD_BYTES: u64 = 32 << 20;

#[derive(Clone, Copy)]
struct Limits {
    /// A search needs admission to continue listing once it has more topics than this.
    small_topics: usize,
    /// The number of searches that are kept without admission.
    small_searches: usize,
    /// No search is admitted while the admitted ones have this many topics.
    topics: usize,
    /// The number of admitted searches that are still listing, and whose size is thus unknown.
    listings: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            small_topics: 1_024,
            small_searches: 512,
            topics: 500_000,
            listings: 8,
        }
    }
}

/// What admitted searches count against the limits.
#[derive(Clone, Copy, Default)]
struct Load {
    topics: usize,
    listings: usize,
}

/// What the pool knows about a search, apart from the search itself.
pub(super) struct Ticket {
    replica: Weak<Replica>,
    is_admitted: bool,
    load: Load,
    most_topics: usize,
    /// When it first advanced its reader.
    serving_since: Option<Duration>,
    _counted: Arc<()>,
}

impl Ticket {
    pub(super) fn note_progress(&mut self, now: Duration) {
        self.serving_since.get_or_insert(now);
    }
}

/// A search that waits for its next request.
struct Kept {
    ticket: Ticket,
    search: PatternSearch,
    used: Duration,
}

#[derive(Default)]
pub(super) struct Pool {
    limits: Limits,
    /// The least recently used search is first.
    kept: Vec<Kept>,
    /// This includes the searches that are serving a request.
    load: Load,
    /// Each ticket has a clone.
    tickets: Arc<()>,
}

impl Pool {
    /// Takes the search that a request continues, or starts one. The ticket must be given back.
    pub(super) fn take(
        &mut self,
        replica: Weak<Replica>,
        request: &MatchRequest,
        goal: u64,
    ) -> (Ticket, PatternSearch) {
        let usable = (self.kept.iter().enumerate())
            .filter(|(_, one)| one.ticket.replica.ptr_eq(&replica) && one.search.serves(request));
        // The others belong to readers that are further behind, and would have to start again.
        let best = usable.max_by_key(|(_, one)| (one.search.after(), one.ticket.is_admitted));
        let found = best.map(|(at, _)| at).map(|at| self.kept.remove(at));
        let (ticket, mut search) = match found {
            Some(Kept { ticket, search, .. }) => (ticket, search),
            None => {
                let ticket = Ticket {
                    replica,
                    is_admitted: false,
                    load: Load::default(),
                    most_topics: 0,
                    serving_since: None,
                    _counted: Arc::clone(&self.tickets),
                };
                (ticket, PatternSearch::new(request, goal))
            }
        };
        search.set_read_ahead(self.read_ahead_share());
        (ticket, search)
    }

    /// Returns true if a search may continue. One that has grown large is admitted if there is room.
    pub(super) fn allows(
        &mut self,
        ticket: &mut Ticket,
        search: &PatternSearch,
        now: Duration,
    ) -> bool {
        if !ticket.is_admitted {
            if !search.is_listing() || search.topic_count() <= self.limits.small_topics {
                return true;
            }
            ticket.is_admitted = self.make_room(now);
        }
        self.measure(ticket, search);
        ticket.is_admitted
    }

    /// Keeps a search for its next request.
    pub(super) fn keep(&mut self, mut ticket: Ticket, search: PatternSearch, now: Duration) {
        self.measure(&mut ticket, &search);
        let small = || (self.kept.iter().enumerate()).filter(|(_, one)| !one.ticket.is_admitted);
        if !ticket.is_admitted && small().count() >= self.limits.small_searches {
            // Starting a search again that has not advanced its reader would not advance it either.
            let is_protected =
                |one: &Kept| one.ticket.serving_since.is_none() && now < one.used + IDLE_TIME;
            if let Some((at, _)) = small().min_by_key(|(_, one)| is_protected(one)) {
                self.kept.remove(at);
            }
        }
        self.kept.push(Kept {
            ticket,
            search,
            used: now,
        });
        self.limit_read_ahead(now);
    }

    /// Returns the share of each search that serves a request or has read ahead.
    fn read_ahead_share(&self) -> u64 {
        let unused = (self.kept.iter()).filter(|one| one.search.read_ahead_bytes() == 0);
        let all = Arc::strong_count(&self.tickets) - 1;
        READ_AHEAD_BYTES / all.saturating_sub(unused.count()).max(1) as u64
    }

    /// Frees what idle searches have read ahead, and what far exceeds the shares of the others.
    fn limit_read_ahead(&mut self, now: Duration) {
        let share = self.read_ahead_share();
        for one in &mut self.kept {
            let is_idle = now >= one.used + IDLE_TIME;
            one.search.set_read_ahead(if is_idle { 0 } else { share });
        }
    }

    /// Frees the room of a search that has ended.
    pub(super) fn release(&mut self, ticket: &Ticket) {
        self.load.topics -= ticket.load.topics;
        self.load.listings -= ticket.load.listings;
    }

    fn measure(&mut self, ticket: &mut Ticket, search: &PatternSearch) {
        if !ticket.is_admitted {
            return;
        }
        self.release(ticket);
        // A listing holds some names twice.
        if !search.is_listing() {
            ticket.most_topics = ticket.most_topics.max(search.topic_count());
        }
        ticket.load = Load {
            // This also limits the number of searches that have few topics left.
            topics: search.topic_count().max(self.limits.small_topics),
            listings: search.is_listing().into(),
        };
        self.load.topics += ticket.load.topics;
        self.load.listings += ticket.load.listings;
    }

    /// Returns true if another search can be admitted, after freeing what costs least.
    fn make_room(&mut self, now: Duration) -> bool {
        let is_idle = |one: &Kept| now >= one.used + IDLE_TIME;
        let has_had_turn =
            |one: &Kept| (one.ticket.serving_since).is_some_and(|since| now >= since + TURN_TIME);
        while self.load.listings >= self.limits.listings {
            if !self.evict(|one| one.search.is_listing() && is_idle(one)) {
                return false;
            }
        }
        while self.load.topics >= self.limits.topics {
            let has_freed = self.evict(|one| now >= one.used + ABANDONED_TIME)
                || self.narrow_one()
                || self.evict(|one| is_idle(one) || has_had_turn(one));
            if !has_freed {
                return false;
            }
        }
        true
    }

    /// Evicts the least recently used of the admitted searches that `may_go` accepts.
    fn evict(&mut self, may_go: impl Fn(&Kept) -> bool) -> bool {
        let found = (self.kept.iter()).position(|one| one.ticket.is_admitted && may_go(one));
        let evicted = found.map(|at| self.kept.remove(at));
        evicted.inspect(|one| self.release(&one.ticket)).is_some()
    }

    fn narrow_one(&mut self) -> bool {
        let least = 2 * self.limits.small_topics;
        let narrowed = self.kept.iter_mut().position(|one| {
            let topics = (one.ticket.most_topics / NARROWING).max(least);
            one.ticket.is_admitted && one.search.narrow(topics)
        });
        let Some(at) = narrowed else {
            return false;
        };
        let mut one = self.kept.remove(at);
        self.measure(&mut one.ticket, &one.search);
        self.kept.insert(at, one);
        true
    }
}

#[cfg(test)]
mod tests;
