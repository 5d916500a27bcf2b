//! Repairs the metadata group after an operator accepts the loss of its majority.
//!
//! One node recreates the group from its own copy, and the other nodes detect this and join the new
//! group. Nodes that the cluster has continued without exit.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fanfare_consensus::{
    Group, GroupConfig, GroupId, Identity, IdentityError, LogPosition, RebootstrapError,
    rebootstrap,
};
use fanfare_core::id::{NodeId, ReplicaId};
use fanfare_core::repair::{Copies, Copy};
use fanfare_core::shard::At;
use fanfare_core::view::{NodeState, Outcome, Refusal, StoreState, View};
use fanfare_rpc::members::CallError;
use futures_util::future::BoxFuture;
use futures_util::future::join_all;
use tokio::sync::watch;

use crate::machine::CommandCodec;
use crate::registration::Registration;
use crate::shared::{Member, Shared};
use crate::{ClusterHandle, HintError, MetaMachine, Routes, StartError};

/// After this many rounds without a leader, the node asks the others whether the group was
/// recreated without it.
const LEADERLESS_ROUNDS: u32 = 3;

/// The reason why a repair of the metadata group failed. The old copy is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum RepairError {
    #[error("the metadata group is not running here")]
    NoGroup,
    #[error("the copy of this node cannot be used")]
    Copy(#[source] RebootstrapError),
    /// The new group was created but did not start. Restart the node.
    #[error("the new group failed to start")]
    Start(#[source] fanfare_consensus::StartError),
    /// The new group is running, but the saved copy of the view is out of date.
    #[error("the copy of the cluster state could not be saved")]
    Hint(#[source] HintError),
}

impl ClusterHandle {
    /// Returns the newest view that this node knows, applied or not. Without a metadata leader,
    /// that may only be the saved copy.
    #[must_use]
    pub fn newest_view(&self) -> Arc<View> {
        self.shared().newest_view()
    }

    /// Asks every node that is not given up which replicas it stores. The result has the nodes that
    /// responded, including this one.
    pub async fn survey(&self) -> BTreeMap<NodeId, Copies> {
        let shared = self.shared();
        let me = self.identity().node;
        let view = shared.newest_view();
        let others = view
            .member_nodes()
            .map(|node| node.id)
            .filter(|id| *id != me && view.may_have_data(*id));
        let calls = others.map(|id| async move { (id, shared.ask_copies(id).await) });
        let responses = join_all(calls).await.into_iter();
        let reported = responses.filter_map(|(id, response)| Some((id, response.ok()?)));
        let mut all: BTreeMap<NodeId, Copies> = reported.collect();
        if let Ok(own) = shared.copies().await {
            all.insert(me, own);
        }
        all
    }

    /// Recreates the metadata group from this node's copy, and marks the `lost` nodes as having
    /// lost their data. Returns the new view, and the group elects a leader soon after.
    ///
    /// Call this only at an operator's request, and after a survey.
    pub fn repair_meta(
        &self,
        lost: BTreeSet<NodeId>,
    ) -> BoxFuture<'_, Result<Arc<View>, RepairError>> {
        Box::pin(self.rebuild_meta(lost))
    }

    async fn rebuild_meta(&self, lost: BTreeSet<NodeId>) -> Result<Arc<View>, RepairError> {
        let shared = self.shared();
        let _one = shared.adoption.lock().await;
        let old = shared.group.send_replace(None);
        let old = old.ok_or(RepairError::NoGroup)?;
        let from = old.replica();
        old.stop().await;
        let begun = shared
            .recreate_group(from, self.identity().node, lost)
            .await;
        // If the repair failed, restart the old replica before returning the error.
        let replica = begun.as_ref().map_or(from, |(replica, _)| *replica);
        let group = shared.start_group(replica).await;
        let group = group.map_err(RepairError::Start)?;
        shared.group.send_replace(Some(group));
        let (replica, view) = begun.map_err(RepairError::Copy)?;
        tracing::warn!(
            %from, to = %replica, version = view.version,
            "the metadata group restarts from this copy; data that only the other nodes had is lost"
        );
        let written = shared.write_hint(true, &view).await;
        written.map_err(RepairError::Hint)?;
        shared.run(Arc::clone(shared).drop_older(replica));
        Ok(view)
    }
}

impl Shared {
    /// Lists this node's stored replicas of all groups, whether or not they are running.
    pub(crate) async fn copies(&self) -> Result<Copies, CallError> {
        let failed = |what: &dyn std::fmt::Display| CallError::Unreachable(what.to_string());
        let listed = self.stored_replicas().await;
        let listed = listed.map_err(|error| failed(&error))?;
        let Copies {
            copies: running,
            mut damaged,
        } = self.deps.copies.borrow().clone();
        let meta = self.group();
        let store = &self.deps.groups.store;
        damaged.extend(store.lost().into_iter().map(|(_, replica)| replica));
        let copy = |(group, replica): (GroupId, ReplicaId)| {
            let last = store.last_entry(replica);
            let last = last.map(|LogPosition { term, index }| At { term, index });
            let shard = match group {
                GroupId::Meta => None,
                GroupId::Shard(shard) => Some(shard),
            };
            let (voters, serves) = match (shard, &meta) {
                (None, Some(meta)) if meta.replica() == replica => {
                    let status = meta.status();
                    (
                        status.voters,
                        status.role.serves && meta.has_quorum_contact(),
                    )
                }
                (None, _) => (Vec::new(), false),
                (Some(_), _) => {
                    let row = running.iter().find(|copy| copy.replica == replica);
                    row.map_or((Vec::new(), false), |row| (row.voters.clone(), row.serves))
                }
            };
            Copy {
                shard,
                replica,
                last,
                voters,
                serves,
            }
        };
        let copies = listed.into_iter().map(copy).collect();
        Ok(Copies { copies, damaged })
    }

    /// Returns this node's newest metadata replica that has data. `given` is the replica that the
    /// last known view assigns to this node, whose directory may be missing.
    pub(crate) async fn stored_meta(
        &self,
        given: Option<ReplicaId>,
    ) -> Result<Option<ReplicaId>, StartError> {
        let store = self.deps.groups.store.clone();
        let found = self.disk(move |_, dir| {
            let find = || {
                let mut metas = store.replicas()?;
                metas.retain(|(group, _)| *group == GroupId::Meta);
                let last = metas.last().map(|(_, replica)| *replica);
                metas.extend(given.map(|replica| (GroupId::Meta, replica)));
                metas.sort_unstable();
                for (group, replica) in metas.iter().rev() {
                    if store.holds(*group, *replica)? {
                        return Ok(Some(*replica));
                    }
                }
                Ok(last)
            };
            find().map_err(IdentityError::at(dir))
        });
        Ok(found.await?)
    }

    async fn ask_copies(&self, node: NodeId) -> Result<Copies, CallError> {
        let target = self.deps.routes.node(node).ok_or(CallError::NoAnswer)?;
        let envelope = self.envelope(node).ok_or(CallError::NoAnswer)?;
        // Ask even if its heartbeats are missing. A node that responds is not lost, and may have
        // the best copy.
        let request = self.dial(&target.address).copies(envelope);
        self.await_response(request).await
    }

    /// Creates the first replica of the new group, and returns it with its view.
    async fn recreate_group(
        &self,
        from: ReplicaId,
        node: NodeId,
        lost: BTreeSet<NodeId>,
    ) -> Result<(ReplicaId, Arc<View>), RebootstrapError> {
        let (published, view) = watch::channel(Arc::new(View::empty()));
        let machine = MetaMachine::new(published, Routes::default());
        let commands = Arc::new(CommandCodec);
        let found = move |machine: &mut MetaMachine, _| {
            let repaired = machine.repair(node, &lost);
            repaired.map_err(std::io::Error::other)
        };
        let groups = &self.deps.groups;
        let begun = rebootstrap(groups, GroupId::Meta, from, machine, commands, found).await?;
        let view = Arc::clone(&view.borrow());
        Ok((begun.replica, view))
    }

    /// Starts this node's replica of the metadata group.
    pub(crate) async fn start_group(
        &self,
        replica: ReplicaId,
    ) -> Result<Group<MetaMachine>, fanfare_consensus::StartError> {
        let machine = MetaMachine::new(self.views.clone(), self.deps.routes.clone())
            .recording(Arc::clone(&self.changes));
        let config = GroupConfig {
            group: GroupId::Meta,
            replica,
            ..self.config.group.clone()
        };
        let commands = Arc::new(CommandCodec);
        Box::pin(Group::start(config, &self.deps.groups, machine, commands)).await
    }

    /// Removes this node's replicas of earlier metadata groups, once `replica` has a leader and has
    /// applied the new group's state.
    pub(crate) async fn drop_older(self: Arc<Self>, replica: ReplicaId) {
        loop {
            let Some(group) = self.group().filter(|group| group.replica() == replica) else {
                return;
            };
            if group.status().applied > 0 && group.role().borrow().leader.is_some() {
                break;
            }
            self.deps.clock().sleep(self.config.times.round).await;
        }
        let listed = self.stored_replicas().await.unwrap_or_default();
        let older = listed.into_iter();
        let older = older.filter(|(group, id)| *group == GroupId::Meta && *id < replica);
        for (group, id) in older {
            match self.deps.groups.store.remove(group, id).await {
                Ok(()) => {
                    tracing::info!(replica = %id, "a replica of the former metadata group was removed")
                }
                Err(error) => {
                    tracing::warn!(replica = %id, %error, "the files of a former replica could not be removed")
                }
            }
        }
    }

    /// Returns the newest view of any other node, if it is newer than this node's.
    async fn newer_view(&self, me: Member) -> Option<Arc<View>> {
        let known = self.newest_view().version;
        let targets = self.deps.routes.nodes().into_iter();
        let others = targets.filter(|target| target.node != me.node);
        let calls = others.map(|target| async move {
            let envelope = self.envelope(target.node)?;
            let view = self.dial(&target.address).view(envelope);
            self.await_response(view).await.ok()
        });
        let views = join_all(calls).await.into_iter().flatten();
        let newest = views.max_by_key(|view| view.version)?;
        (newest.version > known && newest.cluster == me.cluster).then_some(newest)
    }

    /// Registers this start again, to clear a record of a missing disk. It does nothing until the
    /// node is registered.
    async fn register_again(&self, identity: Identity) {
        if *self.registration.borrow() != Registration::Done {
            return;
        }
        let started = self.started(identity);
        match self.propose(&started, self.config.times.propose).await {
            Ok(Outcome::Refused(refusal)) => {
                tracing::warn!(%refusal, "this node is still recorded as lost")
            }
            Ok(_) => tracing::info!("this node was recorded as lost, and is now known to be back"),
            Err(error) => tracing::debug!(%error, "this node is still recorded as lost"),
        }
    }

    /// Makes the node exit, because the cluster has continued without it.
    async fn exit_excluded(&self, view: Arc<View>, refusal: Refusal) {
        tracing::error!(%refusal, version = view.version, "the cluster continued without this node");
        // Save the view so that the next start is refused immediately. Otherwise other abandoned
        // nodes could accept it.
        if let Err(error) = self.write_hint(true, &view).await {
            tracing::warn!(%error, "the copy of the cluster state could not be saved");
        }
        self.registration.send_modify(|run| {
            *run = match run {
                Registration::Done | Registration::Evicted(_) => Registration::Evicted(refusal),
                Registration::Pending | Registration::Refused(_) | Registration::Copied(_) => {
                    Registration::Refused(refusal)
                }
            };
        });
    }

    /// Switches from the old metadata group to the recreated one.
    async fn switch_group(&self, replica: ReplicaId, view: Arc<View>) {
        let _one = self.adoption.lock().await;
        tracing::warn!(%replica, version = view.version, "the metadata group restarted from a copy: following \
                                                          it");
        // Write the hint first, so that a start after a crash finds the new replica.
        if let Err(error) = self.write_hint(false, &view).await {
            tracing::warn!(%error, "the copy of the cluster state could not be saved");
            return;
        }
        if let Some(old) = self.group.send_replace(None) {
            old.stop().await;
        }
        match self.start_group(replica).await {
            Ok(group) => drop(self.group.send_replace(Some(group))),
            Err(error) => {
                tracing::error!(%error, "the new metadata group failed to start: restart this node");
            }
        }
    }
}

/// Returns the reason why the view excludes `node`, if it does. Exclusion is permanent.
pub(crate) fn eviction_reason(view: &View, node: NodeId) -> Option<Refusal> {
    match view.nodes.get(&node) {
        Some(_) if view.missed.contains(&node) => None,
        Some(row) if row.state == NodeState::Gone => Some(Refusal::NodeGone { node }),
        Some(row) if row.store != StoreState::ReadWrite => Some(Refusal::DataLoss { node }),
        // The id was assigned once, and its row has since been dropped.
        None if node.0 < view.next_node => Some(Refusal::UnknownNode { node }),
        Some(_) | None => None,
    }
}

/// Watches for a metadata group that was recreated or has continued without this node, until it is
/// cancelled.
pub(crate) async fn follow(shared: Arc<Shared>, identity: Identity) {
    let (mut quiet, mut last) = (0, 0);
    loop {
        shared.deps.clock().tick(shared.config.times.round).await;
        let (Some(group), Some(me)) = (shared.group(), shared.member()) else {
            continue;
        };
        let known = shared.newest_view();
        if eviction_reason(&known, me.node).is_some() {
            // The node already knows, and is exiting.
            continue;
        }
        // Another process started with this node's name on an empty disk, but this is the real
        // node.
        if known.missed.contains(&me.node) {
            shared.register_again(identity).await;
        }
        let own = known.version;
        let reported = shared.heartbeats.lock().values().map(|one| one.view).max();
        let newest = reported.unwrap_or(0);
        // A replica that no longer receives the log may still believe that it has a leader.
        let stands = newest > own && own == last;
        last = own;
        let led = group.role().borrow().leader.is_some();
        quiet = if led && !stands { 0 } else { quiet + 1 };
        // Only a repair raises the view version by this much.
        let left_behind = newest > own.saturating_add(View::REPAIR_STEP / 2);
        if quiet < LEADERLESS_ROUNDS && !left_behind {
            continue;
        }
        quiet = 0;
        let Some(view) = shared.newer_view(me).await else {
            continue;
        };
        let given = view.meta_on(me.node);
        if view.missed.contains(&me.node) {
            shared.register_again(identity).await;
        }
        if let Some(refusal) = eviction_reason(&view, me.node) {
            shared.exit_excluded(view, refusal).await;
        } else if let Some(replica) = given.filter(|replica| *replica > group.replica()) {
            shared.switch_group(replica, view).await;
            shared.run(Arc::clone(&shared).drop_older(replica));
        }
    }
}
