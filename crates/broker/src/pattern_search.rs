//! Runs the searches of readers that catch up with a pattern, and keeps them between requests.

mod pool;

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::pattern_link::{MatchRequest, Matches};
use fanfare_core::shard::{PatternPage, PatternSearch};
use fanfare_host::{Clock, within};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::archive::{Fault, Reader};
use crate::replica::{Replica, SCAN_STEP};
use pool::{Pool, Ticket};

/// The number of searches that run at once. It leaves disk reads for the readers of single topics.
const MAX_RUNNING: usize = 8;
/// A request that has not had its turn after this long is refused.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(1);
/// After this long, a request returns what it has.
const WORK_TIME: Duration = Duration::from_millis(250);
/// A request whose search has no room waits this long, and then tries once more.
const ROOM_WAIT: Duration = Duration::from_millis(500);

/// The searches of a node.
pub(crate) struct PatternSearches {
    turns: Semaphore,
    pool: Arc<Mutex<Pool>>,
    pub(crate) work_time: Duration,
}

impl Default for PatternSearches {
    fn default() -> Self {
        Self {
            turns: Semaphore::new(MAX_RUNNING),
            pool: Arc::default(),
            work_time: WORK_TIME,
        }
    }
}

/// A search that serves a request. If the request is cancelled or fails, the search returns to the
/// pool with the work that it has done.
struct Lease {
    pool: Arc<Mutex<Pool>>,
    clock: Arc<dyn Clock>,
    lent: Option<(Ticket, PatternPage)>,
}

impl Lease {
    fn page(&mut self) -> Result<&mut PatternPage, Fault> {
        let page = self.lent.as_mut().map(|(_, page)| page);
        page.ok_or(Fault::NotCached)
    }

    fn may_continue(&mut self) -> bool {
        let now = self.clock.now();
        (self.lent.as_mut())
            .is_some_and(|(ticket, page)| self.pool.lock().allows(ticket, page.search(), now))
    }

    fn finish(mut self, replica: &Replica, request: &MatchRequest) -> Result<Matches, Fault> {
        let (mut ticket, page) = self.lent.take().ok_or(Fault::NotCached)?;
        let (matches, search) = page.finish(&replica.read());
        let now = self.clock.now();
        if matches.through.index != request.after.index {
            ticket.note_progress(now);
        }
        if matches.more {
            self.pool.lock().keep(ticket, search, now);
        } else {
            self.pool.lock().release(&ticket);
        }
        Ok(matches)
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if let Some((ticket, page)) = self.lent.take() {
            let (search, now) = (page.abandon(), self.clock.now());
            self.pool.lock().keep(ticket, search, now);
        }
    }
}

impl PatternSearches {
    /// Returns the next items up to `goal`, which the shard has planned for this request. There
    /// are none while the search lists its topics, or waits for room.
    pub(crate) async fn page(
        &self,
        replica: &Arc<Replica>,
        request: &MatchRequest,
        goal: u64,
    ) -> Result<Matches, Fault> {
        let clock = &replica.archive.storage.clock;
        let (ticket, search) = (self.pool.lock()).take(Arc::downgrade(replica), request, goal);
        let mut lease = Lease {
            pool: Arc::clone(&self.pool),
            clock: Arc::clone(clock),
            lent: Some((ticket, PatternPage::new(search, request, goal))),
        };
        if !lease.may_continue() {
            clock.sleep(ROOM_WAIT).await;
            if !lease.may_continue() {
                return lease.finish(replica, request);
            }
        }
        let waiting = replica.archive.storage.waiting_reads.add(clock.now());
        let turn = within(&**clock, QUEUE_TIMEOUT, self.turns.acquire()).await;
        drop(waiting);
        let _turn = turn.ok_or(Fault::Busy)?;
        let deadline = clock.now() + self.work_time;
        let is_late = || clock.now() >= deadline;
        while list(replica, lease.page()?.search(), request).await?
            && lease.may_continue()
            && !is_late()
        {
            // A step from memory or the cache never waits.
            tokio::task::yield_now().await;
        }
        loop {
            let (visit, tables) = {
                let shard = replica.read();
                (lease.page()?.next_visit(&shard), replica.archive.tables())
            };
            let Some(mut visit) = visit else { break };
            // The read runs again on another thread if the cache does not suffice.
            let mut lent = Some(lease);
            let read = replica.read_tables(tables, move |files| {
                if let Some(lease) = &mut lent {
                    visit.read(lease.page()?, files, |name| files.row(name))?;
                }
                lent.take().ok_or(Fault::NotCached)
            });
            lease = read.await?;
            if is_late() && lease.page()?.may_stop() {
                break;
            }
            tokio::task::yield_now().await;
        }
        lease.finish(replica, request)
    }
}

/// Lists the next topics of a search. Returns true if more remain.
pub(crate) async fn list(
    replica: &Replica,
    search: &mut PatternSearch,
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
    Ok(search.is_listing())
}
