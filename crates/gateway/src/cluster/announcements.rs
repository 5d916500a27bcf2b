//! Announcements: records about a connection whose start and end are each published once.
//!
//! The node that has the connection publishes both. It also copies its records to the other storage
//! nodes, which publish the ends if it dies (`keeper`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fanfare_core::code::Code;
use fanfare_core::id::NodeId;
use fanfare_core::receipt::Refusal;
use fanfare_host::within;
use fanfare_rpc::inspect::{AdapterRequest, KnownNode};
use tokio::sync::{oneshot, watch};

use super::keeper::{Event, HEARTBEAT, PUBLISH, RETRY_DELAY, UPDATE, Update};
use super::{Cluster, decode, encode};

const LIST: &str = "announcements.list";

/// The memory for this node's records, and the overhead of each.
const MAX_BYTES: usize = 64 << 20;
const RECORD_OVERHEAD: usize = 256;
/// An update takes no further record once it has this many bytes.
const UPDATE_BYTES: usize = 256 << 10;

/// The announcements of this node whose end has not been published yet.
#[derive(Default)]
pub(super) struct Announced {
    records: BTreeMap<u64, Arc<str>>,
    /// Those whose connection has ended.
    ending: BTreeSet<u64>,
    bytes: usize,
    next_id: u64,
    /// Each keeper has one task, which alone removes it.
    keepers: BTreeMap<NodeId, Progress>,
    changed: watch::Sender<()>,
}

/// What a keeper has been sent.
#[derive(Default)]
struct Progress {
    sequence: u64,
    /// The first record that it lacks, and the earlier ones that it must remove.
    next_id: u64,
    removed: Vec<u64>,
}

impl Announced {
    fn remove(&mut self, id: u64) {
        self.bytes -= self
            .records
            .remove(&id)
            .map_or(0, |record| record.len() + RECORD_OVERHEAD);
        self.ending.remove(&id);
        for keeper in self
            .keepers
            .values_mut()
            .filter(|keeper| id < keeper.next_id)
        {
            keeper.removed.push(id);
        }
        self.changed.send_replace(());
    }

    /// Returns a keeper's next update, and whether more records follow. Returns `None`, and forgets
    /// the keeper, if there is nothing left to keep.
    fn next_update(&mut self, owner: u64, node: NodeId) -> Option<(Update, bool)> {
        let keeper = self.keepers.get_mut(&node)?;
        if self.records.is_empty() && keeper.removed.is_empty() {
            self.keepers.remove(&node);
            return None;
        }
        let removed = std::mem::take(&mut keeper.removed);
        let mut update = Update {
            owner,
            sequence: keeper.sequence,
            added: Vec::new(),
            removed,
        };
        keeper.sequence += 1;
        let mut bytes = 0;
        for (id, record) in self.records.range(keeper.next_id..) {
            if bytes >= UPDATE_BYTES {
                return Some((update, true));
            }
            bytes += record.len();
            keeper.next_id = id + 1;
            update.added.push((*id, Arc::clone(record)));
        }
        Some((update, false))
    }
}

/// An active announcement. Dropping it publishes the end.
pub(crate) struct Announcement {
    cluster: Cluster,
    id: u64,
    /// Closes once the start has been published.
    started: Option<oneshot::Receiver<()>>,
}

impl Drop for Announcement {
    fn drop(&mut self) {
        let (cluster, id) = (self.cluster.clone(), self.id);
        cluster.0.announced.lock().ending.insert(id);
        if let Some(started) = self.started.take()
            && !cluster.edge().deps().stop.is_cancelled()
        {
            self.cluster.spawn(async move {
                started.await.ok();
                cluster.publish_event(id, false).await;
                cluster.0.announced.lock().remove(id);
            });
        }
    }
}

impl Cluster {
    /// Publishes the start of `record` in the background.
    pub(crate) fn announce(&self, record: String) -> Result<Announcement, Refusal> {
        let mut announced = self.0.announced.lock();
        let (id, bytes) = (
            announced.next_id,
            announced.bytes + record.len() + RECORD_OVERHEAD,
        );
        if bytes > MAX_BYTES {
            let why = "this node has no room for more subscription events: try another one";
            return Err(Refusal::new(Code::Overloaded, why).retry_after(2_000));
        }
        (announced.next_id, announced.bytes) = (id + 1, bytes);
        announced.records.insert(id, record.into());
        announced.changed.send_replace(());
        drop(announced);
        self.start_keepers();
        let (cluster, (published, started)) = (self.clone(), oneshot::channel());
        self.spawn(async move {
            cluster.publish_event(id, true).await;
            drop(published);
        });
        Ok(Announcement {
            cluster: self.clone(),
            id,
            started: Some(started),
        })
    }

    /// Returns the active records of all nodes that contain a text.
    pub(crate) async fn announcements(&self, containing: &str) -> Result<Vec<String>, Refusal> {
        let responses = self
            .call_all::<Vec<String>>(encode(LIST, &containing))
            .await?;
        Ok(responses
            .into_iter()
            .flat_map(|(_, _, records)| records)
            .collect())
    }

    pub(super) fn serve_announcements(&self) {
        self.serve_keepers();
        self.serve(LIST, |cluster, containing: String| async move {
            let announced = cluster.0.announced.lock();
            let active = announced
                .records
                .iter()
                .filter(|(id, _)| !announced.ending.contains(id));
            let records = active.map(|(_, record)| record);
            records
                .filter(|record| record.contains(&containing))
                .cloned()
                .collect::<Vec<_>>()
        });
    }

    /// Retries until the event is stored. Other nodes help, because a draining node cannot publish.
    async fn publish_event(&self, id: u64, active: bool) {
        let Some(record) = self.0.announced.lock().records.get(&id).cloned() else {
            return;
        };
        let event = Event {
            owner: self.node().run,
            id,
            record,
            active,
        };
        let mut delay = RETRY_DELAY;
        while !self.clone().try_publish(event.clone()).await {
            for node in self.keepers() {
                if node.alive && self.call_keeper(node, encode(PUBLISH, &event)).await == Some(true)
                {
                    return;
                }
            }
            self.clock().sleep(delay).await;
            delay = (delay * 2).min(HEARTBEAT);
        }
    }

    /// Starts a task for each storage node that has none, and returns those nodes.
    fn start_keepers(&self) -> Vec<KnownNode> {
        let keepers = self.keepers();
        let mut announced = self.0.announced.lock();
        if !announced.records.is_empty() {
            for node in &keepers {
                announced.keepers.entry(node.id).or_insert_with(|| {
                    self.spawn(self.clone().update_keeper(node.id));
                    Progress::default()
                });
            }
        }
        keepers
    }

    async fn update_keeper(self, id: NodeId) {
        let mut changed = self.0.announced.lock().changed.subscribe();
        // This also finds the storage nodes that have joined since the last announcement.
        while let Some(node) = self.start_keepers().into_iter().find(|node| node.id == id) {
            changed.mark_unchanged();
            let Some((update, more)) = self.0.announced.lock().next_update(self.node().run, id)
            else {
                return;
            };
            let accepted = self.call_keeper(node, encode(UPDATE, &update)).await;
            if accepted != Some(true) {
                self.0
                    .announced
                    .lock()
                    .keepers
                    .insert(id, Progress::default());
                self.clock().sleep(RETRY_DELAY).await;
            } else if !more {
                within(self.clock(), HEARTBEAT, changed.changed()).await;
            }
        }
        self.0.announced.lock().keepers.remove(&id);
    }

    fn keepers(&self) -> Vec<KnownNode> {
        let mut nodes = self.node().nodes.direct();
        nodes.retain(|node| node.id != self.edge().deps().node);
        nodes
    }

    async fn call_keeper(&self, node: KnownNode, request: AdapterRequest) -> Option<bool> {
        decode(
            &self
                .node()
                .nodes
                .call(node.id, node, vec![request])
                .await
                .response,
        )
    }
}
