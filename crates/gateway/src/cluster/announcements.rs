//! Announcements: records about a connection whose start and end are each published once.
//!
//! This is the shell of their owner, which publishes both and updates the keepers
//! (`fanfare_core::keeper`).

use fanfare_core::code::Code;
use fanfare_core::id::NodeId;
use fanfare_core::keeper::{HEARTBEAT, Owner, RETRY_DELAY};
use fanfare_core::receipt::Refusal;
use fanfare_host::within;
use fanfare_rpc::inspect::{AdapterRequest, KnownNode};
use tokio::sync::{oneshot, watch};

use super::keeper::{Event, PUBLISH, UPDATE, UpdateRequest};
use super::{Cluster, decode, encode};

const LIST: &str = "announcements.list";

/// The announcements of this node, and the signal of their changes.
#[derive(Default)]
pub(super) struct Announced {
    owner: Owner,
    changed: watch::Sender<()>,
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
        cluster.0.announced.lock().owner.end(id);
        if let Some(started) = self.started.take()
            && !cluster.edge().deps().stop.is_cancelled()
        {
            self.cluster.spawn(async move {
                started.await.ok();
                cluster.publish_event(id, false).await;
                let mut announced = cluster.0.announced.lock();
                announced.owner.remove(id);
                announced.changed.send_replace(());
            });
        }
    }
}

impl Cluster {
    /// Publishes the start of `record` in the background.
    pub(crate) fn announce(&self, record: String) -> Result<Announcement, Refusal> {
        let mut announced = self.0.announced.lock();
        let Some(id) = announced.owner.add(record.into()) else {
            let why = "this node has no room for more subscription events: try another one";
            return Err(Refusal::new(Code::Overloaded, why).retry_after(2_000));
        };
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
            announced
                .owner
                .active()
                .filter(|record| record.contains(&containing))
                .cloned()
                .collect::<Vec<_>>()
        });
    }

    /// Retries until the event is stored. Other nodes help, because a draining node cannot publish.
    async fn publish_event(&self, id: u64, active: bool) {
        let Some(record) = self.0.announced.lock().owner.record(id) else {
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
        for node in &keepers {
            if announced.owner.add_keeper(node.id) {
                self.spawn(self.clone().update_keeper(node.id));
            }
        }
        keepers
    }

    async fn update_keeper(self, id: NodeId) {
        let mut changed = self.0.announced.lock().changed.subscribe();
        // This also finds the storage nodes that have joined since the last announcement.
        while let Some(node) = self.start_keepers().into_iter().find(|node| node.id == id) {
            changed.mark_unchanged();
            let run = self.node().run;
            let Some((update, more)) = self.0.announced.lock().owner.next_update(run, id) else {
                return;
            };
            let request = encode(UPDATE, &UpdateRequest(update));
            if self.call_keeper(node, request).await != Some(true) {
                self.0.announced.lock().owner.restart_keeper(id);
                self.clock().sleep(RETRY_DELAY).await;
            } else if !more {
                within(self.clock(), HEARTBEAT, changed.changed()).await;
            }
        }
        self.0.announced.lock().owner.remove_keeper(id);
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
