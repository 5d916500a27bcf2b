//! Keeps copies of other nodes' announcements, and publishes their ends when such a node dies.
//!
//! Every storage node is a keeper. All use the same idempotency keys, so an end is stored once
//! without an election.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::receipt::Refusal;
use fanfare_edge::Edge;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, StreamExt as _};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{Cluster, encode};

pub(super) const UPDATE: &str = "announcements.update";
pub(super) const PUBLISH: &str = "announcements.publish";
const IS_ALIVE: &str = "announcements.is_alive";

/// An owner updates its copies at least this often, and is presumed dead after `SILENCE`.
pub(super) const HEARTBEAT: Duration = Duration::from_secs(4);
const SILENCE: Duration = Duration::from_secs(20);
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(500);
const CONCURRENT_PUBLISHES: usize = 256;

/// Turns announcements into messages.
pub(crate) trait Announcer: Send + Sync + 'static {
    /// Publishes the start or the end of `record`, with `key` as the idempotency key. The message
    /// must be the same on every node.
    fn publish<'a>(
        &'a self,
        edge: &'a Edge,
        record: &'a str,
        active: bool,
        key: &'a str,
    ) -> BoxFuture<'a, Result<(), Refusal>>;
}

/// The start or the end of an announcement.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Event {
    /// The run of the node that made the announcement, and its number there.
    pub(super) owner: u64,
    pub(super) id: u64,
    pub(super) record: Arc<str>,
    pub(super) active: bool,
}

/// A change to a copy.
#[derive(Serialize, Deserialize)]
pub(super) struct Update {
    pub(super) owner: u64,
    /// The number of updates that precede this one. 0 replaces the copy.
    pub(super) sequence: u64,
    pub(super) added: Vec<(u64, Arc<str>)>,
    pub(super) removed: Vec<u64>,
}

/// The copy of each owner. Each has one task, which alone removes it.
pub(super) type Copies = Mutex<BTreeMap<u64, OwnerCopy>>;

#[derive(Default)]
pub(super) struct OwnerCopy {
    records: BTreeMap<u64, Arc<str>>,
    sequence: u64,
    updated: Duration,
}

impl Cluster {
    pub(crate) fn set_announcer(&self, announcer: impl Announcer) {
        self.0.announcer.get_or_init(|| Box::new(announcer));
        self.serve(UPDATE, |cluster, update| async move {
            cluster.update_copy(update)
        });
        self.serve(PUBLISH, Self::try_publish);
    }

    /// A node without an announcer keeps no copies, but counts towards a keeper's majority.
    pub(super) fn serve_keepers(&self) {
        self.serve(IS_ALIVE, |cluster, owner: u64| async move {
            let is_recent = |copy: &OwnerCopy| cluster.clock().now() < copy.updated + SILENCE / 2;
            owner == cluster.node().run
                || cluster.0.copies.lock().get(&owner).is_some_and(is_recent)
        });
    }

    /// Publishes an event through this node. Returns false if it must be tried again.
    pub(super) async fn try_publish(self, event: Event) -> bool {
        let Some(announcer) = self.0.announcer.get() else {
            return false;
        };
        let Event {
            owner,
            id,
            record,
            active,
        } = event;
        let key = format!("announcement-{owner:x}-{id}-{active}");
        match announcer.publish(self.edge(), &record, active, &key).await {
            Ok(()) => true,
            Err(why) if why.is_retryable() => false,
            Err(why) => {
                tracing::warn!(
                    code = why.code.as_str(),
                    detail = why.detail,
                    "a subscription event was refused"
                );
                true
            }
        }
    }

    /// Returns false if an earlier update is missing, so that the owner must start again.
    fn update_copy(&self, update: Update) -> bool {
        let mut copies = self.0.copies.lock();
        let copy = copies.entry(update.owner).or_insert_with(|| {
            self.spawn(self.clone().keep_copy(update.owner));
            OwnerCopy::default()
        });
        copy.updated = self.clock().now();
        if update.sequence == 0 {
            copy.records.clear();
        } else if update.sequence != copy.sequence {
            return false;
        }
        copy.sequence = update.sequence + 1;
        copy.records.extend(update.added);
        for id in update.removed {
            copy.records.remove(&id);
        }
        true
    }

    async fn keep_copy(self, owner: u64) {
        loop {
            let (deadline, is_empty) = self.with_copy(owner, |copy| {
                (copy.updated + SILENCE, copy.records.is_empty())
            });
            if self.clock().now() < deadline {
                self.clock().sleep_until(deadline).await;
                continue;
            }
            if is_empty {
                break;
            }
            match self.is_alive(owner).await {
                // The copy is outdated. The owner replaces it when it reaches this node again.
                Some(true) => break,
                Some(false) => self.publish_ends(owner).await,
                None => {}
            }
            self.clock().sleep(RETRY_DELAY).await;
        }
        self.0.copies.lock().remove(&owner);
    }

    /// Asks all nodes about an owner. Returns `None` if this node may be the one that is cut off.
    async fn is_alive(&self, owner: u64) -> Option<bool> {
        let responses = self.call_all::<bool>(encode(IS_ALIVE, &owner)).await.ok()?;
        let storage = self.node().nodes.direct();
        let reached = storage
            .iter()
            .filter(|node| responses.iter().any(|(id, ..)| *id == node.id));
        let is_alive = responses.iter().any(|(_, _, is_alive)| *is_alive);
        (is_alive || reached.count() * 2 > storage.len()).then_some(is_alive)
    }

    /// Stops at the first failure, so that the owner is checked again before the next attempt.
    async fn publish_ends(&self, owner: u64) {
        let records = self.with_copy(owner, |copy| {
            copy.sequence = 0;
            copy.records.clone()
        });
        let publish = |(id, record)| {
            let published = self.clone().try_publish(Event {
                owner,
                id,
                record,
                active: false,
            });
            async move { published.await.then_some(id) }
        };
        let mut results = stream::iter(records)
            .map(publish)
            .buffer_unordered(CONCURRENT_PUBLISHES)
            .boxed();
        while let Some(Some(id)) = results.next().await {
            self.with_copy(owner, |copy| copy.records.remove(&id));
        }
    }

    fn with_copy<T>(&self, owner: u64, act: impl FnOnce(&mut OwnerCopy) -> T) -> T {
        act(self.0.copies.lock().entry(owner).or_default())
    }
}
