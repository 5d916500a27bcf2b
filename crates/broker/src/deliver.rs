//! The leader's end of a delivery link.
//!
//! Requests from the edge are forwarded to the shards, and messages from topics are sent to the
//! edge as its credit allows. When a link closes, all its attachments end.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use fanfare_core::attach::{LinkId, SendQueue};
use fanfare_core::fair::{Pool, PrefixLimit, Tenants, Usage};
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::link::{Attach, AttachId, EdgeMessage, Ended, LeaderMessage, Live};
use fanfare_core::name::TopicName;
use fanfare_host::{Cancelled, Clock};
use fanfare_rpc::batch::{Batches, MAX_BYTES, MAX_COUNT, gathered};
use futures_util::task::AtomicWaker;
use futures_util::{FutureExt as _, StreamExt as _, stream};
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_util::sync::CancellationToken;

/// The limit of live and requested attachments per link, above which its reserve begins.
const MAX_ATTACHMENTS: u64 = 1 << 20;
/// The per-link limit on requests in flight to shards, and on responses that the edge has not read.
const MAX_REQUESTS: usize = 4_096;
/// The interval between digests.
const DIGEST_INTERVAL: Duration = Duration::from_secs(1);

/// The link to one edge. Topics put messages in its send queue, and the task that polls
/// [`Self::outgoing`] takes them from there.
pub(crate) struct DeliveryLink {
    pub(crate) id: LinkId,
    edge: NodeId,
    queue: Mutex<SendQueue>,
    writer: AtomicWaker,
    drained: Notify,
    closed: CancellationToken,
    /// The link's attachments, as of the edge's last message.
    usage: Mutex<Usage>,
}

/// The delivery links of a node.
#[derive(Default)]
pub(crate) struct DeliveryLinks(Mutex<Vec<Weak<DeliveryLink>>>);

impl DeliveryLinks {
    pub(crate) fn add(&self, link: &Arc<DeliveryLink>) {
        let mut all = self.0.lock();
        all.retain(|link| link.strong_count() > 0);
        all.push(Arc::downgrade(link));
    }

    /// Describes the attachments of the open link that has the most.
    pub(crate) fn fullest(&self) -> Usage {
        let all = self.0.lock();
        let links = all.iter().filter_map(Weak::upgrade);
        let open = links.filter(|link| !link.closed.is_cancelled());
        let usages = open.map(|link| link.usage.lock().clone());
        let fullest = usages.max_by_key(|usage| usage.fill.used);
        fullest.unwrap_or_else(|| Attachments::default().usage())
    }
}

/// The destination of the requests from edges.
pub(crate) trait Shards: Send + Sync + 'static {
    /// Starts an attachment. The response goes to the link's send queue.
    fn attach(&self, link: &Arc<DeliveryLink>, request: AttachRequest);
    /// Ends attachments of one shard.
    fn detach(&self, link: LinkId, shard: ShardId, gone: Vec<(TopicName, AttachId)>);
}

/// An attach request, with the permit that limits the number of requests in flight.
pub(crate) struct AttachRequest {
    pub(crate) attach: Attach,
    pub(crate) slot: OwnedSemaphorePermit,
}

impl DeliveryLink {
    pub(crate) fn new(id: LinkId, edge: NodeId, closed: CancellationToken) -> Self {
        Self {
            id,
            edge,
            queue: Mutex::new(SendQueue::default()),
            writer: AtomicWaker::new(),
            drained: Notify::new(),
            closed,
            usage: Mutex::new(Attachments::default().usage()),
        }
    }

    /// Modifies the send queue, then wakes the writer.
    pub(crate) fn put<R>(&self, put: impl FnOnce(&mut SendQueue) -> R) -> R {
        let result = put(&mut self.queue.lock());
        self.writer.wake();
        result
    }

    /// Reads messages from the edge until it disconnects or the link closes, then ends its
    /// attachments.
    ///
    /// Attach requests wait for a permit before they go to their shards. They do not block other
    /// messages from the edge.
    pub(crate) async fn read(
        self: Arc<Self>,
        mut messages: mpsc::Receiver<EdgeMessage>,
        shards: Arc<dyn Shards>,
        tenants: impl Fn() -> Tenants + Send,
    ) {
        let mut attachments = Attachments::default();
        let mut waiting = VecDeque::new();
        let slots = Arc::new(Semaphore::new(MAX_REQUESTS));
        loop {
            let next = !waiting.is_empty();
            let slot = async {
                self.wait_for_drain().await;
                Arc::clone(&slots).acquire_owned().await
            };
            let message = tokio::select! { biased;
                () = self.closed.cancelled() => None,
                Ok(slot) = slot, if next => {
                    if let Some(attach) = waiting.pop_front() {
                        shards.attach(&self, AttachRequest { attach, slot });
                    }
                    continue;
                }
                message = messages.recv() => message,
            };
            for id in self.queue.lock().take_ended() {
                attachments.rows.remove(&id);
            }
            match message {
                None => break,
                Some(EdgeMessage::Credit(bytes)) => self.put(|queue| queue.credit(bytes)),
                Some(EdgeMessage::Detach(ids)) => {
                    self.detach(&mut attachments, &ids, &*shards);
                    // An edge detaches and retries a stalled request, so keep only the latest
                    // attempt.
                    waiting.retain(|request: &Attach| attachments.rows.contains_key(&request.id));
                }
                Some(EdgeMessage::Attach(requests)) => {
                    attachments.limit.set_tenants(&tenants());
                    let Some(taken) = self.register(&mut attachments, requests) else {
                        break;
                    };
                    waiting.extend(taken);
                }
            }
            *self.usage.lock() = attachments.usage();
        }
        self.closed.cancel();
        tracing::debug!(link = self.id.0, edge = %self.edge, "a delivery link ended");
        for (shard, gone) in attachments.by_shard() {
            shards.detach(self.id, shard, gone);
        }
    }

    /// Registers the requests that fit within the limit and rejects the others. Returns `None` if
    /// the edge has violated the protocol.
    fn register(
        &self,
        attachments: &mut Attachments,
        mut requests: Vec<Attach>,
    ) -> Option<Vec<Attach>> {
        for Attach {
            id, shard, topic, ..
        } in &requests
        {
            if attachments.rows.contains_key(id) {
                tracing::warn!(edge = %self.edge, id = id.0, "an attachment ID was used twice");
                return None;
            }
            if attachments.admit(topic) {
                attachments.rows.insert(*id, (*shard, topic.clone()));
            } else {
                self.put(|queue| queue.end(*id, Ended::Overloaded));
            }
        }
        requests.retain(|request| attachments.rows.contains_key(&request.id));
        Some(requests)
    }

    fn detach(&self, attachments: &mut Attachments, ids: &[AttachId], shards: &dyn Shards) {
        let mut gone = Attachments::default();
        for id in ids {
            self.put(|queue| queue.detach(*id));
            if let Some(row) = attachments.rows.remove(id) {
                gone.rows.insert(*id, row);
            }
        }
        for (shard, gone) in gone.by_shard() {
            shards.detach(self.id, shard, gone);
        }
    }

    /// Waits until the number of unread responses is below the limit. This applies backpressure to
    /// an edge that sends requests but does not read.
    async fn wait_for_drain(&self) {
        loop {
            let drained = self.drained.notified();
            if self.queue.lock().responses_waiting() < MAX_REQUESTS || self.closed.is_cancelled() {
                return;
            }
            tokio::select! { biased;
                () = self.closed.cancelled() => return,
                () = drained => {}
            }
        }
    }

    /// Returns the queued messages, and a digest of each shard every second. Once the link has closed,
    /// they end after those that are still queued, so that the edge gets its redirects. Dropping
    /// them closes the link.
    pub(crate) fn outgoing(self: Arc<Self>, clock: Arc<dyn Clock>) -> Batches<LeaderMessage> {
        let (mut closed, guard) = (
            Cancelled::new(&self.closed),
            self.closed.clone().drop_guard(),
        );
        let (mut digest_timer, mut are_digests_due) = (clock.tick(DIGEST_INTERVAL), false);
        let next = move |cx: &mut Context<'_>| {
            let _closes_link = &guard;
            // This is read first, because the last messages are queued before the link closes.
            let is_closed = closed.poll_unpin(cx).is_ready();
            while digest_timer.poll_unpin(cx).is_ready() {
                (digest_timer, are_digests_due) = (clock.tick(DIGEST_INTERVAL), true);
            }
            let mut queue = self.queue.lock();
            let messages = take(&mut queue, &mut are_digests_due);
            if !messages.is_empty() {
                self.drained.notify_one();
                return Poll::Ready(Some(messages));
            }
            if is_closed {
                return Poll::Ready(None);
            }
            self.writer.register(cx.waker());
            Poll::Pending
        };
        gathered(stream::poll_fn(next).boxed())
    }
}

/// Takes the next batch from a send queue.
///
/// Digests overtake runs, so that load cannot starve them. They never overtake responses, because
/// they count the attachments that the edge knows about.
fn take(queue: &mut SendQueue, are_digests_due: &mut bool) -> Vec<LeaderMessage> {
    let (mut messages, mut bytes) = (Vec::new(), 0);
    if *are_digests_due && queue.responses_waiting() == 0 {
        *are_digests_due = false;
        messages.extend(queue.digests());
    }
    while messages.len() < MAX_COUNT
        && bytes < MAX_BYTES
        && let Some(message) = queue.next_message()
    {
        bytes += cost(&message);
        messages.push(message);
    }
    messages
}

fn cost(message: &LeaderMessage) -> u64 {
    match message {
        LeaderMessage::Run(_, run, _) => run.cost(),
        LeaderMessage::Attached(attached) => match &attached.live {
            Live::Yes(run) => run.cost(),
            Live::No => 0,
        },
        LeaderMessage::Ended(..) | LeaderMessage::Digest { .. } => 0,
    }
}

/// The shard and topic of each attachment on a link.
struct Attachments {
    rows: BTreeMap<AttachId, (ShardId, TopicName)>,
    limit: PrefixLimit,
}

impl Default for Attachments {
    fn default() -> Self {
        Self {
            rows: BTreeMap::new(),
            limit: PrefixLimit::new(MAX_ATTACHMENTS),
        }
    }
}

fn holders(rows: &BTreeMap<AttachId, (ShardId, TopicName)>) -> impl Iterator<Item = (&str, u64)> {
    rows.values().map(|(_, topic)| (topic.as_str(), 1))
}

impl Attachments {
    fn admit(&mut self, topic: &TopicName) -> bool {
        let (used, rows) = (self.rows.len() as u64, &self.rows);
        let admitted = self.limit.admit(topic.as_str(), 1, used, || holders(rows));
        admitted.is_ok()
    }

    fn usage(&mut self) -> Usage {
        let (used, rows) = (self.rows.len() as u64, &self.rows);
        self.limit.usage(Pool::Attachments, used, || holders(rows))
    }

    fn by_shard(self) -> BTreeMap<ShardId, Vec<(TopicName, AttachId)>> {
        let mut shards: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (id, (shard, topic)) in self.rows {
            shards.entry(shard).or_default().push((topic, id));
        }
        shards
    }
}

#[cfg(test)]
mod tests;
