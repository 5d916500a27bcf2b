//! Reads pages of history for sessions and polls. Readers that are behind on the same topic share
//! the calls, and the runs with their encodings.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::gap::Page;
use fanfare_core::link::Run;
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_core::receipt::Refusal;
use fanfare_core::relay::{PageCache, Span, page_may_reach};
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
/// A page, and the run into which its messages were moved.
type Response = Result<(Page, Option<PageRun>), Refusal>;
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
    /// The page after its position, whose messages were moved into the run.
    Page(Page, Option<PageRun>),
    /// The run of another page, which may begin before its position.
    Run(PageRun),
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
                        return Ok(Loaded::Run(run.clone()));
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
            match response {
                Ok((page, run)) if after == at && run.as_ref().is_none_or(is_current) => {
                    return Ok(Loaded::Page(page, run));
                }
                Ok((_, Some(run))) if run.serves(at, deletion) => return Ok(Loaded::Run(run)),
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
            let run = Run {
                after: page.gap.map_or(read.after, |gap| gap.to),
                messages: std::mem::take(&mut page.messages),
            };
            let run = Span::of(&run).map(|span| PageRun {
                span,
                run: Arc::new(EdgeRun::new(read.topic.clone(), run)),
                last_deletion: page.last_deletion,
            });
            (page, run)
        });
        let mut pages = self.pages.lock();
        if listed_in == Some(pages.generation)
            && let Some(call) = pages.calls.remove(&call_key(&read))
            && call.keeps_page
            && let Ok((_, Some(page))) = &response
        {
            let (bytes, now) = (page.run.cost(), self.clock().now());
            pages.cache.insert(&read.topic, page.clone(), bytes, now);
        }
        response
    }
}

#[cfg(test)]
mod tests;
