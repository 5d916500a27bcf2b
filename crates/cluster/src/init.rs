//! Creates a cluster from the seeds, once, when an operator calls `init` on one of them. A restore
//! takes the same steps with another first view.
//!
//! Every step is idempotent. After a crash, calling `init` on an adopted node resumes the process.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use fanfare_consensus::InitializeError;
use fanfare_core::id::{ClusterId, DiskId, Generation, NodeId, ReplicaId};
use fanfare_core::level::ZONES;
use fanfare_core::old_cluster::new_cluster_id;
use fanfare_core::placement::{self, Zones};
use fanfare_core::view::{
    Bootstrap, Command, NewNode, Node, Outcome, Placement, Refusal, Replica, ShardRow, View,
};
use fanfare_rpc::members::{Adopt, Members as _, NodeInfo, Stage};
use futures_util::future::BoxFuture;
use tokio::sync::watch;

use crate::requests::SeedResponse;
use crate::{Cluster, InitError, ProposeFailed};

/// A founding node, and the seed address at which it responded. The address is `None` for this
/// node.
struct FoundingNode {
    info: NodeInfo,
    seed: Option<String>,
}

impl Cluster {
    /// Creates a cluster from the seeds, and returns once the metadata group has committed the
    /// bootstrap.
    ///
    /// The number of `shards` can never change. All seeds must respond and be empty, and `start`
    /// must be in progress.
    pub fn init(&self, shards: u32) -> BoxFuture<'_, Result<ClusterId, InitError>> {
        Box::pin(self.create_cluster(shards))
    }

    async fn create_cluster(&self, shards: u32) -> Result<ClusterId, InitError> {
        let shared = &self.shared;
        let _one = shared.init.lock().await;
        let max = View::MAX_SHARDS;
        if !(1..=max).contains(&usize::try_from(shards).unwrap_or(0)) {
            return Err(InitError::Shards { max });
        }
        let (view, begun) = match self.once(&shared.stage).await? {
            Stage::Empty => {
                let founders = self.founders().await?;
                self.check_founding(founders.len()).await?;
                (self.plan_first_view(&founders, shards)?, false)
            }
            Stage::Member { cluster, .. } => self.resume(cluster).await?,
        };
        let was_there = self.commit_first_view(&view).await?;
        if begun && was_there {
            let cluster = view.cluster;
            return Err(InitError::Member { cluster });
        }
        tracing::info!(cluster = %view.cluster, nodes = view.nodes.len(), shards, "cluster created");
        Ok(view.cluster)
    }

    /// Adopts the nodes of a first view, and commits it. Returns true if it had already been committed.
    pub(crate) async fn commit_first_view(&self, view: &View) -> Result<bool, InitError> {
        let shared = &self.shared;
        self.adopt_all(view).await?;
        let group = self.once(&shared.group).await?;
        let voters: BTreeSet<ReplicaId> =
            placement::meta_voters(view).iter().map(|r| r.id).collect();
        let own = shared.member().and_then(|me| view.meta_on(me.node));
        if !own.is_some_and(|own| voters.contains(&own)) {
            // This node is only a learner, and only a voter can initialise the group.
            return Err(InitError::Begin(InitializeError::NotMember));
        }
        match group.initialize(voters).await {
            Ok(()) | Err(InitializeError::NotEmpty) => {}
            Err(error) => return Err(error.into()),
        }
        self.propose_bootstrap(view).await
    }

    /// Waits until the channel has a value. The stage is set once the marker has been read and the
    /// seeds queried, and the group once it is running.
    pub(crate) async fn once<T: Clone>(
        &self,
        channel: &watch::Sender<Option<T>>,
    ) -> Result<T, InitError> {
        let mut channel = channel.subscribe();
        tokio::select! {
            biased;
            () = self.shared.deps.stop.cancelled() => Err(InitError::Stopped),
            known = channel.wait_for(Option::is_some) => {
                known.ok().and_then(|known| known.clone()).ok_or(InitError::Stopped)
            }
        }
    }

    /// Returns the plan of an unfinished `init`, and whether the group was already initialised.
    ///
    /// If it was, the node either crashed before the bootstrap was committed, or has not replayed
    /// its log yet.
    async fn resume(&self, cluster: ClusterId) -> Result<(View, bool), InitError> {
        let begun = !self.once(&self.shared.group).await?.is_empty();
        let view = self.unapplied_first_view().filter(|view| !view.is_held());
        Ok((view.ok_or(InitError::Member { cluster })?, begun))
    }

    /// Returns the first view of an `init` or a restore, if this node has it only as its hint.
    pub(crate) fn unapplied_first_view(&self) -> Option<View> {
        let applied = self.shared.views.borrow().is_bootstrapped();
        let view = self.shared.hint().filter(|_| !applied)?.view;
        // The version of a restored view follows from the time.
        let is_unstarted = |node: &Node| node.generation == Generation(0);
        let is_restored = view.is_held() && view.nodes.values().all(is_unstarted);
        (view.version == 1 || is_restored).then_some(view)
    }

    /// Returns this node and all seeds, which must be empty.
    pub(crate) async fn founders(&self) -> Result<Vec<NodeInfo>, InitError> {
        let shared = &self.shared;
        let (info, seed) = (shared.empty_info(), None);
        let mut founders = BTreeMap::from([(info.name.clone(), FoundingNode { info, seed })]);
        for response in self.responsive_seeds().await {
            let seed = response.seed;
            let info = match response.info {
                Err(source) => return Err(InitError::SeedSilent { seed, source }),
                Ok(info) if shared.is_this_node(&info) => continue,
                Ok(info) => info,
            };
            if shared.is_foreign(&info) {
                return Err(InitError::OtherCluster {
                    seed,
                    found: info.cluster_name,
                    name: shared.config.cluster.clone(),
                });
            }
            if let Stage::Member { cluster, .. } = info.stage {
                return Err(InitError::SeedTaken { seed, cluster });
            }
            let name = info.name.clone();
            match founders.get(&name) {
                // One node may be listed under two seed addresses.
                Some(same) if same.seed.is_some() && same.info == info => {}
                Some(_) => return Err(InitError::NameTwice { name }),
                None => {
                    let seed = Some(seed);
                    founders.insert(name, FoundingNode { info, seed });
                }
            }
        }
        // This node comes first, so that it is a voter and can initialise the group.
        let (own, others): (Vec<FoundingNode>, Vec<FoundingNode>) = founders
            .into_values()
            .partition(|founder| founder.seed.is_none());
        let all = own.into_iter().chain(others);
        Ok(all.map(|founder| founder.info).collect())
    }

    /// Plans the first view of an empty cluster. Its nodes get their IDs in the order of `founders`.
    pub(crate) fn plan_first_view(
        &self,
        founders: &[NodeInfo],
        shards: u32,
    ) -> Result<View, InitError> {
        let shared = &self.shared;
        let level = founders.iter().map(|info| info.level).min();
        let level = level.unwrap_or(shared.config.level);
        let nodes: Vec<NewNode> = (1..)
            .zip(founders.iter().cloned())
            .map(|(id, info)| NewNode {
                id: NodeId(id),
                name: info.name,
                disk: DiskId(shared.deps.rng.next_u128()),
                level: info.level,
                addresses: info.addresses,
                zone: info.zone.filter(|_| level >= ZONES),
            })
            .collect();
        let ids: BTreeSet<NodeId> = nodes.iter().map(|node| node.id).collect();
        let zones = Zones::new(nodes.iter().map(|node| (node.id, node.zone.as_deref())));
        let replica = |node: &NodeId| Replica {
            id: ReplicaId(node.0),
            node: *node,
        };
        let bootstrap = Bootstrap {
            cluster: new_cluster_id(shared.deps.rng.next_u128(), shared.deps.clock().wall_ms()),
            level,
            payload_limit: shared.config.payload_limit,
            meta: ids.iter().map(replica).collect(),
            shards: placement::first(&ids, zones, shards),
            nodes,
        };
        let mut view = View::empty();
        match view.apply(&Command::Bootstrap(bootstrap)) {
            Outcome::Refused(refusal) => Err(InitError::Refused(refusal)),
            Outcome::Done { .. } | Outcome::Added { .. } => Ok(view),
        }
    }

    /// Returns the seeds' responses. It retries for a while if one is silent, because nodes often
    /// start together.
    async fn responsive_seeds(&self) -> Vec<SeedResponse> {
        let shared = &self.shared;
        let clock = shared.deps.clock();
        let deadline = clock.now().saturating_add(shared.config.times.call);
        loop {
            let responses = shared.ask_seeds().await;
            let awake = responses.iter().all(|response| response.info.is_ok());
            if awake || clock.now() >= deadline || shared.deps.stop.is_cancelled() {
                return responses;
            }
            clock.sleep(shared.config.times.retry).await;
        }
    }

    /// Makes every node in the plan a member. This node goes first, which saves the plan to its
    /// disk.
    async fn adopt_all(&self, view: &View) -> Result<(), InitError> {
        let shared = &self.shared;
        let mine = |node: &&Node| node.name == shared.config.name;
        let (own, others): (Vec<_>, Vec<_>) = view.nodes.values().partition(mine);
        for node in own.into_iter().chain(others) {
            let adopt = Adopt {
                cluster: view.cluster,
                node: node.id,
                disk: node.disk,
                view: view.clone(),
            };
            let done = if mine(&node) {
                self.adopt(adopt).await
            } else {
                shared.adopted(&node.addresses.peer, adopt).await
            };
            done.map_err(|source| InitError::Adopt {
                name: node.name.clone(),
                source,
            })?;
        }
        Ok(())
    }

    /// Proposes the bootstrap. Returns true if it had already been committed.
    async fn propose_bootstrap(&self, view: &View) -> Result<bool, InitError> {
        let shared = &self.shared;
        let command = if view.is_held() {
            Command::Restore(Arc::new(view.clone()))
        } else {
            Command::Bootstrap(bootstrap_of(view))
        };
        let clock = shared.deps.clock();
        let deadline = clock.now().saturating_add(shared.config.times.init);
        loop {
            let left = deadline.saturating_sub(clock.now());
            if left == Duration::ZERO {
                return Err(InitError::NoLeader);
            }
            match shared.propose(&command, left).await {
                Ok(Outcome::Done { .. } | Outcome::Added { .. }) => return Ok(false),
                Ok(Outcome::Refused(Refusal::Bootstrapped { cluster }))
                    if cluster == view.cluster =>
                {
                    return Ok(true);
                }
                Ok(Outcome::Refused(refusal)) => return Err(InitError::Refused(refusal)),
                // The bootstrap is idempotent, so retry.
                Err(ProposeFailed::Unknown) => {}
                Err(ProposeFailed::NoLeader) => return Err(InitError::NoLeader),
                Err(ProposeFailed::Stopped) => return Err(InitError::Stopped),
            }
        }
    }
}

/// Reconstructs the bootstrap command from a view of version 1.
fn bootstrap_of(view: &View) -> Bootstrap {
    let node = |node: &Node| NewNode {
        id: node.id,
        name: node.name.clone(),
        disk: node.disk,
        level: node.level,
        addresses: node.addresses.clone(),
        zone: node.zone.clone(),
    };
    let row = |row: &ShardRow| Placement {
        shard: row.id,
        nodes: row.replicas.iter().map(|r| r.node).collect(),
        preferred: row.preferred,
    };
    Bootstrap {
        cluster: view.cluster,
        level: view.level,
        payload_limit: view.payload_limit,
        nodes: view.nodes.values().map(node).collect(),
        meta: view.meta.clone(),
        shards: view.shards.iter().map(row).collect(),
    }
}
