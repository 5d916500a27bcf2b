//! Reads and changes the metadata of a dev cluster through one of its nodes, so that tests can
//! control shard placement.

use std::sync::Arc;

use anyhow::{Context as _, Result};
use fanfare_consensus::Status;
use fanfare_core::id::NodeId;
use fanfare_core::view::{Command, Outcome, View};

use super::Cluster;

impl Cluster {
    /// Returns the newest view that node `at`, counted from 0, has applied. Fails if the node is
    /// not running or has not joined yet.
    pub fn view(&self, at: usize) -> Result<Arc<View>> {
        let handle = self.slot(at)?.host.lock().metadata()?;
        Ok(Arc::clone(&handle.view().borrow()))
    }

    /// Returns the metadata leader according to node `at`.
    pub fn metadata_leader(&self, at: usize) -> Result<NodeId> {
        let handle = self.slot(at)?.host.lock().metadata()?;
        handle.leader().context("no leader is known")
    }

    /// Returns the status of the metadata group according to node `at`.
    pub fn metadata_status(&self, at: usize) -> Result<Status> {
        Ok(self.slot(at)?.host.lock().metadata()?.status())
    }

    /// Proposes a command to the metadata group through node `at`, and blocks until it has a
    /// result.
    pub fn propose(&self, at: usize, command: &Command) -> Result<Outcome> {
        self.slot(at)?.host.lock().propose(command)
    }
}
