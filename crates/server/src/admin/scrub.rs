//! Runs the scrubs that operators request. A scrub can take hours, so a request only raises a
//! counter, and the caller polls until a scrub that began after its request has finished.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use fanfare_consensus::{GroupId, Store};
use fanfare_core::code::Code;
use fanfare_core::id::ReplicaId;
use fanfare_core::level;
use fanfare_core::receipt::Refusal;
use fanfare_rpc::storage::ScrubStatus;

use super::storage::StorageAdmin;

/// How long a scrub waits for replicas that are starting, such as after a restart of the node.
const REPLICA_START_TIMEOUT: Duration = Duration::from_secs(30);
const REPLICA_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Maximum number of problems in a response. The rest are only counted.
const MAX_PROBLEMS: usize = 100;

impl StorageAdmin {
    /// Requests a scrub. One that is running does not count, because it may have passed a file
    /// before the operator deleted a message in it.
    pub(super) fn request_scrub(&self) -> Result<ScrubStatus, Refusal> {
        let level = self.handle.view().borrow().level;
        if level < level::ON_DISK {
            let why = format!(
                "a scrub needs feature level {}, and the cluster is at level {level}: run `fanfare \
                 cluster upgrade`",
                level::ON_DISK
            );
            return Err(Refusal::new(Code::NotReady, why));
        }
        self.scrubs.0.send_modify(|state| state.requested += 1);
        Ok(self.scrub_status())
    }

    pub(super) fn scrub_status(&self) -> ScrubStatus {
        let state = self.scrubs.0.borrow().clone();
        let held = self.broker.status();
        let scrubbed = held.iter().filter(|row| {
            let began = state.began_wall_ms;
            began.is_some() && row.scrubbed_wall_ms >= began
        });
        let mut status = ScrubStatus::default();
        status.generation = self.handle.identity().generation;
        (status.requested, status.finished) = (state.requested, state.finished);
        status.replicas = u32::try_from(held.len()).unwrap_or(u32::MAX);
        status.scrubbed = u32::try_from(scrubbed.count()).unwrap_or(u32::MAX);
        status.problems = state.problems;
        status
    }

    /// Runs the requested scrubs until it is cancelled. One scrub serves all earlier requests.
    pub(crate) async fn run_scrubs(self) {
        let scrubs = &self.scrubs.0;
        let mut changes = scrubs.subscribe();
        loop {
            let due = changes.wait_for(|state| state.requested > state.finished);
            let Ok(requested) = due.await.map(|state| state.requested) else {
                return;
            };
            scrubs.send_modify(|state| state.began_wall_ms = Some(self.clock.wall_ms()));
            let mut problems = self.scrub().await;
            tracing::info!(problems = problems.len(), "a requested scrub has finished");
            if problems.len() > MAX_PROBLEMS {
                let more = problems.split_off(MAX_PROBLEMS).len();
                problems.push(format!("and {more} more problems"));
            }
            scrubs.send_modify(|state| {
                (state.finished, state.began_wall_ms) = (requested, None);
                state.problems = problems;
            });
        }
    }

    /// Scrubs all running replicas, and returns what could not be verified or erased.
    async fn scrub(&self) -> Vec<String> {
        let running = self.wait_for_replicas().await;
        let failed = self.broker.scrub().await.into_iter();
        let failed = failed.map(|(shard, why)| format!("shard {shard}: {why}"));
        let mut problems: Vec<String> = failed.collect();
        let listed = self.store.run_blocking(move |s| unscrubbed(s, &running));
        match listed.await {
            Ok(found) => problems.extend(found),
            Err(error) => problems.push(format!("cannot list the data directory: {error}")),
        }
        problems
    }

    /// Waits until this node runs the replicas that the view gives it. Returns those that run; the
    /// broker reports the others as problems.
    async fn wait_for_replicas(&self) -> BTreeSet<ReplicaId> {
        let node = self.handle.identity().node;
        let end = self.clock.now().saturating_add(REPLICA_START_TIMEOUT);
        loop {
            let held = self.broker.status();
            let running: BTreeSet<ReplicaId> = held.iter().map(|row| row.replica).collect();
            let view = self.handle.view().borrow().clone();
            let mut placed = view.shards.iter().filter_map(|row| row.replica_on(node));
            if placed.all(|id| running.contains(&id)) || self.clock.now() >= end {
                return running;
            }
            self.clock.sleep(REPLICA_CHECK_INTERVAL).await;
        }
    }
}

/// Describes the directories that may hold messages, and that a scrub of the `running` replicas
/// does not reach. This blocks.
fn unscrubbed(store: &Store, running: &BTreeSet<ReplicaId>) -> io::Result<Vec<String>> {
    let mut found = Vec::new();
    for dir in store.set_aside_dirs()? {
        found.push(format!(
            "{} has files that may hold deleted messages: delete them once you no longer need them",
            dir.display()
        ));
    }
    for (group, replica) in store.replicas()? {
        if group != GroupId::Meta && !running.contains(&replica) {
            found.push(format!(
                "{} was not scrubbed: its replica was replaced, or was not running. Run this again \
                 once `fanfare cluster status --wait 5m` succeeds. A replica that a repair replaced \
                 is kept until you delete this directory, with the node stopped",
                store.replica_dir(group, replica).display()
            ));
        }
    }
    Ok(found)
}
