//! The leader's end of a publish link.
//!
//! It reads drafts up to a limit, returns their verdicts, and tracks which runs of each stream and
//! shard a `Reroute` has closed. The shard's actor decides the outcome of each draft. The link has no
//! task: the task that polls the verdicts also reads the drafts.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::holds::{Holds, Turn};
use fanfare_core::id::ShardId;
use fanfare_core::leader::{self, refusals};
use fanfare_core::link::{PublishReply, PublishRequest, Redirect, Verdict};
use fanfare_core::message::Ack;
use fanfare_core::name::TopicName;
use fanfare_core::publishing::Publishing;
use fanfare_core::receipt::Refusal;
use fanfare_rpc::batch::{Batches, MAX_COUNT};
use futures_util::stream::{self, StreamExt as _};
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::coop::poll_proceed;

use crate::metrics::Metrics;
use crate::quotas::Charge;

/// The maximum number of unanswered requests per link. At the limit, the link stops reading. It takes
/// four hung shards to fill a link.
const MAX_IN_FLIGHT: usize = 4 * Publishing::WINDOW;

/// The closed runs of one link.
#[derive(Debug, Default)]
struct ClosedRuns {
    /// The highest closed run of each (shard, stream).
    rows: BTreeMap<(ShardId, u64), u32>,
    /// The keys in insertion order, so that the oldest is evicted first.
    age: VecDeque<(ShardId, u64)>,
}

impl ClosedRuns {
    /// Far more than can be in flight, so that no request of an evicted run is still pending.
    const MAX_ROWS: usize = 4 * MAX_IN_FLIGHT;

    fn is_closed(&self, shard: ShardId, stream: u64, run: u32) -> bool {
        self.rows
            .get(&(shard, stream))
            .is_some_and(|closed| run <= *closed)
    }

    fn close(&mut self, shard: ShardId, stream: u64, run: u32) {
        let row = self.rows.entry((shard, stream)).or_insert_with(|| {
            self.age.push_back((shard, stream));
            run
        });
        *row = run.max(*row);
        if self.rows.len() > Self::MAX_ROWS
            && let Some(oldest) = self.age.pop_front()
        {
            self.rows.remove(&oldest);
        }
    }
}

/// The stream, run and topic within which drafts keep their order. The edge keeps the order across
/// runs, because it has received every refusal of one run before it starts the next.
type OrderKey = (u64, u32, TopicName);

/// One publish link, with the responses waiting to be sent to the edge.
pub(crate) struct PublishLink {
    responses: Mutex<Responses>,
    runs: Mutex<ClosedRuns>,
    /// The topics, per stream, whose later drafts are blocked behind a refused one.
    holds: Mutex<Holds<OrderKey>>,
    metrics: Arc<Metrics>,
}

#[derive(Default)]
struct Responses {
    queue: VecDeque<PublishReply>,
    /// The number of tickets that have not been answered yet.
    open: usize,
    /// The task that waits for verdicts.
    reader: Option<Waker>,
}

/// Counts a link as open until it is dropped.
struct OpenLink(Arc<PublishLink>);

impl Drop for OpenLink {
    fn drop(&mut self) {
        self.0.metrics.publish_links.dec();
    }
}

impl PublishLink {
    pub(crate) fn new(metrics: Arc<Metrics>) -> Self {
        Self {
            responses: Mutex::default(),
            runs: Mutex::default(),
            // A hold is needed only until the edge receives the refusal, so the in-flight limit
            // bounds their number.
            holds: Mutex::new(Holds::new(2 * MAX_IN_FLIGHT)),
            metrics,
        }
    }

    /// Returns the verdicts for `drafts`, which end once those have ended and are all answered. The
    /// requests of a batch that belong to one shard go to `take` in one call, each with its ticket.
    pub(crate) fn serve(
        self,
        drafts: Batches<PublishRequest>,
        now: impl Fn() -> Duration + Send + 'static,
        take: impl Fn(ShardId, Vec<Work>) + Send + 'static,
    ) -> Batches<PublishReply> {
        self.metrics.publish_links.inc();
        let (link, mut drafts) = (OpenLink(Arc::new(self)), drafts.fuse());
        let next = move |cx: &mut Context<'_>| {
            let OpenLink(link) = &link;
            loop {
                let mut responses = link.responses.lock();
                if !responses.queue.is_empty() {
                    let count = responses.queue.len().min(MAX_COUNT);
                    return Poll::Ready(Some(responses.queue.drain(..count).collect()));
                }
                let open = responses.open;
                if drafts.is_done() && open == 0 {
                    return Poll::Ready(None);
                }
                responses.reader = Some(cx.waker().clone());
                drop(responses);
                if drafts.is_done() || open >= MAX_IN_FLIGHT {
                    return Poll::Pending;
                }
                // A batch counts as one operation of the task, however many drafts it has.
                let budget = ready!(poll_proceed(cx));
                if let Some(requests) = ready!(drafts.poll_next_unpin(cx)) {
                    budget.made_progress();
                    link.accept_all(requests, now(), &take);
                }
            }
        };
        stream::poll_fn(next).boxed()
    }

    #[cfg(test)]
    pub(crate) fn take_verdicts(&self) -> VecDeque<PublishReply> {
        std::mem::take(&mut self.responses.lock().queue)
    }

    fn accept_all(
        self: &Arc<Self>,
        requests: Vec<PublishRequest>,
        now: Duration,
        take: impl Fn(ShardId, Vec<Work>),
    ) {
        self.metrics.drafts.add(requests.len() as u64);
        let mut groups: BTreeMap<ShardId, Vec<Work>> = BTreeMap::new();
        for request in requests {
            groups
                .entry(request.shard)
                .or_default()
                .push(self.accept(request, now));
        }
        for (shard, works) in groups {
            take(shard, works);
        }
    }

    /// Gives a request its ticket.
    pub(crate) fn accept(self: &Arc<Self>, request: PublishRequest, now: Duration) -> Work {
        self.responses.lock().open += 1;
        let draft = request.draft;
        let open = PendingRequest {
            link: Arc::clone(self),
            seq: request.seq,
            order_key: (request.stream, request.run, draft.topic.clone()),
            shard: request.shard,
            turn: Turn {
                number: request.seq,
                in_order: request.in_order,
                expects_response: draft.ack == Ack::Committed,
            },
        };
        Work {
            draft,
            probe: None,
            number: 0,
            ticket: Ticket {
                open: Some(open),
                proposed: false,
                byte_permits: None,
                charge: None,
            },
            arrived: now,
            deadline: now + Duration::from_millis(u64::from(request.timeout_ms)),
        }
    }
}

/// A draft and the ticket for its response.
pub(crate) type Work = leader::Work<Ticket>;

/// The obligation to answer one request exactly once.
///
/// A ticket that is dropped unanswered redirects its draft if it was not proposed, and reports an
/// unknown outcome if it was.
pub(crate) struct Ticket {
    open: Option<PendingRequest>,
    proposed: bool,
    /// The permits for the draft's memory, which the draft holds until it is answered.
    pub(crate) byte_permits: Option<OwnedSemaphorePermit>,
    /// What the draft adds to its tenant, which is in flight for as long.
    pub(crate) charge: Option<Charge>,
}

struct PendingRequest {
    link: Arc<PublishLink>,
    seq: u64,
    order_key: OrderKey,
    shard: ShardId,
    turn: Turn,
}

impl Ticket {
    /// Sends the final verdict.
    pub(crate) fn end(mut self, verdict: Verdict) {
        self.respond(verdict);
    }

    pub(crate) fn refuse(self, refusal: Refusal) {
        self.end(Verdict::Refused(refusal));
    }

    pub(crate) fn reroute(self, redirect: Redirect) {
        self.end(Verdict::Reroute(redirect));
    }

    fn respond(&mut self, verdict: Verdict) {
        let Some(open) = self.open.take() else { return };
        let (link, seq) = (open.link, open.seq);
        if let Verdict::Refused(refusal) = &verdict {
            link.holds.lock().note(&open.order_key, open.turn, refusal);
        }
        match &verdict {
            Verdict::Placed(receipt) => {
                link.metrics.placed.inc();
                if receipt.duplicate {
                    link.metrics.duplicates.inc();
                }
            }
            Verdict::Refused(refusal) if refusal.code == Code::OutcomeUnknown => {
                link.metrics.unknown.inc();
            }
            Verdict::Refused(refusal) => {
                if refusal.code == Code::StorageFull {
                    link.metrics.storage_full.inc();
                }
                link.metrics.refused.inc();
            }
            Verdict::Reroute(_) => {
                link.metrics.rerouted.inc();
                link.runs
                    .lock()
                    .close(open.shard, open.order_key.0, open.order_key.1);
            }
        }
        let mut responses = link.responses.lock();
        responses.open -= 1;
        responses.queue.push_back(PublishReply { seq, verdict });
        let reader = responses.reader.take();
        drop(responses);
        reader.into_iter().for_each(Waker::wake);
    }
}

impl leader::Ticket for Ticket {
    fn must_reroute(&self) -> bool {
        let closed = |open: &PendingRequest| {
            let runs = open.link.runs.lock();
            runs.is_closed(open.shard, open.order_key.0, open.order_key.1)
        };
        self.open.as_ref().is_some_and(closed)
    }

    fn check_order(&self) -> Result<(), Refusal> {
        let check =
            |open: &PendingRequest| open.link.holds.lock().admit(&open.order_key, open.turn);
        self.open.as_ref().map_or(Ok(()), check)
    }

    fn refuse_later(&self, refusal: &Refusal) {
        if let Some(open) = &self.open {
            open.link
                .holds
                .lock()
                .note(&open.order_key, open.turn, refusal);
        }
    }

    fn propose(&mut self) {
        self.proposed = true;
    }

    fn not_placed(&mut self) {
        self.proposed = false;
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        if self.open.is_none() {
            return;
        }
        let verdict = if self.proposed {
            let why = "the shard's leader stopped before the result was known";
            Verdict::Refused(refusals::unknown(why))
        } else {
            Verdict::Reroute(Redirect::default())
        };
        self.respond(verdict);
    }
}

#[cfg(test)]
mod tests;
