//! The shell of `fanfare_core::keeper::Keeper`: its requests, its timers, and the publishing of
//! announcements.

use std::sync::Arc;

use fanfare_core::keeper::{KeeperAction, RETRY_DELAY, Records, Update};
use fanfare_core::receipt::Refusal;
use fanfare_edge::Edge;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, StreamExt as _};
use serde::{Deserialize, Serialize};

use super::{Cluster, encode};

pub(super) const UPDATE: &str = "announcements.update";
pub(super) const PUBLISH: &str = "announcements.publish";
const IS_ALIVE: &str = "announcements.is_alive";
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

/// An update as it travels between nodes.
#[derive(Serialize, Deserialize)]
pub(super) struct UpdateRequest(#[serde(with = "UpdateFields")] pub(super) Update);

#[derive(Serialize, Deserialize)]
#[serde(remote = "Update")]
struct UpdateFields {
    owner: u64,
    sequence: u64,
    added: Vec<(u64, Arc<str>)>,
    removed: Vec<u64>,
}

impl Cluster {
    pub(crate) fn set_announcer(&self, announcer: impl Announcer) {
        self.0.announcer.get_or_init(|| Box::new(announcer));
        self.serve(UPDATE, |cluster, UpdateRequest(update)| async move {
            let (owner, now) = (update.owner, cluster.clock().now());
            let updated = cluster.0.keeper.lock().on_update(update, now);
            if updated.is_new {
                cluster.spawn(cluster.clone().keep_copy(owner));
            }
            updated.is_accepted
        });
        self.serve(PUBLISH, Self::try_publish);
    }

    /// A node without an announcer keeps no copies, but counts towards a keeper's majority.
    pub(super) fn serve_keepers(&self) {
        self.serve(IS_ALIVE, |cluster, owner: u64| async move {
            let now = cluster.clock().now();
            owner == cluster.node().run || cluster.0.keeper.lock().has_heard_from(owner, now)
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

    async fn keep_copy(self, owner: u64) {
        let check = || self.0.keeper.lock().check(owner, self.clock().now());
        let mut step = check();
        loop {
            step = match step {
                KeeperAction::CheckAt(time) => {
                    self.clock().sleep_until(time).await;
                    check()
                }
                KeeperAction::Ask => self.ask_about(owner).await,
                KeeperAction::PublishEnds(records) => {
                    self.publish_ends(owner, records).await;
                    KeeperAction::CheckAt(self.clock().now() + RETRY_DELAY)
                }
                KeeperAction::Stop => return,
            };
        }
    }

    async fn ask_about(&self, owner: u64) -> KeeperAction {
        let responses = self.call_all::<bool>(encode(IS_ALIVE, &owner)).await;
        let responses = responses.into_iter().flatten();
        let responses = responses.map(|(id, _, is_alive)| (id, is_alive)).collect();
        let storage = self.node().nodes.direct();
        let storage: Vec<_> = storage.iter().map(|node| node.id).collect();
        let mut keeper = self.0.keeper.lock();
        keeper.on_responses(owner, &responses, &storage, self.clock().now())
    }

    /// Stops at the first failure, so that the owner is checked again before the next attempt.
    async fn publish_ends(&self, owner: u64, records: Records) {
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
            self.0.keeper.lock().on_end_published(owner, id);
        }
    }
}
