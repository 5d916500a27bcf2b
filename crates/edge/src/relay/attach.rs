//! Attaches relays to their leaders.
//!
//! Each shard with waiting relays has one task, which finds the leader and attaches them in
//! batches. It backs off while the shard has no leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::id::{NodeId, ShardId, Term};
use fanfare_core::outage::SILENCE;
use parking_lot::Mutex;

use super::Relays;
use super::link::Link;
use super::topic::Relay;

/// The longest delay between two attempts to find a leader.
const MAX_BACKOFF: Duration = Duration::from_secs(1);
/// The maximum number of relays in one batch.
const BATCH: usize = 1_000;

/// The links to leaders, and the relays that are waiting to be attached.
#[derive(Default)]
pub(super) struct Attacher {
    links: Mutex<BTreeMap<NodeId, Arc<Link>>>,
    shards: Mutex<BTreeMap<ShardId, Waiting>>,
    /// Relays that were created while the view had no shards.
    unrouted: Mutex<Vec<Arc<Relay>>>,
    /// When each shard's leader last sent anything but a redirect, or the shard last had no relay.
    heard: Mutex<BTreeMap<ShardId, Duration>>,
}

#[derive(Default)]
struct Waiting {
    relays: Vec<Arc<Relay>>,
    running: bool,
    failures: u32,
    /// The number of batches taken so far.
    batch_count: u64,
    /// The value of `batch_count` at the last failure. The relays of a batch fail together, and
    /// count as one failure.
    last_failed_batch: Option<u64>,
}

impl Attacher {
    pub(super) fn links(&self) -> Vec<Arc<Link>> {
        self.links.lock().values().cloned().collect()
    }

    #[cfg(any(test, feature = "testing"))]
    pub(super) fn attachments(&self) -> usize {
        self.links().iter().map(|link| link.attachments()).sum()
    }

    /// Records that the shard's leader has responded. A refusal counts, because the leader would give
    /// every other node the same one.
    pub(super) fn note_heard(&self, shard: ShardId, now: Duration) {
        self.heard.lock().insert(shard, now);
    }

    /// Resets the shard's backoff after a successful attachment.
    pub(super) fn succeeded(&self, shard: ShardId) {
        if let Some(waiting) = self.shards.lock().get_mut(&shard) {
            waiting.failures = 0;
        }
    }

    /// Increases the shard's backoff after a failed attachment.
    pub(super) fn failed(&self, shard: ShardId) {
        let mut shards = self.shards.lock();
        let waiting = shards.entry(shard).or_default();
        if waiting.last_failed_batch.replace(waiting.batch_count) != Some(waiting.batch_count) {
            waiting.failures += 1;
        }
    }

    fn take(&self, shard: ShardId) -> Option<(Vec<Arc<Relay>>, u32)> {
        let mut shards = self.shards.lock();
        let waiting = shards.get_mut(&shard)?;
        if waiting.relays.is_empty() {
            waiting.running = false;
            return None;
        }
        waiting.batch_count += 1;
        let batch = waiting.relays.len().min(BATCH);
        Some((waiting.relays.drain(..batch).collect(), waiting.failures))
    }

    fn requeue(&self, shard: ShardId, relays: Vec<Arc<Relay>>) {
        let mut shards = self.shards.lock();
        let waiting = shards.entry(shard).or_default();
        waiting.failures += 1;
        waiting.relays.extend(relays);
    }
}

impl Relays {
    /// Queues a relay to be attached at its topic's leader.
    pub(super) fn queue_attach(self: &Arc<Self>, relay: &Arc<Relay>) {
        let Some(shard) = self.state.directory.shard_of(relay.topic()) else {
            self.attacher.unrouted.lock().push(relay.clone());
            return;
        };
        let mut shards = self.attacher.shards.lock();
        let waiting = shards.entry(shard).or_default();
        waiting.relays.push(relay.clone());
        if !std::mem::replace(&mut waiting.running, true) {
            self.state.deps.tracker.spawn(self.clone().attach(shard));
        }
    }

    /// Returns the shards that have relays, but whose leaders have been silent.
    pub(crate) fn silent_shards(&self, now: Duration) -> BTreeSet<ShardId> {
        let view = Arc::clone(&self.state.deps.view.borrow());
        let mut quiet: BTreeSet<ShardId> = view.shards.iter().map(|row| row.id).collect();
        let mut heard = self.attacher.heard.lock();
        quiet.retain(|shard| now >= *heard.entry(*shard).or_insert(now) + SILENCE);
        drop(heard);
        let mut silent = BTreeSet::new();
        for worker in &self.workers {
            let rows = worker.rows.lock();
            for relay in rows.values() {
                if quiet.is_empty() {
                    break;
                }
                let shard = view.shard_of(relay.topic());
                let shard = shard.filter(|shard| quiet.contains(shard) && !relay.is_refused());
                silent.extend(shard.and_then(|shard| quiet.take(&shard)));
            }
        }
        for unused in quiet {
            self.attacher.note_heard(unused, now);
        }
        silent
    }

    /// Retries the relays whose shard was not known.
    pub(crate) fn retry_unrouted(self: &Arc<Self>) {
        let unrouted = std::mem::take(&mut *self.attacher.unrouted.lock());
        for relay in unrouted {
            self.queue_attach(&relay);
        }
    }

    async fn attach(self: Arc<Self>, shard: ShardId) {
        let deps = self.state.deps.clone();
        while let Some((relays, failures)) = self.attacher.take(shard) {
            if deps.stop.is_cancelled() {
                return;
            }
            if let Some(backoff) = backoff(failures, deps.rng.next_u64()) {
                tokio::select! {
                    biased;
                    () = deps.stop.cancelled() => return,
                    () = deps.clock.sleep(backoff) => {}
                }
            }
            let link = self.leader_link(shard, failures).await;
            let attach = |(link, term): (Arc<Link>, Term)| {
                link.attach(shard, term, &relays, deps.clock.now())
            };
            let attached = link.is_some_and(attach);
            if !attached {
                self.attacher.requeue(shard, relays);
            }
        }
    }

    /// Returns the link to the shard's leader, and the term in which it leads. After repeated failures,
    /// it asks the replicas first.
    async fn leader_link(
        self: &Arc<Self>,
        shard: ShardId,
        failures: u32,
    ) -> Option<(Arc<Link>, Term)> {
        let directory = &self.state.directory;
        if failures > 1 || directory.leader(shard).is_none() {
            directory.seek(shard).await;
        }
        let known = directory.known_leader(shard);
        let leader = known.leader?;
        let peer = directory.peer(leader)?;
        let mut links = self.attacher.links.lock();
        if let Some(link) = links.get(&leader).filter(|link| !link.is_over()) {
            return Some((link.clone(), known.term));
        }
        let link = Link::open(self, leader, &peer);
        links.insert(leader, link.clone());
        Some((link, known.term))
    }
}

/// Returns the delay before the next attempt: none before the first failure, and then exponential
/// backoff from 25 ms to [`MAX_BACKOFF`] with up to 50% jitter.
fn backoff(failures: u32, random: u64) -> Option<Duration> {
    let doublings = failures.checked_sub(1)?;
    let full = Duration::from_millis(25)
        .saturating_mul(1 << doublings.min(10))
        .min(MAX_BACKOFF);
    Some(full - full.mul_f64((random % 1_000) as f64 / 2_000.0))
}

#[cfg(test)]
mod tests;
