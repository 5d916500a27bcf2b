//! Reads pages of history for sessions and polls. Readers that are behind on the same topic share
//! the calls, and the runs with their encodings.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::gap::Page;
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_core::receipt::Refusal;
use fanfare_core::relay::{PageCache, Span, page_may_reach};
use fanfare_core::subscription::read_ahead::{Size, split_into_runs};
use fanfare_host::Clock;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Shared, WeakShared};
use parking_lot::Mutex;
use tokio_util::task::AbortOnDropHandle;

use super::reading::{PageRead, Reading};
use super::run::EdgeRun;
use crate::admission;
use crate::state::EdgeState;

/// A reader waits for at most this many pages that begin before its position. Pages of large
/// messages are short, so they may keep ending too early.
const MAX_DETOURS: usize = 2;

type PageRun = fanfare_core::relay::PageRun<Arc<EdgeRun>>;
/// A page, and the runs into which its messages were moved.
type Response = Result<(Page, Vec<PageRun>), Refusal>;
type PendingResponse = BoxFuture<'static, Response>;
/// The topic of a call, whether it asks the leader, and the position after which it reads.
type CallKey = (TopicName, bool, Position);

/// What a reader shares with the others of its topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sharing {
    /// It needs a response of its own.
    Nothing,
    /// No other reader is known, so its page is kept only if one asks for it meanwhile.
    OnDemand,
    /// The topic has other readers, for which its page is kept.
    Always,
}

/// What a reader continues with.
pub(crate) enum Loaded {
    /// The page after its position, whose messages were moved into the runs.
    Page(Page, Vec<PageRun>),
    /// Runs of another page, the first of which may begin before its position.
    Runs(Vec<PageRun>),
}

impl Loaded {
    pub(crate) fn size(&self) -> Size {
        let (Self::Page(_, runs) | Self::Runs(runs)) = self;
        Size {
            messages: runs.iter().map(|one| u64::from(one.span.count)).sum(),
            bytes: runs.iter().map(|one| one.run.run().cost()).sum(),
        }
    }
}

/// Returns the first run, and as many more as the reader has asked for. The call of another reader may
/// have been larger, and the rest of its page is then in the cache.
fn up_to_size(read: &PageRead, runs: impl IntoIterator<Item = PageRun>) -> Vec<PageRun> {
    let mut bytes = 0;
    let fitting = runs.into_iter().take_while(|one| {
        let is_first = bytes == 0;
        bytes += one.run.run().cost();
        is_first || bytes <= read.size.1
    });
    fitting.collect()
}

/// A call in flight. It is cancelled when its last reader has left.
struct Call {
    response: WeakShared<PendingResponse>,
    keeps_page: bool,
}

struct Pages {
    cache: PageCache<Arc<EdgeRun>>,
    calls: BTreeMap<CallKey, Call>,
    /// The number of times that all pages were dropped. A response from before then is not used.
    generation: u64,
}

impl Pages {
    /// Joins the nearest call that may serve a reader, and returns it with its position.
    fn join(
        &mut self,
        read: &PageRead,
        allows_detour: bool,
    ) -> Option<(Position, Shared<PendingResponse>)> {
        let range = (read.topic.clone(), read.leader, Position::NONE)..=call_key(read);
        let (&(_, _, after), call) = self.calls.range_mut(range).next_back()?;
        if after != read.after && !(allows_detour && page_may_reach(after, read.after)) {
            return None;
        }
        // A call that has panicked is still listed.
        let response = call.response.upgrade().filter(|one| one.peek().is_none())?;
        call.keeps_page = true;
        Some((after, response))
    }
}

fn call_key(read: &PageRead) -> CallKey {
    (read.topic.clone(), read.leader, read.after)
}

/// The pages that this edge is reading, or has read recently.
pub(crate) struct SharedPages {
    state: Arc<EdgeState>,
    reading: Arc<Reading>,
    pages: Mutex<Pages>,
}

impl SharedPages {
    /// Creates an instance that keeps at most `limit` bytes.
    pub(super) fn new(state: Arc<EdgeState>, reading: Arc<Reading>, limit: u64) -> Arc<Self> {
        let pages = Mutex::new(Pages {
            cache: PageCache::new(limit),
            calls: BTreeMap::new(),
            generation: 0,
        });
        Arc::new(Self {
            state,
            reading,
            pages,
        })
    }

    pub(crate) fn clock(&self) -> &dyn Clock {
        &*self.state.deps.clock
    }

    pub(super) fn bytes(&self) -> u64 {
        self.pages.lock().cache.bytes()
    }

    /// Drops all pages, including those that have not reached their readers yet.
    pub(super) fn clear(&self) {
        let mut pages = self.pages.lock();
        pages.cache.clear();
        pages.calls.clear();
        pages.generation += 1;
    }

    /// Frees expired pages, and the entries of cancelled calls.
    pub(super) fn sweep(&self, now: Duration) {
        let Pages { cache, calls, .. } = &mut *self.pages.lock();
        cache.trim(now);
        calls.retain(|_, call| call.response.upgrade().is_some());
    }

    /// Returns what follows a position: from the cache, another reader's call, or a new call.
    pub(crate) async fn load(
        self: &Arc<Self>,
        read: &PageRead,
        sharing: Sharing,
    ) -> Result<Loaded, Refusal> {
        let (at, deletion) = (read.after, read.deletion);
        let mut waits = 0;
        loop {
            let (generation, (after, response)) = {
                let (now, mut pages) = (self.clock().now(), self.pages.lock());
                let mut joined = None;
                if sharing != Sharing::Nothing && waits <= MAX_DETOURS {
                    if let Some(run) = pages.cache.get(&read.topic, at, deletion, now) {
                        return Ok(Loaded::Runs(vec![run.clone()]));
                    }
                    joined = pages.join(read, waits < MAX_DETOURS);
                }
                let call = joined.unwrap_or_else(|| (at, self.start(&mut pages, read, sharing)));
                (pages.generation, call)
            };
            let response = response.await;
            if self.pages.lock().generation != generation {
                continue;
            }
            // The call may be that of a reader that began before a deletion (C36).
            let is_current =
                |run: &PageRun| !deletion.outdates(run.last_deletion, run.span.first.before());
            let serves = |run: &PageRun| run.serves(at, deletion);
            match response {
                Ok((page, runs)) if after == at && runs.first().is_none_or(is_current) => {
                    return Ok(Loaded::Page(page, up_to_size(read, runs)));
                }
                Ok((_, runs)) if runs.iter().any(serves) => {
                    let rest = runs.into_iter().skip_while(|run| !serves(run));
                    return Ok(Loaded::Runs(up_to_size(read, rest)));
                }
                Err(why) if after == at => return Err(why),
                Ok(_) | Err(_) => waits += 1,
            }
        }
    }

    /// Creates a call. It runs in a task of its own, because a reader that waits for its socket or
    /// its turn must hold up neither the others nor a place in the window of reads.
    fn start(
        self: &Arc<Self>,
        pages: &mut Pages,
        read: &PageRead,
        sharing: Sharing,
    ) -> Shared<PendingResponse> {
        let listed_in = (sharing != Sharing::Nothing).then_some(pages.generation);
        let task = admission::on_behalf(Arc::clone(self).call(read.clone(), listed_in));
        let tasks = self.state.deps.tracker.without_panic_handler();
        let response = async move {
            let ended = AbortOnDropHandle::new(tasks.spawn(task)).await;
            ended.unwrap_or_else(|_| Err(Refusal::new(Code::Internal, Code::Internal.title())))
        };
        let shared = response.boxed().shared();
        if listed_in.is_some()
            && let Some(response) = shared.downgrade()
        {
            let call = Call {
                response,
                keeps_page: sharing == Sharing::Always,
            };
            pages.calls.insert(call_key(read), call);
        }
        shared
    }

    /// Reads a page. `listed_in` is the generation in which other readers can join the call.
    async fn call(self: Arc<Self>, read: PageRead, listed_in: Option<u64>) -> Response {
        let response = self.reading.page(&read).await.map(|mut page| {
            let after = page.gap.map_or(read.after, |gap| gap.to);
            let runs = split_into_runs(after, std::mem::take(&mut page.messages));
            let runs = Vec::from_iter(runs.into_iter().filter_map(|run| {
                Some(PageRun {
                    span: Span::of(&run)?,
                    run: Arc::new(EdgeRun::new(read.topic.clone(), run)),
                    last_deletion: page.last_deletion,
                })
            }));
            (page, runs)
        });
        let mut pages = self.pages.lock();
        if listed_in == Some(pages.generation)
            && let Some(call) = pages.calls.remove(&call_key(&read))
            && call.keeps_page
            && let Ok((_, runs)) = &response
        {
            let now = self.clock().now();
            for one in runs {
                pages
                    .cache
                    .insert(&read.topic, one.clone(), one.run.cost(), now);
            }
        }
        response
    }
}

#[cfg(test)]
mod tests;
