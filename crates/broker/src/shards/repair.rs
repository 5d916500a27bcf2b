//! Rebuilds a shard after an operator has accepted the loss of its majority, and handles replicas
//! that cannot run.
//!
//! The first replica of the new group is created from the surviving copy, and replicas of the old
//! group stop.

use std::sync::Arc;
use std::time::Duration;

use fanfare_consensus::{
    GroupId, LogPosition, RebootstrapError, StartError, StateMachine as _, rebootstrap,
};
use fanfare_core::failures::Outage;
use fanfare_core::id::{ReplicaId, ShardId};
use fanfare_core::level;
use fanfare_core::shard::Entry;
use fanfare_core::view::{Repaired, View};

use super::{Msg, ShardsRef, State};
use crate::directory::LocalReplica;
use crate::machine::{EntryCodec, ShardMachine};
use crate::replica::Replica;
use crate::shared::Shared;

/// The delay before a replica that could not run is restarted.
const RESTART_DELAY: Duration = Duration::from_secs(5);

/// Creates the first replica of a repaired shard, unless it already exists. `shards` is the number
/// of shards in the cluster.
pub(super) async fn create_repaired_replica(
    shared: &Shared,
    shard: ShardId,
    repaired: Repaired,
    shards: u32,
) -> Result<(), StartError> {
    let group = GroupId::Shard(shard);
    let Repaired { from, to, .. } = repaired;
    let stored = |why: String| StartError::Stored(why);
    let store = &shared.deps.groups.store;
    let found = store
        .run_blocking(move |store| store.holds(group, to))
        .await;
    if found.map_err(|error| stored(error.to_string()))? {
        return Ok(());
    }
    let keys = shared.deps.options.max_keys(shards);
    let replica = Arc::new(Replica::new(shards, keys, &shared.storage));
    let machine = ShardMachine::new(&shared.deps.barriers, (shard, to), Arc::clone(&replica));
    let wall_ms = shared.deps.groups.clock.wall_ms();
    let view = shared.deps.view();
    // This is the new group's first entry, so that subscribers are notified of the loss.
    let repair = move |machine: &mut ShardMachine, at: LogPosition| {
        machine.salvage_rows()?;
        let mut apply = |command| {
            let entry = Entry {
                running_ms: 0,
                command,
            };
            machine.apply(at, Some(&entry));
        };
        // The other replicas get the result as a snapshot, so these commands can share one position.
        let updates = replica.read().before_repair(view.level, view.hooks.table());
        updates.into_iter().for_each(&mut apply);
        let command = replica.read().next_repair(wall_ms);
        apply(command);
        Ok(to)
    };
    let entries = Arc::new(EntryCodec);
    let founded = rebootstrap(&shared.deps.groups, group, from, machine, entries, repair).await;
    // The shard then counts as lost, so that it can be loaded from a snapshot or started empty.
    if let Some(error) = founded.as_ref().err().filter(|error| is_unusable(error)) {
        (shared.stopped_by_damage.lock()).insert(shard, (to, with_source(error)));
    }
    let founded = founded.map_err(|error| match error {
        RebootstrapError::Running(replica) => StartError::Running(replica),
        error @ (RebootstrapError::Nothing(_) | RebootstrapError::Stored { .. }) => {
            stored(with_source(&error))
        }
    })?;
    tracing::warn!(
        %shard, %from, %to, term = %founded.at.term, index = founded.at.index,
        "a shard restarts from this copy; data that only the other nodes had is lost"
    );
    Ok(())
}

/// Returns true if the copy itself is at fault, and not, for example, a full disk.
fn is_unusable(error: &RebootstrapError) -> bool {
    match error {
        RebootstrapError::Running(_) => false,
        RebootstrapError::Nothing(_) => true,
        RebootstrapError::Stored { source, .. } => source.kind() == std::io::ErrorKind::InvalidData,
    }
}

/// Formats an error and its source on one line.
fn with_source(error: &RebootstrapError) -> String {
    match std::error::Error::source(error) {
        Some(source) => format!("{error}: {source}"),
        None => error.to_string(),
    }
}

/// Removes the copy that a shard was repaired from. The new replica contains all its data.
pub(super) async fn drop_source(shared: &Shared, shard: ShardId, repaired: Repaired) {
    let (store, group) = (&shared.deps.groups.store, GroupId::Shard(shard));
    let from = repaired.from;
    let listed = store.run_blocking(|store| store.replicas()).await;
    let there = listed.is_ok_and(|all| all.contains(&(group, from)));
    if there && let Err(error) = store.remove(group, from).await {
        tracing::warn!(%shard, replica = %from, %error, "the copy that a shard was restarted from could not \
                                                         be deleted");
    }
}

impl State {
    /// Handles a replica that cannot run. It stays placed until it is restarted or the view
    /// replaces it.
    pub(super) fn on_start_failed(
        &mut self,
        shard: ShardId,
        id: ReplicaId,
        error: &StartError,
        me: &ShardsRef,
    ) {
        tracing::error!(%shard, replica = %id, %error, "a replica cannot run");
        let restart_at = match error {
            StartError::Lost(_) => None,
            StartError::Running(_) | StartError::Stored(_) | StartError::Config(_) => {
                let now = self.shared.deps.now();
                self.note_outage(shard, id, now);
                Some(now + RESTART_DELAY)
            }
        };
        self.failed.insert(id, restart_at);
        // Its replacement may already be in the view.
        self.on_view(me);
    }

    /// Tracks how long a replica has been unable to run, and eventually asks for a replacement,
    /// which the shard gets if it has a majority without this replica. Until the replacement votes,
    /// the files are kept and restarts continue.
    fn note_outage(&mut self, shard: ShardId, id: ReplicaId, now: Duration) {
        self.outages.retain(|_, outage| !outage.is_over(now));
        let outage = self.outages.entry(id).or_insert_with(|| Outage::new(now));
        let lasts = outage.record_failure(now);
        let view = self.shared.deps.view();
        let node = self.shared.deps.node;
        let lost = view.given_up.get(&shard).into_iter().flatten();
        // If this replica is itself a replacement, a third one would fail too.
        let is_successor = lost.into_iter().any(|replica| replica.node == node);
        let is_planned = view
            .shard(shard)
            .is_some_and(|row| row.replica_on(node) == Some(id));
        // Older versions give up a lost replica even if the others are not a majority.
        let may = view.level >= level::SUCCESSORS && is_planned && !is_successor;
        if may && lasts >= self.shared.deps.options.replace_after {
            tracing::error!(
                %shard, replica = %id, ?lasts,
                "a replica cannot run: another one will replace it"
            );
            self.shared.deps.mark_lost(node, vec![id]);
        }
    }

    /// Asks for a successor if a replica cannot read its rows, and cannot take a checkpoint either.
    /// The shard gets one if it has a majority without this replica, whose files are kept until then.
    pub(super) fn replace_if_rows_are_damaged(
        &self,
        shard: ShardId,
        id: ReplicaId,
        replica: &Replica,
    ) {
        let (view, node) = (self.shared.deps.view(), self.shared.deps.node);
        let row = view.shard(shard).filter(|row| row.replicas.len() > 1);
        if row.is_some_and(|row| row.replica_on(node) == Some(id))
            && replica.archive.has_damaged_rows()
        {
            self.shared.deps.mark_lost(node, vec![id]);
        }
    }

    /// Restarts the failed replicas whose delay has passed. A full volume may have free space by
    /// now.
    pub(super) fn restart_failed(&mut self, view: &View, now: Duration, me: &ShardsRef) {
        let placed = self.placed.iter().map(|(shard, id)| (*shard, *id));
        let is_due = |(shard, id): &(ShardId, ReplicaId)| {
            let due = self.failed.get(id).copied().flatten();
            let row = view.shard(*shard);
            due.is_some_and(|at| at <= now)
                && row.is_some_and(|row| row.present().any(|replica| replica.id == *id))
        };
        for (shard, id) in placed.filter(is_due).collect::<Vec<_>>() {
            self.failed.remove(&id);
            self.start(view, shard, id, me);
        }
    }

    /// Handles a replica that ended without being stopped, which means that its log is corrupt. The
    /// replica is marked as lost, and the metadata group replaces it once the loss is reported.
    pub(super) fn on_ended(&mut self, shard: ShardId, id: ReplicaId, me: &ShardsRef) {
        let local = self.shared.directory.get(shard);
        let Some(local) = local.filter(|local| local.id == id && !self.stopping) else {
            return;
        };
        drop(self.end_leadership(shard));
        self.shared.directory.remove(shard);
        let me = me.clone();
        let replica = Arc::clone(&local.replica);
        let ended = async move { local.group.give_up().await };
        self.shared
            .deps
            .tasks()
            .spawn_with_callback(ended, move |why| {
                let why = why.unwrap_or_else(|why| StartError::Stored(why.to_string()));
                // A stopped supervisor needs no replacement.
                me.cast(Msg::Started(shard, id, replica, Box::new(Err(why))))
                    .ok();
            });
    }

    /// Stops a replaced replica but keeps its files. A replica of a repaired group may hold
    /// messages that the operator gave up, and a lost replica may hold data that the others lack.
    pub(super) fn stop_and_keep_files(
        &mut self,
        shard: ShardId,
        local: LocalReplica,
        me: &ShardsRef,
    ) {
        drop(self.end_leadership(shard));
        self.shared.directory.remove(shard);
        let (id, me) = (local.id, me.clone());
        tracing::warn!(
            %shard, replica = %id,
            "this replica was replaced by another: it stops, and its files are kept"
        );
        let stop = async move { local.group.stop().await };
        self.shared
            .deps
            .tasks()
            .spawn_with_callback(stop, move |_| {
                // A stopped supervisor starts no more replicas.
                me.cast(Msg::Retired(shard, id)).ok();
            });
    }
}
