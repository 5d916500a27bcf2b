//! The server side of the membership RPCs.

use std::sync::Arc;
use std::time::Duration;

use fanfare_consensus::{Identity, IdentityError, ProposeError as GroupError};
use fanfare_core::id::{Generation, NodeId, ReplicaId, ShardId};
use fanfare_core::repair::Copies;
use fanfare_core::view::{Command, Outcome, Refusal, View};
use fanfare_rpc::members::{
    Adopt, AdoptError, CallError, Envelope, Heartbeat, JoinError, Known, Members, NodeInfo,
    ProposeError, Stage,
};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio::sync::MutexGuard;

use crate::error::chain;
use crate::shared::Shared;
use crate::{Cluster, moves};

/// Returns the error for a request that arrives before the node knows its identity.
fn starting_error() -> CallError {
    CallError::Unreachable("the node is starting".to_owned())
}

impl Members for Cluster {
    fn identify(&self, name: String) -> BoxFuture<'static, Result<NodeInfo, CallError>> {
        let shared = &self.shared;
        let info = shared.info(&name);
        // Another process uses this node's name, and may be running on a copy of its directory.
        if name == shared.config.name {
            shared.renewals.request_renewal();
            // A starting node may be querying itself, and could not recognise itself from an error
            // response.
            if info.is_some() {
                shared
                    .duplicate_names
                    .record_request(shared.deps.clock().now());
            }
        }
        async move { info.ok_or_else(starting_error) }.boxed()
    }

    fn adopt(&self, adopt: Adopt) -> BoxFuture<'static, Result<(), AdoptError>> {
        let shared = Arc::clone(&self.shared);
        async move {
            // Disk work outlives a cancelled request, so the rest of the adoption must too.
            // Otherwise the node would have a marker and still wait to be adopted.
            let tasks = shared.deps.groups.tasks.clone();
            let adopted = tasks.spawn(async move { shared.adopt(adopt).await }).await;
            adopted.unwrap_or(Err(AdoptError::Call(CallError::NoAnswer)))
        }
        .boxed()
    }

    fn join(&self, info: NodeInfo) -> BoxFuture<'static, Result<NodeId, JoinError>> {
        let shared = Arc::clone(&self.shared);
        async move { shared.join(info).await }.boxed()
    }

    fn propose(
        &self,
        envelope: Envelope,
        command: Command,
        within: Duration,
    ) -> BoxFuture<'static, Result<Outcome, ProposeError>> {
        let shared = Arc::clone(&self.shared);
        async move {
            let node = envelope.from;
            let given_up = command == Command::RecordDataLoss { node };
            let own_loss = given_up || command == Command::MissDisk { node };
            let known = shared.check(&envelope, own_loss);
            known.map_err(|_| ProposeError::NotForMe)?;
            // Older releases declare their data permanently lost when they find an empty disk. Only
            // an operator may decide that, so ignore the command.
            if given_up && envelope.generation == Generation(0) {
                let version = shared.views.borrow().version;
                return Ok(Outcome::Done { version });
            }
            shared.propose_here(command, within).await
        }
        .boxed()
    }

    fn heartbeat(
        &self,
        envelope: Envelope,
        heartbeat: Heartbeat,
    ) -> BoxFuture<'static, Result<Heartbeat, CallError>> {
        let response = self
            .shared
            .check(&envelope, false)
            .map(|()| self.shared.on_heartbeat(envelope.from, heartbeat));
        async move { response }.boxed()
    }

    fn copies(&self, envelope: Envelope) -> BoxFuture<'static, Result<Copies, CallError>> {
        let shared = Arc::clone(&self.shared);
        async move {
            shared.check(&envelope, false)?;
            shared.copies().await
        }
        .boxed()
    }

    fn view(&self, envelope: Envelope) -> BoxFuture<'static, Result<Arc<View>, CallError>> {
        let view = self.shared.check(&envelope, true);
        let view = view.map(|()| Arc::clone(&self.shared.views.borrow()));
        async move { view }.boxed()
    }
}

impl Shared {
    /// Verifies that a request is addressed to this node and is not from an old generation. If
    /// `lost` is true, a node that has lost its data may call too.
    fn check(&self, envelope: &Envelope, lost: bool) -> Result<(), CallError> {
        let me = self.member();
        let mine = me.is_some_and(|me| me.cluster == envelope.cluster && me.node == envelope.to);
        if !mine {
            let (cluster, node) = (me.map(|me| me.cluster), me.map(|me| me.node));
            return Err(CallError::NotForMe { cluster, node });
        }
        let view = self.newest_view();
        let row = view.nodes.get(&envelope.from);
        let recorded = row.map_or(Generation(0), |node| node.generation);
        match envelope.generation {
            Generation(0) if lost => Ok(()),
            sent if sent < recorded => Err(CallError::OldGeneration { known: recorded }),
            _ => Ok(()),
        }
    }

    fn info(&self, name: &str) -> Option<NodeInfo> {
        let view = self.newest_view();
        let mut stage = (*self.stage.borrow())?;
        if let Stage::Member { view, .. } = &mut stage {
            *view = self.views.borrow().version;
        }
        let me = self.member().map(|me| me.node);
        let now = self.deps.clock().now();
        let you = view.node_named(name).map(|node| Known {
            node: node.id,
            generation: node.generation,
            disk: node.disk,
            store: node.store,
            state: node.state,
            alive: Some(node.id) == me || self.is_heard(node.id, now),
            renewals: self.renewals.of(node.id, node.generation),
        });
        Some(NodeInfo {
            stage,
            you,
            ..self.empty_info()
        })
    }

    /// Returns the info that this node reports while it is not a member.
    pub(crate) fn empty_info(&self) -> NodeInfo {
        NodeInfo {
            name: self.config.name.clone(),
            cluster_name: self.config.cluster.clone(),
            zone: self.config.zone.clone(),
            addresses: self.config.addresses.clone(),
            level: self.config.level,
            history_disk: self.first_disk_budget.get().copied().unwrap_or(0),
            stage: Stage::Empty,
            you: None,
        }
    }

    /// Makes this node a member. It writes the hint first, because writing the marker commits the
    /// adoption. This is not cancel safe.
    async fn adopt(&self, adopt: Adopt) -> Result<(), AdoptError> {
        let _one = self.adoption.lock().await;
        let stage = *self.stage.borrow();
        match stage.ok_or_else(starting_error).map_err(AdoptError::Call)? {
            Stage::Member { cluster, node, .. } => {
                let same = cluster == adopt.cluster && node == adopt.node;
                let other = AdoptError::Member { cluster, node };
                return if same { Ok(()) } else { Err(other) };
            }
            Stage::Empty => {}
        }
        let row = adopt.view.nodes.get(&adopt.node);
        let known = row.is_some_and(|row| {
            row.name == self.config.name
                && row.disk == adopt.disk
                && adopt.view.cluster == adopt.cluster
        });
        if !known || adopt.view.meta_on(adopt.node).is_none() {
            return Err(AdoptError::NotInView);
        }
        let made = self.disk(|disk, dir| disk.create_dir_all(dir).map_err(IdentityError::at(dir)));
        let made = made.await;
        made.map_err(|error| AdoptError::Disk(chain(&error)))?;
        let written = self.write_hint(false, &adopt.view).await;
        written.map_err(|error| AdoptError::Disk(chain(&error)))?;
        let (cluster, node, id) = (adopt.cluster, adopt.node, adopt.disk);
        let marker = self.disk(move |disk, dir| Identity::create(disk, dir, cluster, node, id));
        let marker = marker.await;
        let marker = marker.map_err(|error| AdoptError::Disk(chain(&error)))?;
        tracing::info!(%cluster, %node, "adopted");
        self.stage.send_replace(Some(Stage::Member {
            cluster,
            node,
            generation: marker.generation,
            view: 0,
        }));
        Ok(())
    }

    /// Proposes `command` if this node leads the metadata group.
    pub(crate) async fn propose_here(
        &self,
        command: Command,
        within: Duration,
    ) -> Result<Outcome, ProposeError> {
        let Some(group) = self.group() else {
            return Err(ProposeError::NotLeader { leader: None });
        };
        let role = group.role().borrow().clone();
        if !role.leads {
            return Err(ProposeError::NotLeader {
                leader: self.leader_node(role.leader),
            });
        }
        // A command above the cluster's level would stop the nodes that cannot decode it. Checking
        // here is safe, because the level only rises.
        let (needs, level) = (command.level(), self.views.borrow().level);
        if needs > level.max(1) {
            return Ok(Outcome::Refused(Refusal::LevelBelow { needs, level }));
        }
        // The state machine's own check counts the replacement of a lost replica as a voter too
        // early.
        if let Command::RemoveNode { node } = command {
            let view = Arc::clone(&self.views.borrow());
            if view.may_have_data(node)
                && let Err(refusal) = view.check_majority_without(node)
            {
                return Ok(Outcome::Refused(refusal));
            }
        }
        let first = !self.views.borrow().tracks_leaving_replicas();
        let _alone = match first && matches!(command, Command::SetLevel { .. }) {
            false => None,
            true => match self.settled(within).await {
                Ok(alone) => Some(alone),
                Err(shard) => {
                    let shard = Some(shard);
                    return Ok(Outcome::Refused(Refusal::NoMajority { shard }));
                }
            },
        };
        match group.propose(role.term, command, within).await {
            Ok((_, outcome)) => Ok(outcome),
            Err(GroupError::NotLeader { leader }) => Err(ProposeError::NotLeader {
                leader: self.leader_node(leader),
            }),
            Err(GroupError::Stopped) => Err(ProposeError::NotLeader { leader: None }),
            Err(GroupError::NoQuorum) => Err(ProposeError::NoQuorum),
            Err(GroupError::Unknown) => Err(ProposeError::Unknown),
        }
    }

    /// Waits until no shard is moving, and returns a guard that prevents new moves. On timeout,
    /// returns a shard that is still moving.
    ///
    /// At the first feature level, rows do not list leaving replicas. From the next level on, an
    /// unlisted replica is deleted even if it is still a voter, so the level must not rise during a
    /// move.
    async fn settled(&self, within: Duration) -> Result<MutexGuard<'_, ()>, ShardId> {
        let clock = self.deps.clock();
        let deadline = clock.now().saturating_add(within / 2);
        loop {
            let alone = self.placing.lock().await;
            let view = Arc::clone(&self.views.borrow());
            let Some(shard) = moves::unsettled(&view, &self.reports()) else {
                return Ok(alone);
            };
            drop(alone);
            if clock.now() >= deadline {
                return Err(shard);
            }
            clock.sleep(self.config.times.retry).await;
        }
    }

    /// Returns the node that hosts the `leader` replica.
    pub(crate) fn leader_node(&self, leader: Option<ReplicaId>) -> Option<NodeId> {
        self.deps.routes.replica(leader?).map(|target| target.node)
    }
}
