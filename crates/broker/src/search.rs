//! Runs the searches of readers that catch up with a pattern, and keeps them between requests.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;

use fanfare_core::matching::{MatchRequest, Matches};
use fanfare_core::shard::{Search, SearchPage};
use fanfare_host::within;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::archive::{Fault, Reader};
use crate::replica::{Replica, SCAN_STEP};

/// The number of searches that run at once. It leaves disk reads for the readers of single topics.
const MAX_RUNNING: usize = 8;
/// A request that has not had its turn after this long is refused.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(1);
/// After this long, a request returns what it has.
const WORK_TIME: Duration = Duration::from_millis(250);
/// The limits on the searches that wait for their next request. The newest is always kept.
const MAX_KEPT: usize = 256;
const MAX_KEPT_TOPICS: usize = 500_000;
/// A search that has not advanced its reader is evicted last for this long. Starting it again would
/// not advance the reader either.
const PROTECTION_TIME: Duration = Duration::from_secs(10);

/// A search that waits for its next request.
struct Kept {
    replica: Weak<Replica>,
    search: Search,
    protected_until: Option<Duration>,
}

/// The searches of a node.
pub(crate) struct Searches {
    turns: Semaphore,
    /// The unfinished searches, oldest first.
    kept: Mutex<VecDeque<Kept>>,
    pub(crate) work_time: Duration,
}

impl Default for Searches {
    fn default() -> Self {
        Self {
            turns: Semaphore::new(MAX_RUNNING),
            kept: Mutex::default(),
            work_time: WORK_TIME,
        }
    }
}

impl Searches {
    /// Returns the next items up to `goal`, which the shard has planned for this request.
    pub(crate) async fn page(
        &self,
        replica: &Arc<Replica>,
        request: &MatchRequest,
        goal: u64,
    ) -> Result<Matches, Fault> {
        let clock = &*replica.archive.storage.clock;
        let turn = within(clock, QUEUE_TIMEOUT, self.turns.acquire()).await;
        let _turn = turn.ok_or(Fault::Busy)?;
        let deadline = clock.now() + self.work_time;
        let is_late = || clock.now() >= deadline;
        let kept = self.take(replica, request);
        let mut search = kept.unwrap_or_else(|| Search::new(request, goal));
        while list(replica, &mut search, request).await? && !is_late() {
            // A step from memory or the cache never waits.
            tokio::task::yield_now().await;
        }
        let mut page = SearchPage::new(search, request, goal);
        loop {
            let (visit, tables) = {
                let shard = replica.read();
                (page.next_visit(&shard), replica.archive.tables())
            };
            let Some(mut visit) = visit else { break };
            // The read runs again on another thread if the cache does not suffice.
            let mut lent = Some(page);
            let read = replica.read_tables(tables, move |files| {
                if let Some(page) = &mut lent {
                    visit.read(page, files, |name| files.row(name))?;
                }
                lent.take().ok_or(Fault::NotCached)
            });
            page = read.await?;
            if is_late() && page.may_stop() {
                break;
            }
            tokio::task::yield_now().await;
        }
        let (matches, search) = page.finish(&replica.read());
        if matches.more {
            let (now, is_stuck) = (clock.now(), matches.through.index == request.after.index);
            let new = Kept {
                replica: Arc::downgrade(replica),
                search,
                protected_until: is_stuck.then_some(now + PROTECTION_TIME),
            };
            self.keep(new, now);
        }
        Ok(matches)
    }

    fn take(&self, replica: &Arc<Replica>, request: &MatchRequest) -> Option<Search> {
        let mut kept = self.kept.lock();
        let usable = kept.iter().enumerate().filter(|(_, one)| {
            one.replica.as_ptr() == Arc::as_ptr(replica) && one.search.serves(request)
        });
        // The others belong to readers that are further behind, and would have to start again.
        let (at, _) = usable.max_by_key(|(_, one)| one.search.after())?;
        kept.remove(at).map(|one| one.search)
    }

    fn keep(&self, new: Kept, now: Duration) {
        let mut kept = self.kept.lock();
        let all = kept.iter().chain([&new]);
        let mut topics: usize = all.map(|one| one.search.topic_count()).sum();
        while kept.len() >= MAX_KEPT || topics > MAX_KEPT_TOPICS {
            let unprotected = kept.iter().position(|one| one.protected_until < Some(now));
            let Some(evicted) = kept.remove(unprotected.unwrap_or(0)) else {
                break;
            };
            topics -= evicted.search.topic_count();
        }
        kept.push_back(new);
    }
}

/// Lists the next topics of a search. Returns true if more remain.
async fn list(
    replica: &Replica,
    search: &mut Search,
    request: &MatchRequest,
) -> Result<bool, Fault> {
    if search.list_memory(&replica.read()) {
        return Ok(true);
    }
    if let Some(after) = search.wanted_rows() {
        let tables = Arc::new(replica.archive.tables().rows_after(request.after.index));
        let pattern = request.pattern.clone();
        let read = move |files: &Reader<'_>| files.rows(Some(&pattern), after.as_ref(), SCAN_STEP);
        let (rows, through) = replica.read_tables(tables, read).await?;
        search.list_filed(rows, through);
    }
    Ok(search.wanted_rows().is_some())
}

#[cfg(test)]
mod tests {
    use fanfare_core::id::ShardId;
    use fanfare_core::name::TopicPattern;

    use super::*;

    #[test]
    fn a_protected_search_outlasts_newer_ones_until_it_is_abandoned() {
        let request = MatchRequest {
            shard: ShardId(0),
            pattern: TopicPattern::all(),
            after: Default::default(),
            until: None,
            min_index: 0,
            limit: 1,
            bytes: 1,
        };
        let kept = |protected_until| Kept {
            replica: Weak::new(),
            search: Search::new(&request, 1),
            protected_until,
        };
        let searches = Searches::default();
        searches.keep(kept(Some(PROTECTION_TIME)), Duration::ZERO);
        for (now, stays) in [(Duration::ZERO, true), (PROTECTION_TIME * 2, false)] {
            (0..MAX_KEPT).for_each(|_| searches.keep(kept(None), now));
            let all = searches.kept.lock();
            assert_eq!(
                (all.len(), all[0].protected_until.is_some()),
                (MAX_KEPT, stays)
            );
        }
    }
}
