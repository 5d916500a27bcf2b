//! Keeps a node that has lost its data directory from being a second cluster, if its seeds do not
//! lead to its old one. The old cluster keeps calling the node, and `core::old_cluster` decides.

use std::io;

use fanfare_core::old_cluster::Standing;
use fanfare_host::{read_file, replace_file};
use fanfare_rpc::callback::Callback;
use fanfare_rpc::members::Stage;

use crate::error::OldCluster;
use crate::{Admission, Cluster, InitError, StartError};

/// An empty file in the directory of a second cluster that had to stop. It only makes the next
/// start listen before it serves, which would needlessly delay every other restart.
const STOPPED_FILE: &str = "second-cluster";

impl Cluster {
    /// Records a call that has arrived at the peer port, if it comes from another cluster.
    pub fn note_caller(&self, callback: Callback) {
        let shared = &self.shared;
        let is_own = shared
            .member()
            .is_some_and(|me| me.cluster == callback.cluster);
        // Where nodes may not join, anybody may be able to reach the port.
        if !is_own && shared.config.admission == Admission::Open {
            self.callers.record(callback);
        }
    }

    /// Waits until this node has to stop because of its old cluster, and returns the reason.
    pub async fn wait_for_old_cluster(&self) -> StartError {
        let shared = &self.shared;
        loop {
            self.callers.arrived.notified().await;
            // An empty node whose seeds have a cluster learns more from them, and has its loss recorded.
            if self.has_no_cluster() {
                self.callers.check(shared).await;
                let old = self.prevailing(Standing::Waiting);
                if let Some(old) = old.filter(|_| self.has_no_cluster()) {
                    return StartError::OldCluster(old);
                }
            } else if let Err(why) = self.refuse_second_cluster().await {
                return why;
            }
            shared.deps.clock().sleep(shared.config.times.round).await;
        }
    }

    /// Listens for the old cluster if that has stopped this node's previous run. Call this after
    /// `start`, and before the node serves.
    pub async fn listen_if_stopped_before(&self) -> Result<(), StartError> {
        let shared = &self.shared;
        let read = shared.disk(|disk, dir| read_file(disk, &dir.join(STOPPED_FILE), 0));
        if read.await.is_err() {
            return Ok(());
        }
        self.listen().await;
        self.refuse_second_cluster().await?;
        let removed = shared.disk(|disk, dir| disk.remove(&dir.join(STOPPED_FILE)));
        warn_if_failed(removed.await);
        Ok(())
    }

    /// Fails if this empty node must not create a cluster with this number of `founders`.
    pub(crate) async fn check_founding(&self, founders: usize) -> Result<(), InitError> {
        // Several empty nodes that name each other as seeds are rarely an accident.
        if founders == 1 {
            self.listen().await;
        }
        self.callers.check(&self.shared).await;
        let old = self.prevailing(Standing::Founding);
        old.map_or(Ok(()), |old| Err(InitError::OldCluster(old)))
    }

    /// Returns a warning about another cluster that takes this node for its own.
    pub(crate) fn old_cluster_warning(&self) -> Option<String> {
        let shared = &self.shared;
        let own = shared.member().map(|me| me.cluster);
        let mut claims = self.callers.claims(shared.deps.clock().now()).into_iter();
        let found = claims.find(|one| Some(one.claim.cluster) != own)?;
        let OldCluster { member, others, .. } = found.cluster;
        Some(format!(
            "another cluster of the same name expects its node {member} at this node's address, and may \
             serve clients too. If that cluster is obsolete, stop its other nodes: {others}"
        ))
    }

    /// Waits until a cluster that knows this address would have called.
    async fn listen(&self) {
        let end = self.callers.since + self.shared.config.listen_time;
        self.shared.deps.clock().sleep_until(end).await;
    }

    async fn refuse_second_cluster(&self) -> Result<(), StartError> {
        let shared = &self.shared;
        if !matches!(self.stage(), Some(Stage::Member { .. })) {
            return Ok(());
        }
        self.callers.check(shared).await;
        let Some(old) = self.prevailing(Standing::Member(&shared.newest_view())) else {
            return Ok(());
        };
        let written =
            shared.disk(|disk, dir| replace_file(disk, dir, &dir.join(STOPPED_FILE), &[]));
        warn_if_failed(written.await);
        Err(StartError::SecondCluster(old))
    }

    fn prevailing(&self, standing: Standing<'_>) -> Option<OldCluster> {
        let clock = self.shared.deps.clock();
        let mut claims = self.callers.claims(clock.now()).into_iter();
        let found = claims.find(|one| one.claim.prevails(standing, clock.wall_ms()))?;
        Some(found.cluster)
    }
}

fn warn_if_failed(result: io::Result<()>) {
    if let Err(error) = result {
        tracing::warn!(%error, "failed to update the file `{STOPPED_FILE}` in the data directory");
    }
}
