//! The leader's end of a publish link.
//!
//! It reads drafts under a permit limit, writes their verdicts, and tracks which runs of each
//! stream and shard a `Reroute` has closed. The shard's actor decides the outcome of each draft.

use std::collections::{BTreeMap, VecDeque};
use std::iter;
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::holds::{Holds, Turn};
use fanfare_core::id::ShardId;
use fanfare_core::leader::{self, refusals};
use fanfare_core::link::{PublishReply, PublishRequest, Redirect, Verdict};
use fanfare_core::message::Ack;
use fanfare_core::name::TopicName;
use fanfare_core::receipt::Refusal;
use fanfare_rpc::peer::{PUBLISH_QUEUE, as_one_operation};
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_util::sync::CancellationToken;

use crate::metrics::Metrics;
use crate::quotas::Charge;

/// The maximum number of unanswered requests per link. At the limit, the link stops reading.
const MAX_IN_FLIGHT: u32 = 8_192;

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
    const MAX_ROWS: usize = 8 * MAX_IN_FLIGHT as usize;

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
    wake_writer: Notify,
    runs: Mutex<ClosedRuns>,
    /// The topics, per stream, whose later drafts are blocked behind a refused one.
    holds: Mutex<Holds<OrderKey>>,
    /// Cancelled when the edge stops reading responses.
    pub(crate) gone: CancellationToken,
    metrics: Arc<Metrics>,
}

#[derive(Default)]
struct Responses {
    queue: VecDeque<(PublishReply, OwnedSemaphorePermit)>,
    /// The number of tickets that have not been answered yet.
    open: usize,
    /// Set once no more requests can arrive.
    closed: bool,
}

impl PublishLink {
    pub(crate) fn new(metrics: Arc<Metrics>) -> Self {
        Self {
            responses: Mutex::default(),
            wake_writer: Notify::new(),
            runs: Mutex::default(),
            // A hold is needed only until the edge receives the refusal, so the in-flight limit
            // bounds their number.
            holds: Mutex::new(Holds::new(2 * MAX_IN_FLIGHT as usize)),
            gone: CancellationToken::new(),
            metrics,
        }
    }

    /// Reads requests until the edge disconnects. Those that are queued together for one shard go to
    /// `take` in one call, each with its ticket.
    pub(crate) async fn read(
        self: &Arc<Self>,
        mut drafts: mpsc::Receiver<PublishRequest>,
        now: impl Fn() -> Duration + Send,
        take: impl Fn(ShardId, Vec<Work>) + Send,
    ) {
        let slots = Arc::new(Semaphore::new(MAX_IN_FLIGHT as usize));
        let mut requests = Vec::new();
        loop {
            // Only a lone request may have to wait for its slot, so no accepted one is delayed.
            let room = slots.available_permits().clamp(1, PUBLISH_QUEUE);
            if drafts.recv_many(&mut requests, room).await == 0 {
                return;
            }
            let mut groups: BTreeMap<ShardId, Vec<Work>> = BTreeMap::new();
            let taken = Arc::clone(&slots).acquire_many_owned(requests.len() as u32);
            let Ok(mut taken) = taken.await else { return };
            let arrived = now();
            for (request, slot) in requests.drain(..).zip(iter::from_fn(|| taken.split(1))) {
                self.metrics.drafts.inc();
                let group = groups.entry(request.shard).or_default();
                group.push(self.accept(request, slot, arrived));
            }
            for (shard, works) in groups {
                take(shard, works);
            }
        }
    }

    /// Marks the end of the requests. The link closes once all of them are answered.
    pub(crate) fn close(&self) {
        self.responses.lock().closed = true;
        self.wake_writer.notify_one();
    }

    fn accept(
        self: &Arc<Self>,
        request: PublishRequest,
        slot: OwnedSemaphorePermit,
        now: Duration,
    ) -> Work {
        self.responses.lock().open += 1;
        let draft = request.draft;
        let open = PendingRequest {
            link: Arc::clone(self),
            slot,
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

    /// Accepts a request without running the read loop.
    #[cfg(test)]
    pub(crate) fn work(self: &Arc<Self>, request: PublishRequest, now: Duration) -> Work {
        let slots = Arc::new(Semaphore::new(1));
        let slot = slots.try_acquire_owned().expect("a slot of its own");
        self.accept(request, slot, now)
    }

    /// Writes responses until the link is closed and all requests are answered, or the edge
    /// disconnects.
    pub(crate) async fn write(self: Arc<Self>, verdicts: mpsc::Sender<PublishReply>) {
        let mut batch = VecDeque::new();
        loop {
            let done = {
                let mut responses = self.responses.lock();
                std::mem::swap(&mut batch, &mut responses.queue);
                responses.closed && responses.open == 0
            };
            let sending = async {
                while let Some((response, _slot)) = batch.pop_front() {
                    verdicts.send(response).await.ok()?;
                }
                Some(())
            };
            if as_one_operation(sending).await.is_none() {
                return self.gone.cancel();
            }
            if done {
                return;
            }
            self.wake_writer.notified().await;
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
    slot: OwnedSemaphorePermit,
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
        responses
            .queue
            .push_back((PublishReply { seq, verdict }, open.slot));
        drop(responses);
        link.wake_writer.notify_one();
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
