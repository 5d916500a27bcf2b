//! What a node tells its operator about its membership.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use fanfare_core::readiness::Store;
use fanfare_rpc::members::Stage;

use crate::Cluster;
use crate::key_digests::differs;
use crate::registration::Registration;

impl Cluster {
    /// Describes the nodes that this one cannot reach while it waits to join or register. The
    /// result is empty if it reaches them all.
    #[must_use]
    pub fn waits_for(&self) -> String {
        self.shared.waits_for()
    }

    /// Describes a suspected problem with this node's advertised address. Returns `None` if the
    /// node can reach itself there.
    #[must_use]
    pub fn address_warning(&self) -> Option<String> {
        self.shared.address_warning.borrow().clone()
    }

    /// Returns warnings for the operator, which can apply even if the node is ready.
    #[must_use]
    pub fn remarks(&self) -> Vec<String> {
        let shared = &self.shared;
        let waits = *shared.registration.borrow() == Registration::Pending;
        let full = waits && shared.deps.groups.store.log().store() == Store::Full;
        let full = full.then(|| {
            "its disk has less free space than `log.reserve`, which may be too little to join"
                .to_owned()
        });
        let join_error = shared.join_error.borrow().clone().filter(|_| waits);
        let foreign_seeds = shared.foreign_seeds.borrow().clone();
        let (access, views) = (shared.access_warning(), shared.view_warning());
        let moves = shared.blocked_moves.borrow().clone();
        let cold_copy = shared.awaits_hold().then(|| {
            "it runs on a cold copy, and starts its shards once a majority has recorded the hold"
                .to_owned()
        });
        let all = [
            full,
            cold_copy,
            join_error,
            foreign_seeds,
            self.old_cluster_warning(),
            self.grown_cluster_warning(),
            access,
            views,
            moves,
            fanfare_core::lost_shard::warning(&shared.newest_view()),
        ];
        let digests = &shared.deps.key_digests;
        let keys = digests
            .warnings(|own| shared.names_of_same_release(|beat| differs(own, &beat.key_digests)));
        all.into_iter().flatten().chain(keys).collect()
    }

    /// Returns a warning if this node is configured to be alone, although its cluster has grown.
    fn grown_cluster_warning(&self) -> Option<String> {
        let (cause, change) = if self.shared.config.is_single_node {
            (
                "it runs with `--single-node`",
                "Remove that flag, list all storage nodes in `seeds`",
            )
        } else if self.is_own_seed.load(Ordering::Relaxed) {
            (
                "its `seeds` name no other node",
                "List all storage nodes there",
            )
        } else {
            return None;
        };
        self.shared.newest_view().member_nodes().nth(1)?;
        Some(format!(
            "{cause}, so it could become a second cluster if it started without its data while the other \
             nodes are down. {change}, and restart it"
        ))
    }

    /// Returns the addresses of the other known nodes and of the seeds.
    #[must_use]
    pub fn others(&self) -> BTreeSet<String> {
        self.shared.others()
    }

    /// Returns true if this node is running and neither it nor any node that it reaches belongs to
    /// a cluster. [`Cluster::waits_for`] lists the nodes that it cannot reach.
    #[must_use]
    pub fn has_no_cluster(&self) -> bool {
        *self.shared.stage.borrow() == Some(Stage::Empty) && *self.shared.no_cluster.borrow()
    }
}
