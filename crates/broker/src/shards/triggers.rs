//! The tasks that wake the supervisor: on a view change, on a role change, and on a timer.

use std::sync::Arc;
use std::time::Duration;

use fanfare_consensus::{GroupId, Role};
use fanfare_core::id::{ReplicaId, ShardId};
use tokio::sync::watch;

use super::{Msg, ShardsRef};
use crate::shared::Shared;

/// The interval between ticks of each led shard.
const TICK_INTERVAL: Duration = Duration::from_millis(250);

pub(super) fn follow_role(
    shared: &Shared,
    (shard, id): (ShardId, ReplicaId),
    mut role: watch::Receiver<Role>,
    me: &ShardsRef,
) {
    let me = me.clone();
    shared.spawn(async move {
        role.mark_changed();
        while role.changed().await.is_ok() {
            if me.cast(Msg::Role(shard)).is_err() {
                return;
            }
        }
        me.cast(Msg::Ended(shard, id)).ok();
    });
}

pub(super) fn follow_view(shared: &Shared, me: &ShardsRef) {
    let (mut view, me) = (shared.deps.view.clone(), me.clone());
    let follow = async move { while view.changed().await.is_ok() && me.cast(Msg::View).is_ok() {} };
    shared.spawn(follow);
}

/// Lists the replicas on disk once at startup, so that a removal interrupted by a crash is resumed.
pub(super) fn find_stored(shared: &Shared, me: &ShardsRef) {
    let (store, me) = (shared.deps.groups.store.clone(), me.clone());
    shared.deps.tasks().spawn(async move {
        match store.run_blocking(|store| store.replicas()).await {
            Ok(found) => {
                let shards = found.into_iter().filter_map(|(group, id)| match group {
                    GroupId::Shard(shard) => Some((shard, id)),
                    GroupId::Meta => None,
                });
                // A stopped supervisor removes nothing.
                me.cast(Msg::Stored(shards.collect())).ok();
            }
            Err(error) => tracing::error!(%error, "the stored replicas cannot be listed"),
        }
    });
}

pub(super) fn tick(shared: &Shared, me: &ShardsRef) {
    let (clock, me) = (Arc::clone(&shared.deps.groups.clock), me.clone());
    shared.spawn(async move {
        loop {
            clock.tick(TICK_INTERVAL).await;
            if me.cast(Msg::Tick).is_err() {
                return;
            }
        }
    });
}

/// Tells the supervisor whenever the write buffers reach their limit.
pub(super) fn follow_buffers(shared: &Shared, me: &ShardsRef) {
    let (storage, me) = (Arc::clone(&shared.storage), me.clone());
    shared.spawn(async move {
        loop {
            storage.full.notified().await;
            if me.cast(Msg::BuffersFull).is_err() {
                return;
            }
        }
    });
}
