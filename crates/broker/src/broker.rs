//! A node's broker, put together: build, peer, status, dump, transfer, shutdown.

use std::sync::Arc;

use fanfare_consensus::Status;
use fanfare_core::id::{ReplicaId, ShardId, Term};
use fanfare_core::likeness::Likeness;
use fanfare_core::repair::Copy;
use fanfare_core::shard::{At, TopicDump};
use fanfare_rpc::peer::Peer;
use ractor::ACTIVE_STATES;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use crate::directory::Directory;
use crate::messages;
use crate::metrics::Metrics;
use crate::options::BrokerDeps;
use crate::service::Service;
use crate::shards::{self, ShardSupervisor, ShardsRef};
use crate::shared::Shared;
use crate::successors;

/// Why there is no broker.
#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    #[error("a part of the shards failed to start")]
    Supervisor(#[source] ractor::SpawnErr),
}

/// One shard on this node.
#[derive(Clone, Debug)]
pub struct ShardStatus {
    pub shard: ShardId,
    pub replica: ReplicaId,
    /// Role, term, members, what is applied, who is behind.
    pub group: Status,
    /// True if it serves as leader, with an actor that runs, and hears a majority: one that lost its
    /// majority keeps its role, and leads nobody.
    pub leads: bool,
    /// False before the shard's first entry.
    pub begun: bool,
    /// Topics with a row, and bytes they retain.
    pub topics: usize,
    pub bytes: u64,
    /// Topics that are forgotten.
    pub forgotten: usize,
    /// Bytes of its ephemeral topics, which are on the leader alone.
    pub ephemeral_bytes: u64,
    /// Chain over all entries up to `group.applied`: replicas that differ have diverged.
    pub chain: u128,
    /// What is compared with other replicas, and how they compare.
    pub likeness: Likeness,
    /// True if it leads, and its state is not that of a majority: then it serves nobody.
    pub halted: bool,
}

/// A log that a start reads in no time, in bytes.
const SMALL_LOG: u64 = 1 << 20;

/// A shard's state as this replica has it, for the checker.
#[derive(Clone, Debug)]
pub struct ShardDump {
    /// Index of the last entry in it.
    pub applied: u64,
    pub chain: u128,
    /// Ascending by name. Ephemeral streams are not in it.
    pub topics: Vec<TopicDump>,
}

/// A running broker.
pub struct Broker {
    shared: Arc<Shared>,
    service: Arc<Service>,
    supervisor: ShardsRef,
}

impl Broker {
    /// Starts the replicas that the view places on this node, and goes on to follow the view.
    pub async fn build(deps: BrokerDeps) -> Result<Self, BuildError> {
        let deps = Arc::new(deps);
        let shared = Arc::new(Shared {
            directory: Arc::new(Directory::new(Arc::clone(&deps))),
            deps,
            stop: CancellationToken::new(),
            links: CancellationToken::new(),
            presence_links: Default::default(),
            claimants: 1.into(),
        });
        let args = Arc::clone(&shared);
        let spawned = ractor::Actor::spawn(None, ShardSupervisor, args).await;
        let (supervisor, running) = spawned.map_err(BuildError::Supervisor)?;
        let stop = shared.stop.clone();
        // Without it nobody looks after the shards any more.
        let tasks = shared.deps.tasks();
        tasks.must_last(running, move || stop.is_cancelled());
        let service = Arc::new(Service::new(Arc::clone(&shared)));
        Ok(Self {
            shared,
            service,
            supervisor,
        })
    }

    /// This broker as edges and other nodes use it.
    #[must_use]
    pub fn peer(&self) -> Arc<dyn Peer> {
        Arc::clone(&self.service) as Arc<dyn Peer>
    }

    /// What it counts.
    #[must_use]
    pub fn metrics(&self) -> Arc<Metrics> {
        Arc::clone(&self.shared.deps.metrics)
    }

    /// All replicas that run here, by shard.
    #[must_use]
    pub fn status(&self) -> Vec<ShardStatus> {
        let rows = self.shared.directory.all().into_iter();
        let status = |(shard, local): (ShardId, crate::directory::Local)| {
            let mut group = local.group.status();
            // An actor that has failed, or is not there yet, serves nobody.
            let leader = local.leader.as_ref();
            let acts =
                leader.is_some_and(|leader| ACTIVE_STATES.contains(&leader.actor.get_status()));
            let leads = acts && group.role.serves && local.group.hears_majority();
            let lead = leader.map(|leader| &leader.lead);
            let halted = lead.is_some_and(|lead| lead.is_halted());
            let unlike = lead.map_or_else(Vec::new, |lead| lead.unlike());
            let ledger = local.leader.as_ref().map(|leader| &leader.lead.ledger);
            let ephemeral_bytes = ledger.map_or(0, |ledger| ledger.total());
            let state = local.replica.read();
            // The group hears of it a moment later.
            group.applied = state.applied().index;
            ShardStatus {
                shard,
                replica: local.id,
                group,
                leads,
                begun: state.begun(),
                topics: state.topic_count(),
                forgotten: state.trace_count(),
                bytes: state.bytes(),
                ephemeral_bytes,
                chain: state.chain(),
                likeness: Likeness {
                    marks: local.replica.chains(&state, 1),
                    unlike,
                },
                halted,
            }
        };
        rows.map(status).collect()
    }

    /// The replicas that run here, for a judgement over a group that lost its majority.
    #[must_use]
    pub fn copies(&self) -> Vec<Copy> {
        let copy = |(shard, local): (ShardId, crate::directory::Local)| {
            let status = local.group.status();
            let last = local.group.last_entry();
            Copy {
                shard: Some(shard),
                replica: local.id,
                last: last.map(|at| At {
                    term: at.term,
                    index: at.index,
                }),
                serves: status.role.serves && local.group.hears_majority(),
                voters: status.voters,
            }
        };
        self.shared.directory.all().into_iter().map(copy).collect()
    }

    /// The state of a shard that has a replica here.
    #[must_use]
    pub fn dump(&self, shard: ShardId) -> Option<ShardDump> {
        let local = self.shared.directory.get(shard)?;
        let (applied, chain, frozen) = {
            let state = local.replica.read();
            (state.applied().index, state.chain(), state.freeze())
        };
        Some(ShardDump {
            applied,
            chain,
            topics: frozen.dump().collect(),
        })
    }

    /// Hands the leadership of a shard to another replica, if this node has it, as soon as the other
    /// one could take over; after two seconds it does not any more. Drafts wait for the change
    /// itself, and go to the successor as soon as it leads. False if this node does not lead; whether it
    /// has become true, the status says.
    pub fn transfer(&self, shard: ShardId, to: ReplicaId) -> bool {
        let leader = self.shared.directory.leader_handle(shard);
        leader.is_some_and(|leader| leader.tell(messages::Msg::Transfer(to)))
    }

    /// The same, if it leads the shard in this term: said again later, it asks for nothing.
    pub fn transfer_in(&self, shard: ShardId, term: Term, to: ReplicaId) -> bool {
        let leader = self.shared.directory.leader_handle(shard);
        let leader = leader.filter(|leader| leader.lead.term == term);
        leader.is_some_and(|leader| leader.tell(messages::Msg::Transfer(to)))
    }

    /// Hands over every shard that this node leads and a node that stays could lead, a few at a
    /// time, and returns when it leads none of them. At once if no other node could.
    pub async fn hand_all_over(&self) {
        successors::hand_all_over(&self.shared).await;
    }

    /// Writes snapshots of the replicas whose logs have grown, the most grown first, so that the next
    /// start reads little log. For a stop: cancel it when time is up.
    pub async fn snapshot_to_stop(&self) {
        let mut grown = self.shared.directory.all();
        grown.retain(|(_, local)| local.group.logged() >= SMALL_LOG);
        grown.sort_by_key(|(_, local)| std::cmp::Reverse(local.group.logged()));
        for (shard, local) in grown {
            if let Err(error) = local.group.snapshot_to_stop().await {
                tracing::warn!(%shard, replica = %local.id, %error, "no snapshot of a shard was written");
            }
        }
    }

    /// Ends all leaderships and links and stops the groups. What was proposed and is not answered yet is
    /// answered as unknown.
    pub async fn shutdown(&self) {
        let (done, stopped) = oneshot::channel();
        if self.supervisor.cast(shards::Msg::Shutdown(done)).is_ok() {
            // An error: the supervisor is gone, and with it the leaderships.
            stopped.await.ok();
        }
        self.shared.stop.cancel();
        self.shared.links.cancel();
        self.supervisor.stop(None);
    }
}
