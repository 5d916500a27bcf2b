//! The public handle of a node's broker: startup, status, leadership transfer and shutdown.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use fanfare_consensus::Status;
use fanfare_core::checksums::StateChecksums;
use fanfare_core::fair::Usage;
use fanfare_core::id::{ReplicaId, ShardId, Term};
use fanfare_core::leader::accounting::{Finding, Order};
use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_core::outbound::call::OutboundStatus;
use fanfare_core::repair::{Copies, Copy};
use fanfare_core::replica_lag::Replication;
use fanfare_core::shard::{At, TopicDump};
use fanfare_rpc::inspect::ShardCommit;
use fanfare_rpc::peer::Peer;
use fanfare_rpc::snapshots::{
    LoadRequest, LoadStatus, PinRequest, PinStatus, ReadRequest, ReleaseRequest,
};
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use ractor::ACTIVE_STATES;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use crate::archive::Storage;
use crate::directory::Directory;
use crate::history::{loading, pinning};
use crate::messages;
use crate::metrics::Metrics;
use crate::node_pools::NodePools;
use crate::options::BrokerDeps;
use crate::outbound::OutboundActor;
use crate::pins::PinError;
use crate::quotas::Quotas;
use crate::rounds::Rounds;
use crate::service::Service;
use crate::shards::{self, ShardSupervisor, ShardsRef};
use crate::shared::Shared;
use crate::successors;
use crate::{dump, history};

/// An error that prevents the broker from starting.
#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    #[error("a shard component failed to start")]
    Supervisor(#[source] ractor::SpawnErr),
}

/// The status of this node's replica of a shard.
#[derive(Clone, Debug)]
pub struct ShardStatus {
    pub shard: ShardId,
    pub replica: ReplicaId,
    /// The Raft status: role, term, members, applied index and follower lag.
    pub group: Status,
    /// The bytes that this replica, or its followers, still have to receive.
    pub replication: Replication,
    /// Whether this replica serves as leader, has a running actor and is in contact with a
    /// majority. A leader that has lost its majority keeps its Raft role but does not count.
    pub leads: bool,
    /// Whether the shard has applied its first entry.
    pub begun: bool,
    /// The number of stored topics. `bytes` is the size of their messages that are in memory.
    pub topics: usize,
    pub bytes: u64,
    /// The size of the replica's files of rows and messages.
    pub disk_bytes: u64,
    /// Damage to one of those files that is not healed yet.
    pub damage: Option<String>,
    /// When the last complete scrub of the files began, or else when the first was written.
    pub scrubbed_wall_ms: Option<u64>,
    /// The number of forgotten topics.
    pub forgotten: usize,
    /// The bytes retained by ephemeral topics, which exist only on the leader.
    pub ephemeral_bytes: u64,
    /// The hash chain over all entries up to `group.applied`. Replicas whose chains differ at the
    /// same index have diverged.
    pub chain: u128,
    /// The checksums that are compared with other replicas, and the result of the comparison.
    pub checksums: StateChecksums,
    /// Whether this replica leads but has stopped serving, because its state does not match a
    /// majority.
    pub halted: bool,
    /// The pools that the shard's topics share. It is empty unless this replica leads.
    pub pools: Vec<Usage>,
}

/// A log below this size, in bytes, replays fast enough that it needs no snapshot at shutdown.
const SMALL_LOG: u64 = 1 << 20;

/// A running broker.
pub struct Broker {
    shared: Arc<Shared>,
    service: Arc<Service>,
    supervisor: ShardsRef,
}

impl Broker {
    /// Starts the replicas that the view places on this node, and keeps following the view.
    pub fn build(deps: BrokerDeps) -> BoxFuture<'static, Result<Self, BuildError>> {
        // Boxing keeps the caller's crate from compiling all of these tasks again.
        Box::pin(Self::start_replicas(deps))
    }

    async fn start_replicas(deps: BrokerDeps) -> Result<Self, BuildError> {
        let deps = Arc::new(deps);
        let host = (Arc::clone(&deps.groups.clock), Arc::clone(&deps.rng));
        let (volume, metrics) = (deps.groups.store.volume(), Arc::clone(&deps.metrics));
        let directory = Arc::new(Directory::new(Arc::clone(&deps)));
        let stop = CancellationToken::new();
        let shared = Arc::new(Shared {
            storage: Arc::new(Storage::new(volume, host, metrics, &deps.options)),
            searches: Default::default(),
            pins: Default::default(),
            loads: Default::default(),
            pattern_feed: Default::default(),
            scrubbing: Default::default(),
            stopped_by_damage: Default::default(),
            push_limits: Default::default(),
            pools: NodePools::new(&deps),
            delivery_links: Default::default(),
            outbound: Arc::new(OutboundActor::new(&deps, &directory, &stop)),
            directory,
            quotas: Arc::new(Quotas::new(Arc::clone(&deps))),
            rounds: Arc::new(Rounds::new(Arc::clone(&deps.groups.clock))),
            deps,
            stop,
            links: CancellationToken::new(),
            presence_links: Default::default(),
            claimants: 1.into(),
        });
        shared.spawn(Arc::clone(&shared.rounds).run());
        shared.spawn(Arc::clone(&shared.outbound).run());
        shared.spawn(history::maintain(Arc::clone(&shared)));
        shared.spawn(history::heal_when_damaged(Arc::clone(&shared)));
        shared.spawn(history::free_when_full(Arc::clone(&shared)));
        shared.spawn(history::scrub_when_due(Arc::clone(&shared)));
        shared.spawn(pinning::expire(Arc::clone(&shared)));
        shared.spawn(loading::follow(Arc::clone(&shared)));
        let args = Arc::clone(&shared);
        let spawned = ractor::Actor::spawn(None, ShardSupervisor, args).await;
        let (supervisor, running) = spawned.map_err(BuildError::Supervisor)?;
        let stop = shared.stop.clone();
        // No shard is managed without the supervisor, so the node must stop if it ends early.
        let tasks = shared.deps.tasks();
        tasks.monitor_actor(running, move || stop.is_cancelled());
        let service = Arc::new(Service::new(Arc::clone(&shared)));
        Ok(Self {
            shared,
            service,
            supervisor,
        })
    }

    /// Returns the interface through which edges and other nodes call this broker.
    #[must_use]
    pub fn peer(&self) -> Arc<dyn Peer> {
        Arc::clone(&self.service) as Arc<dyn Peer>
    }

    /// Returns the broker's metrics.
    #[must_use]
    pub fn metrics(&self) -> Arc<Metrics> {
        Arc::clone(&self.shared.deps.metrics)
    }

    /// Returns the matching rooms of the shards that this node leads whose number of guests has
    /// changed since the last call.
    #[must_use]
    pub fn take_guest_counts(&self, patterns: &[TopicPattern]) -> Vec<(TopicName, u64)> {
        let leads = self.shared.directory.leads().into_values();
        leads
            .filter(|lead| lead.serves())
            .flat_map(|lead| lead.take_guest_counts(patterns))
            .collect()
    }

    /// Returns the status of every local replica, ordered by shard.
    #[must_use]
    pub fn status(&self) -> Vec<ShardStatus> {
        let rows = self.shared.directory.all().into_iter();
        let status = |(shard, local): (ShardId, crate::directory::LocalReplica)| {
            let mut group = local.group.status();
            // An actor that has failed or has not started yet serves no requests.
            let leader = local.leader.as_ref();
            let acts =
                leader.is_some_and(|leader| ACTIVE_STATES.contains(&leader.actor.get_status()));
            let leads = acts && group.role.serves && local.group.has_quorum_contact();
            let lead = leader.map(|leader| &leader.lead);
            let halted = lead.is_some_and(|lead| lead.is_halted());
            let diverged = lead.map_or_else(Vec::new, |lead| lead.diverged());
            let ledger = local.leader.as_ref().map(|leader| &leader.lead.ledger);
            let ephemeral_bytes = ledger.map_or(0, |ledger| ledger.total());
            let serving = lead.filter(|_| leads);
            let pools = serving.map_or_else(Vec::new, |lead| lead.pool_usage());
            let replication = Replication {
                purged: group.purged,
                lacking: local.group.lacking_bytes(&group),
                to_copy: *local.replica.archive.to_copy.lock(),
            };
            // Under the lock, a flush cannot hide messages from both the buffer and the files.
            let state = local.replica.read();
            let tables = local.replica.archive.tables();
            // The group's applied index lags slightly behind the state machine.
            group.applied = state.applied().index;
            ShardStatus {
                shard,
                replica: local.id,
                group,
                replication,
                leads,
                begun: state.begun(),
                topics: state.topic_count(),
                forgotten: state.remnant_count(),
                bytes: state.bytes(),
                disk_bytes: tables.bytes(),
                damage: local.replica.archive.damage().map(|damage| damage.why),
                scrubbed_wall_ms: tables.through.map(|_| tables.scrubbed_wall_ms),
                ephemeral_bytes,
                chain: state.chain(),
                checksums: StateChecksums {
                    marks: local.replica.chains(&state, 1),
                    diverged,
                },
                halted,
                pools,
            }
        };
        rows.map(status).collect()
    }

    /// Describes the pools that belong to this node and not to a shard. Each is listed once.
    #[must_use]
    pub fn node_pools(&self) -> Vec<Usage> {
        let shared = &self.shared;
        let mut all = shared.pools.usage();
        all.push(shared.delivery_links.fullest());
        all.push(shared.push_limits.usage(shared.deps.now()));
        all
    }

    /// Waits until a tenant must be measured. Pass the result to [`Self::record_measurement`], and
    /// then call this again. Cancelling it loses nothing.
    pub fn next_measurement(&self) -> BoxFuture<'_, Order> {
        Box::pin(self.shared.quotas.next_order())
    }

    /// Takes the result of a measurement, by which the leaders here refuse or admit its tenant.
    pub fn record_measurement(&self, order: &Order, finding: &Finding) {
        self.shared.quotas.record(order, finding);
    }

    /// Returns the status of hooks and push providers, in the shards that this node leads.
    #[must_use]
    pub fn outbound_status(&self) -> OutboundStatus {
        self.shared.outbound.status()
    }

    /// Returns the memory that the devices of all local replicas count against `push.bytes`.
    #[must_use]
    pub fn push_bytes(&self) -> u64 {
        self.shared.directory.device_bytes()
    }

    /// Returns true while `push.bytes` keeps new devices out.
    #[must_use]
    pub fn is_push_full(&self) -> bool {
        let limit = self.shared.deps.options.push_bytes;
        self.shared.push_limits.is_full(self.push_bytes(), limit)
    }

    /// Returns true if a local replica has a device that was registered without a token.
    #[must_use]
    pub fn has_anonymous_devices(&self) -> bool {
        self.shared.directory.device_bytes_of("") > 0
    }

    /// Makes the leaders on this node refuse registrations that need more memory, or admit them again.
    pub fn set_memory_short(&self, is_short: bool) {
        let flag = &self.shared.push_limits.is_memory_short;
        flag.store(is_short, Ordering::Relaxed);
    }

    /// Describes the local replicas, so that a repair can choose the best copy of a group that has
    /// lost its majority.
    #[must_use]
    pub fn copies(&self) -> Copies {
        let copy = |(shard, local): (ShardId, crate::directory::LocalReplica)| {
            let status = local.group.status();
            let last = local.group.last_entry();
            Copy {
                shard: Some(shard),
                replica: local.id,
                last: last.map(|at| At {
                    term: at.term,
                    index: at.index,
                }),
                serves: status.role.serves && local.group.has_quorum_contact(),
                voters: status.voters,
            }
        };
        let running = self.shared.directory.all();
        let damaged = running.iter().map(|(_, local)| local);
        let damaged = damaged.filter(|local| local.replica.archive.has_damaged_rows());
        let mut damaged: Vec<_> = damaged.map(|local| local.id).collect();
        damaged.extend(
            self.shared
                .stopped_by_damage
                .lock()
                .values()
                .map(|(id, _)| *id),
        );
        Copies {
            copies: running.into_iter().map(copy).collect(),
            damaged,
        }
    }

    /// Returns the shards whose local replica cannot start for a damaged file, and names that file.
    #[must_use]
    pub fn stopped_by_damage(&self) -> Vec<(ShardId, String)> {
        let stopped = self.shared.stopped_by_damage.lock();
        let named = stopped
            .iter()
            .map(|(shard, (_, why))| (*shard, why.clone()));
        named.collect()
    }

    /// Returns the topics of a shard a few at a time, or `None` if it has no replica on this node.
    /// Entries that are applied meanwhile may be part of later topics only.
    #[must_use]
    pub fn dump(&self, shard: ShardId) -> Option<BoxStream<'static, Result<TopicDump, String>>> {
        let replica = self.shared.directory.get(shard)?.replica;
        Some(dump::topics(replica))
    }

    /// Returns the term in which this node leads a shard, as far as it knows.
    pub fn leading_term(&self, shard: ShardId) -> Option<Term> {
        let lead = self.shared.directory.lead(shard)?;
        lead.holds().then_some(lead.term)
    }

    /// Like [`Self::leading_term`], once a majority has confirmed it.
    pub async fn confirmed_term(&self, shard: ShardId) -> Option<Term> {
        let leader = self.shared.directory.leader_handle(shard)?;
        leader.confirmer.confirm().await.ok()?;
        leader.lead.holds().then_some(leader.lead.term)
    }

    /// Returns the version of the rules that the local replica of a shard has applied.
    pub fn rules_version(&self, shard: ShardId) -> Option<u64> {
        let replica = self.shared.directory.get(shard)?.replica;
        Some(replica.read().rules_version())
    }

    /// Verifies the files of all local replicas, and erases from them and from the log what was
    /// deleted or trimmed before the call. Returns the shards for which that failed, with the reasons.
    pub fn scrub(&self) -> BoxFuture<'_, Vec<(ShardId, String)>> {
        Box::pin(history::scrub_all(&self.shared))
    }

    /// Returns what a snapshot of a shard must have, if a majority confirms that this node leads it.
    pub fn confirm_commit(&self, shard: ShardId) -> BoxFuture<'_, Option<ShardCommit>> {
        Box::pin(pinning::confirm(&self.shared, shard))
    }

    /// Keeps a checkpoint of a local replica for a snapshot. Repeat the call until it has a length.
    pub fn pin(&self, request: PinRequest) -> BoxFuture<'_, Result<PinStatus, PinError>> {
        Box::pin(pinning::pin(&self.shared, request))
    }

    /// Reads a chunk of a pinned checkpoint, or of one of its tables.
    pub fn read_pin(&self, request: ReadRequest) -> BoxFuture<'_, Result<Bytes, PinError>> {
        Box::pin(pinning::read(&self.shared, request))
    }

    /// Ends a pin, if it exists.
    pub fn release_pin(&self, request: ReleaseRequest) {
        pinning::release(&self.shared, request);
    }

    /// Takes one step in giving a shard of a restored cluster its files. The view must be current.
    pub fn load(&self, request: LoadRequest) -> BoxFuture<'_, LoadStatus> {
        Box::pin(loading::step(&self.shared, request))
    }

    /// Gives up the messages of a shard that no replica can read, so that readers get a `data_loss`
    /// gap for them. Returns the number of affected topics.
    pub fn accept_damage(&self, shard: ShardId) -> BoxFuture<'static, Result<u64, String>> {
        let (local, view) = (self.shared.directory.get(shard), self.shared.deps.view());
        Box::pin(async move {
            let local = local.ok_or("this node has no running replica of the shard")?;
            let accepted = history::accept_damage(&local, &view).await;
            accepted.map_err(|fault| fault.to_string())
        })
    }

    /// Requests a transfer of the shard's leadership to replica `to`.
    ///
    /// The handover starts as soon as `to` has caught up, and the request expires after two
    /// seconds. Drafts wait only during the handover itself, and go to the successor as soon as it
    /// leads.
    ///
    /// Returns `false` if this node does not lead the shard. Use [`Self::status`] to see whether
    /// the transfer succeeded.
    pub fn transfer(&self, shard: ShardId, to: ReplicaId) -> bool {
        let leader = self.shared.directory.leader_handle(shard);
        leader.is_some_and(|leader| leader.tell(messages::Msg::Transfer(to)))
    }

    /// Like [`Self::transfer`], but only if this node leads the shard in `term`, so that a late
    /// duplicate of the request has no effect. A sound leader does not hand over to a damaged replica.
    pub fn transfer_in(&self, shard: ShardId, term: Term, to: ReplicaId) -> bool {
        let leader = self.shared.directory.leader_handle(shard);
        let is_damaged = self.shared.deps.reports.borrow().damaged.contains(&to);
        let leader = leader.filter(|leader| {
            let lead = &leader.lead;
            lead.term == term && (!is_damaged || lead.replica.archive.damage().is_some())
        });
        leader.is_some_and(|leader| leader.tell(messages::Msg::Transfer(to)))
    }

    /// Hands over, a few at a time, every shard that this node leads and a remaining node could
    /// lead. Returns when this node leads none of them, or immediately if no other node can take
    /// over.
    pub async fn hand_over_all(&self) {
        successors::hand_over_all(&self.shared).await;
    }

    /// Writes snapshots of the replicas with large logs, largest first, so that the next start
    /// replays little. This is meant for shutdown: drop the future when the deadline passes.
    pub async fn snapshot_for_shutdown(&self) {
        let mut grown = self.shared.directory.all();
        grown.retain(|(_, local)| local.group.logged() >= SMALL_LOG);
        grown.sort_by_key(|(_, local)| std::cmp::Reverse(local.group.logged()));
        for (shard, local) in grown {
            if let Err(error) = local.group.snapshot_for_shutdown().await {
                tracing::warn!(%shard, replica = %local.id, %error, "failed to write a shard checkpoint");
            }
        }
    }

    /// Ends all leaderships and links, and stops the Raft groups. Proposals that are still pending
    /// are reported as having an unknown outcome.
    pub async fn shutdown(&self) {
        let (done, stopped) = oneshot::channel();
        if self.supervisor.cast(shards::Msg::Shutdown(done)).is_ok() {
            // An error means that the supervisor is gone, and the leaderships with it.
            stopped.await.ok();
        }
        self.shared.stop.cancel();
        self.shared.links.cancel();
        self.shared.outbound.close();
        self.supervisor.stop(None);
    }
}
