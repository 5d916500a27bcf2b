//! The supervisor of the node's shards. It follows the view, and starts a Raft group for each
//! replica placed on this node and an actor for each leadership.

mod divergence;
mod failures;
mod hold;
mod repair;
mod triggers;
mod upkeep;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use fanfare_consensus::barrier::Barrier;
use fanfare_consensus::{Group, GroupConfig, GroupId, InitializeError, SnapshotError, StartError};
use fanfare_core::failures::{Failures, Outage};
use fanfare_core::id::{ReplicaId, ShardId, Term};
use fanfare_core::name::TopicName;
use fanfare_core::view::View;
use fanfare_host::Panicked;
use futures_util::future::join_all;
use ractor::{Actor, ActorProcessingErr, ActorRef, SupervisionEvent};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::archive::Fault;
use crate::confirm::Confirmer;
use crate::directory::LocalReplica;
use crate::leader_handle::{DraftBytes, LeaderHandle};
use crate::leadership::Leadership;
use crate::machine::{EntryCodec, ShardMachine};
use crate::messages;
use crate::replica::Replica;
use crate::shard::{self, ShardActor};
use crate::shared::Shared;
use crate::snapshots::Snapshots;
use divergence::DivergenceTracker;
use repair::{create_repaired_replica, drop_source};
use triggers::{find_stored, follow_buffers, follow_role, follow_view, tick};

pub(crate) type ShardsRef = ActorRef<Msg>;

/// The number of ticks between upkeep rounds, which is one second.
const UPKEEP_TICKS: u32 = 4;
/// How long a leader that has handed over waits to learn the new leader, so that it can redirect
/// its edges there.
const NEW_LEADER_TIMEOUT: Duration = Duration::from_millis(500);
pub(crate) enum Msg {
    /// The view has changed.
    View,
    /// A group has started or failed to start.
    Started(
        ShardId,
        ReplicaId,
        Arc<Replica>,
        Box<Result<Group<ShardMachine>, StartError>>,
    ),
    /// The role of a shard's replica has changed.
    Role(ShardId),
    /// A replica has ended, either on request or by itself.
    Ended(ShardId, ReplicaId),
    Tick,
    /// A step of a move has finished. The flag is set if the next step can follow immediately.
    Moved(ShardId, bool),
    /// A replica's retained data is corrupt in memory. The topic is given if it is known.
    Damaged(ShardId, ReplicaId, Option<TopicName>),
    /// The replicas that had data on disk when the node started.
    Stored(Vec<(ShardId, ReplicaId)>),
    /// The write buffers have reached their limit.
    BuffersFull,
    /// A snapshot has been written or has failed.
    Written(Result<u64, SnapshotError>),
    /// A replica has stopped permanently.
    Retired(ShardId, ReplicaId),
    /// Ends all leaderships and stops all groups.
    Shutdown(oneshot::Sender<()>),
}

pub(crate) struct State {
    shared: Arc<Shared>,
    /// The replicas that are starting or running.
    placed: BTreeMap<ShardId, ReplicaId>,
    leaderships: BTreeMap<ShardId, LeaderActorHandle>,
    /// The placed replicas that failed to start or ended by themselves, with the time of their next
    /// restart. `None` means that the data is lost and the replica waits for its replacement.
    failed: BTreeMap<ReplicaId, Option<Duration>>,
    /// The shards with a move step in progress.
    moving: BTreeSet<ShardId>,
    /// The last log index of each led shard at the previous upkeep.
    last_indexes: BTreeMap<ShardId, u64>,
    stored: Vec<(ShardId, ReplicaId)>,
    snapshots: Snapshots,
    /// The outages of replicas that keep failing to run.
    outages: BTreeMap<ReplicaId, Outage>,
    /// The recent actor failures of each shard.
    failures: BTreeMap<ShardId, Failures>,
    divergence: DivergenceTracker,
    ticks: u32,
    stopping: bool,
}

/// The running actor of a leadership.
struct LeaderActorHandle {
    leader: LeaderHandle,
    ended: JoinHandle<()>,
    /// The time at which the leadership was handed over, while the new leader is still unknown.
    handed_over_at: Option<Duration>,
}

/// The actor that supervises all shards on this node.
pub(crate) struct ShardSupervisor;

impl Actor for ShardSupervisor {
    type Msg = Msg;
    type State = State;
    type Arguments = Arc<Shared>;

    async fn pre_start(
        &self,
        me: ShardsRef,
        shared: Arc<Shared>,
    ) -> Result<State, ActorProcessingErr> {
        follow_view(&shared, &me);
        tick(&shared, &me);
        find_stored(&shared, &me);
        follow_buffers(&shared, &me);
        divergence::verify(&shared, &me);
        let mut state = State {
            shared,
            placed: BTreeMap::new(),
            leaderships: BTreeMap::new(),
            failed: BTreeMap::new(),
            moving: BTreeSet::new(),
            last_indexes: BTreeMap::new(),
            stored: Vec::new(),
            snapshots: Snapshots::default(),
            outages: BTreeMap::new(),
            failures: BTreeMap::new(),
            divergence: DivergenceTracker::default(),
            ticks: 0,
            stopping: false,
        };
        state.on_view(&me);
        Ok(state)
    }

    async fn handle(
        &self,
        me: ShardsRef,
        msg: Msg,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        state.shared.deps.tasks().fail_point();
        match msg {
            Msg::View => state.on_view(&me),
            Msg::Started(shard, id, replica, started) => {
                state.on_started(shard, id, replica, *started, &me);
            }
            Msg::Role(shard) => state.on_role(shard, &me).await,
            Msg::Ended(shard, id) => state.on_ended(shard, id, &me),
            Msg::Tick => state.on_tick(&me).await,
            Msg::Moved(shard, taken) => state.on_moved(shard, taken, &me),
            Msg::Damaged(shard, id, topic) => state.on_damaged(shard, id, topic.as_ref(), &me),
            Msg::Stored(replicas) => state.stored = replicas,
            Msg::BuffersFull => state.on_buffers_full(&me),
            Msg::Written(written) => state.on_written(&written, &me),
            Msg::Retired(shard, id) => state.on_retired(shard, id, &me),
            Msg::Shutdown(done) => state.shutdown(done),
        }
        Ok(())
    }

    async fn handle_supervisor_evt(
        &self,
        me: ShardsRef,
        event: SupervisionEvent,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        match event {
            SupervisionEvent::ActorFailed(child, cause) => {
                state.on_failed(child.get_id(), &cause, &me).await;
            }
            SupervisionEvent::ActorTerminated(..)
            | SupervisionEvent::ActorStarted(_)
            | SupervisionEvent::ProcessGroupChanged(_) => {}
        }
        Ok(())
    }
}

impl State {
    /// Starts the replicas that are placed on this node but are not running.
    ///
    /// A replica that is no longer placed here keeps running until its group has removed it. The
    /// view describes where replicas should be, and the group where they are.
    fn on_view(&mut self, me: &ShardsRef) {
        let view = self.shared.deps.view();
        if self.stopping || view.held_at < self.shared.deps.options.min_held_at {
            return;
        }
        self.interrupt_for_repair(me);
        // Tick immediately, so that new rules are proposed without delay.
        for active in self.leaderships.values() {
            active.leader.tell(messages::Msg::Tick);
        }
        (self.shared.stopped_by_damage.lock()).retain(|shard, (id, _)| {
            let row = view.shard(*shard);
            row.is_some_and(|row| row.present().any(|replica| replica.id == *id))
        });
        for row in view.shards.iter().filter(|row| !view.is_unloaded(row.id)) {
            // A leaving replica votes until its group has removed it.
            let mut present = row.present();
            let here = present.find(|replica| replica.node == self.shared.deps.node);
            match (here, self.placed.get(&row.id).copied()) {
                (Some(replica), None) => self.start(&view, row.id, replica.id, me),
                (Some(replica), Some(old))
                    if old != replica.id && self.failed.remove(&old).is_some() =>
                {
                    let given_up = view.is_given_up(row.id, old);
                    if given_up {
                        self.keep(row.id, old);
                    }
                    match given_up || row.predates_repair(old) {
                        true => self.start(&view, row.id, replica.id, me),
                        false => self.remove(row.id, old, None, me),
                    }
                }
                (Some(_) | None, Some(_)) | (None, None) => {}
            }
        }
    }

    fn start(&mut self, view: &View, shard: ShardId, id: ReplicaId, me: &ShardsRef) {
        self.placed.insert(shard, id);
        let shards = u32::try_from(view.shards.len()).unwrap_or(u32::MAX);
        let (shared, me) = (Arc::clone(&self.shared), me.clone());
        let keys = shared.deps.options.max_keys(shards);
        let replica = Arc::new(Replica::new(shards, keys, &shared.storage));
        let accepted = shared.loads.damage.lock().remove(&id);
        for damage in accepted.into_iter().flatten() {
            replica.archive.note(&Fault::Damaged(damage));
        }
        let config = GroupConfig::new(GroupId::Shard(shard), id);
        let config = config.with_election_timeout(shared.deps.options.election);
        let repair = view.shard(shard).and_then(|row| row.repaired);
        let repair = repair.filter(|repaired| repaired.to == id && repaired.recreated.is_none());
        let machine = ShardMachine::new(&shared.deps.barriers, (shard, id), Arc::clone(&replica));
        let start = async move {
            if let Some(repaired) = repair {
                create_repaired_replica(&shared, shard, repaired, shards).await?;
            }
            let entries = Arc::new(EntryCodec);
            let started = Group::start(config, &shared.deps.groups, machine, entries).await;
            shared.deps.pass(Barrier::ReplicaStarted, shard).await;
            if started.is_ok()
                && let Some(repaired) = repair
            {
                let tasks = shared.deps.tasks().without_panic_handler();
                tasks.spawn(async move { drop_source(&shared, shard, repaired).await });
            }
            started
        };
        let start = self.shared.stop.clone().run_until_cancelled_owned(start);
        self.shared
            .deps
            .tasks()
            .spawn_with_callback(start, move |started| {
                let failed = |why: Panicked| Some(Err(StartError::Stored(why.to_string())));
                // `None` means that the node is shutting down.
                if let Some(started) = started.unwrap_or_else(failed) {
                    let started = Msg::Started(shard, id, replica, Box::new(started));
                    me.cast(started).ok();
                }
            });
    }

    fn on_started(
        &mut self,
        shard: ShardId,
        id: ReplicaId,
        replica: Arc<Replica>,
        started: Result<Group<ShardMachine>, StartError>,
        me: &ShardsRef,
    ) {
        let damage = replica.archive.damage();
        let damage = damage.filter(|_| started.is_err() && replica.archive.has_damaged_rows());
        match damage {
            Some(damage) => (self.shared.stopped_by_damage.lock()).insert(shard, (id, damage.why)),
            None if started.is_err() => None,
            None => self.shared.stopped_by_damage.lock().remove(&shard),
        };
        let group = match started {
            Ok(group) => group,
            Err(error) => {
                self.replace_if_rows_are_damaged(shard, id, &replica);
                return self.on_start_failed(shard, id, &error, me);
            }
        };
        if self.stopping {
            let tasks = self.shared.deps.tasks();
            tasks.spawn(async move { group.stop().await });
            return;
        }
        let role = group.role();
        follow_role(&self.shared, (shard, id), role.clone(), me);
        self.shared.directory.put(
            shard,
            LocalReplica {
                id,
                group,
                replica,
                role,
                leader: None,
                early: Arc::default(),
            },
        );
        self.initialize(shard);
    }

    /// Sets the group's initial members if the view shows that the shard has not started and the
    /// local log is empty. Every planned replica tries this, and the group accepts it once.
    fn initialize(&self, shard: ShardId) {
        let view = self.shared.deps.view();
        let Some(row) = view.shard(shard).filter(|row| !row.begun) else {
            return;
        };
        let Some(local) = self.shared.directory.get(shard) else {
            return;
        };
        let planned = row.replicas.iter().any(|replica| replica.id == local.id);
        if !planned || !local.group.is_empty() {
            return;
        }
        let members = row.replicas.iter().map(|replica| replica.id).collect();
        self.shared.deps.tasks().spawn(async move {
            match local.group.initialize(members).await {
                Ok(()) | Err(InitializeError::NotEmpty) => {}
                Err(error) => tracing::warn!(%shard, %error, "a shard could not be initialized"),
            }
        });
    }

    /// Starts a leadership when the replica begins to serve, and ends it when the replica stops
    /// serving.
    async fn on_role(&mut self, shard: ShardId, me: &ShardsRef) {
        let Some(local) = self.shared.directory.get(shard) else {
            return;
        };
        let role = local.role.borrow().clone();
        let same = self
            .leaderships
            .get(&shard)
            .is_some_and(|active| active.leader.lead.term == role.term);
        if role.serves && same {
            return;
        }
        let now = self.shared.deps.now();
        let active = self.leaderships.get_mut(&shard);
        if let Some(active) = active.filter(|active| active.leader.lead.is_handing_over())
            && role.leader.is_none()
        {
            // Wait briefly to learn the new leader, so that held requests go straight there.
            let since = *active.handed_over_at.get_or_insert(now);
            if now.saturating_sub(since) < NEW_LEADER_TIMEOUT && !self.stopping {
                return;
            }
        }
        if !role.leads {
            self.shared.directory.expire_early();
        }
        drop(self.end_leadership(shard));
        if role.serves && !self.stopping {
            self.begin_leadership(shard, role.term, me).await;
        }
    }

    async fn begin_leadership(&mut self, shard: ShardId, term: Term, me: &ShardsRef) {
        let shared = Arc::clone(&self.shared);
        let Some(local) = shared.directory.get(shard) else {
            return;
        };
        if let Some(seconds) = hold::due_repair(&shared.deps, shard, &local.replica) {
            return self.propose_repair(shard, term, seconds, local, me);
        }
        let lead = Arc::new(Leadership::new(
            shard,
            term,
            local.group.clone(),
            local.replica,
            Arc::clone(&shared.deps),
            shared.pools.clone(),
            Arc::clone(&shared.quotas),
        ));
        let args = (Arc::clone(&lead), Arc::clone(&shared.rounds));
        let spawned = Actor::spawn_linked(None, ShardActor, args, me.get_cell()).await;
        let (actor, ended) = match spawned {
            Ok(spawned) => spawned,
            // The next upkeep tries again.
            Err(error) => return self.note_failure(shard, &error.to_string()),
        };
        let tasks = shard::essential_tasks(&actor, shared.deps.tasks());
        let metrics = Arc::clone(&shared.deps.metrics);
        let confirmer = Confirmer::new(local.group.clone(), tasks, metrics);
        let leader = LeaderHandle {
            lead,
            actor,
            bytes: Arc::new(DraftBytes::new(shared.deps.options.shard_bytes)),
            confirmer: Arc::new(confirmer),
        };
        shared.directory.set_leader(shard, leader.clone());
        shared.deps.metrics.leaderships.inc();
        let handed_over = local.group.was_chosen_to_lead(term);
        if !handed_over {
            shared.deps.metrics.elections.inc();
        }
        tracing::info!(%shard, %term, replica = %local.id, handed_over, "now leading a shard");
        self.leaderships.insert(
            shard,
            LeaderActorHandle {
                leader,
                ended,
                handed_over_at: None,
            },
        );
    }

    /// Ends the shard's leadership, if any. The returned handle completes when its actor has
    /// stopped.
    fn end_leadership(&mut self, shard: ShardId) -> Option<JoinHandle<()>> {
        let LeaderActorHandle { leader, ended, .. } = self.leaderships.remove(&shard)?;
        self.shared.directory.clear_leader(shard);
        leader.lead.replica.watch(None);
        // An actor that has failed has already answered its requests.
        leader.tell(messages::Msg::StepDown);
        self.shared.deps.metrics.leaderships_ended.inc();
        let (term, leader) = (leader.lead.term, self.shared.directory.leader_name(shard));
        tracing::info!(%shard, %term, leader, "this node no longer leads the shard");
        Some(ended)
    }

    async fn on_tick(&mut self, me: &ShardsRef) {
        let waiting = self
            .leaderships
            .iter()
            .filter(|(_, s)| s.handed_over_at.is_some());
        let waiting: Vec<_> = waiting.map(|(shard, _)| *shard).collect();
        for shard in waiting {
            self.on_role(shard, me).await;
        }
        self.shared.directory.expire_early();
        for active in self.leaderships.values() {
            active.leader.tell(messages::Msg::Tick);
        }
        self.ticks = self.ticks.wrapping_add(1);
        if self.ticks.is_multiple_of(UPKEEP_TICKS) && !self.stopping {
            self.start_missing_leaderships(me).await;
            self.upkeep(me);
        }
    }

    fn shutdown(&mut self, done: oneshot::Sender<()>) {
        self.stopping = true;
        self.shared.stop.cancel();
        let shards: Vec<_> = self.leaderships.keys().copied().collect();
        let leaderships: Vec<_> = shards
            .into_iter()
            .filter_map(|s| self.end_leadership(s))
            .collect();
        let shared = Arc::clone(&self.shared);
        self.shared.deps.tasks().spawn(async move {
            // A join error means that the actor failed, so it has ended too.
            drop(join_all(leaderships).await);
            shared.links.cancel();
            let stops = shared.directory.all().into_iter().map(|(shard, local)| {
                let directory = Arc::clone(&shared.directory);
                async move {
                    local.group.stop().await;
                    directory.remove(shard);
                }
            });
            join_all(stops).await;
            // The caller may have stopped waiting.
            done.send(()).ok();
        });
    }
}
