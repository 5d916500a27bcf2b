//! The leader's end of a delivery link.
//!
//! Requests from the edge are forwarded to the shards, and messages from topics are sent to the
//! edge as its credit allows. When a link closes, all its attachments end.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use fanfare_core::attach::{LinkId, SendQueue};
use fanfare_core::coalescing::Coalescing;
use fanfare_core::fair::{Pool, PrefixLimit, Tenants, Usage};
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::link::{Attach, AttachId, EdgeMessage, Ended, LeaderMessage};
use fanfare_core::name::TopicName;
use fanfare_host::Clock;
use fanfare_rpc::peer::as_one_operation;
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_util::sync::CancellationToken;

/// The limit of live and requested attachments per link, above which its reserve begins.
const MAX_ATTACHMENTS: u64 = 1 << 20;
/// The per-link limit on requests in flight to shards, and on responses that the edge has not read.
const MAX_REQUESTS: usize = 4_096;
/// The maximum number of messages taken from the send queue at once.
const MAX_BATCH: usize = 64;
/// The interval between digests.
const DIGEST_INTERVAL: Duration = Duration::from_secs(1);

/// The link to one edge. Topics put messages in its send queue, and a task sends them.
pub(crate) struct DeliveryLink {
    pub(crate) id: LinkId,
    edge: NodeId,
    queue: Mutex<SendQueue>,
    wake_writer: Notify,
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
            wake_writer: Notify::new(),
            drained: Notify::new(),
            closed,
            usage: Mutex::new(Attachments::default().usage()),
        }
    }

    /// Modifies the send queue, then wakes the writer.
    pub(crate) fn put<R>(&self, put: impl FnOnce(&mut SendQueue) -> R) -> R {
        let result = put(&mut self.queue.lock());
        self.wake_writer.notify_one();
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

    /// Sends queued messages, and a digest of each shard every second, until the edge disconnects.
    pub(crate) async fn write(
        self: Arc<Self>,
        to_edge: mpsc::Sender<LeaderMessage>,
        clock: Arc<dyn Clock>,
    ) {
        let mut digest_at = clock.now() + DIGEST_INTERVAL;
        let mut digest_timer = clock.sleep_until(digest_at);
        let mut coalescing = Coalescing::default();
        loop {
            let now = clock.now();
            let (are_digests, messages) = self.take(now >= digest_at);
            if are_digests {
                digest_at = now + DIGEST_INTERVAL;
                digest_timer = clock.sleep_until(digest_at);
            } else {
                coalescing.record(messages.len());
            }
            self.drained.notify_one();
            if messages.is_empty() {
                tokio::select! { biased;
                    () = self.closed.cancelled() => return self.flush(&to_edge),
                    () = to_edge.closed() => break,
                    () = self.wake_writer.notified() => {}
                    // The timer is replaced, because a finished future must not be polled again.
                    () = &mut digest_timer => digest_timer = clock.sleep_until(digest_at),
                }
                if coalescing.should_wait() {
                    // Tokio runs a woken task next. Without this, each message would pass through
                    // the link and the relay alone, although other publishers are ready.
                    tokio::task::yield_now().await;
                }
            }
            if !as_one_operation(self.send(&to_edge, messages)).await {
                break;
            }
        }
        self.closed.cancel();
    }

    /// Returns false if the link closes before all the messages are sent.
    async fn send(
        &self,
        to_edge: &mpsc::Sender<LeaderMessage>,
        messages: Vec<LeaderMessage>,
    ) -> bool {
        for message in messages {
            let is_sent = tokio::select! { biased;
                // Try the send first, so that closing does not lose a message already taken from
                // the send queue.
                sent = to_edge.send(message) => sent.is_ok(),
                () = self.closed.cancelled() => false,
            };
            if !is_sent {
                return false;
            }
        }
        true
    }

    /// Sends as much as fits in the channel before the link closes, so that the edge gets its
    /// redirects.
    fn flush(&self, to_edge: &mpsc::Sender<LeaderMessage>) {
        // The closure keeps the send queue unlocked while a message is sent.
        let next = || self.queue.lock().next_message();
        while let Some(message) = next() {
            if to_edge.try_send(message).is_err() {
                return;
            }
        }
    }

    /// Returns whether the next messages are digests, and the messages.
    ///
    /// Digests overtake runs, so that load cannot starve them. They never overtake responses,
    /// because they count the attachments that the edge knows about.
    fn take(&self, digests_due: bool) -> (bool, Vec<LeaderMessage>) {
        let mut queue = self.queue.lock();
        if digests_due && queue.responses_waiting() == 0 {
            return (true, queue.digests().collect());
        }
        let next = std::iter::from_fn(|| queue.next_message());
        (false, next.take(MAX_BATCH).collect())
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
