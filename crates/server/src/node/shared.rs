//! The parts of a node that are there before it is a member of a cluster: store, wire, connections,
//! membership, counters.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::ops::Deref;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context as _, Result};
use fanfare_cluster::{Admission, Cluster, Routes};
use fanfare_consensus::barrier::Barriers;
use fanfare_consensus::{GroupDeps, OnPoison, Pace, RaftServer, Reserve, Store, StoreOptions};
use fanfare_core::id::NodeId;
use fanfare_core::likeness::Reports;
use fanfare_core::pause::Backlog;
use fanfare_core::readiness::Reach;
use fanfare_core::repair::Copy;
use fanfare_core::view::{Addresses, View};
use fanfare_edge::config::Tokens;
use fanfare_edge::limits::Pressure;
use fanfare_host::{Connector, Disk, Listener, Operation, PowerLost, beside_of};
use fanfare_rpc::client::{ClientSettings, PeerClients};
use fanfare_rpc::identity::{Identity, Local};
use fanfare_rpc::members::ReplicaStatus;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::base::{Base, fail};
use super::settings::access;
use super::up::Begun;
use super::{Budgets, Listeners, Mode};
use crate::codec;
use crate::config::Config;
use crate::health::Condition;
use crate::late::LatePeer;
use crate::wire::RaftWire;

/// The log's index may take this part of `log.budget` in memory...
const INDEX_SHARE: u64 = 32;
/// ...and at least this.
const LEAST_INDEX: u64 = 8 << 20;

/// Highest feature level this binary understands.
pub(crate) const LEVEL: u32 = fanfare_core::level::KNOWN;

/// What a node stands on.
pub(crate) struct Shared {
    base: Base,
    pub(crate) config: Config,
    /// How tokens are checked; `None`: no key is named.
    pub(crate) tokens: Option<Tokens>,
    /// How long requests may have lain unread.
    pub(crate) backlog: Arc<Backlog>,
    /// Whether it is short of memory.
    pub(crate) pressure: Arc<Pressure>,
    pub(crate) groups: GroupDeps,
    pub(crate) cluster: Cluster,
    pub(crate) barriers: Barriers,
    pub(crate) shard_keys: Option<usize>,
    pub(crate) clients: PeerClients,
    /// This node's broker, once there is one.
    pub(crate) own: LatePeer,
    pub(crate) local: Local,
    pub(crate) identity: watch::Sender<Option<Identity>>,
    pub(crate) views: watch::Sender<Arc<View>>,
    pub(crate) replicas: watch::Sender<Vec<ReplicaStatus>>,
    pub(crate) copies: watch::Sender<Vec<Copy>>,
    pub(crate) reach: watch::Sender<Option<Reach>>,
    /// How long what comes to this node waits for its process to run, on average; `None`: it has never stood still.
    pub(crate) standstill: watch::Sender<Option<Duration>>,
    /// Nodes whose disk has no room.
    pub(crate) full: watch::Sender<BTreeSet<NodeId>>,
    /// What other nodes tell of the state of their replicas.
    pub(crate) reports: watch::Sender<Arc<Reports>>,
    pub(crate) begun: Begun,
    /// The node leaves: a start that is under way goes no further.
    pub(crate) leave: CancellationToken,
}

impl Deref for Shared {
    type Target = Base;

    fn deref(&self) -> &Base {
        &self.base
    }
}

impl Shared {
    /// Opens the store and builds what stands on it; nothing is served yet.
    pub(crate) async fn build(
        base: Base,
        config: Config,
        tokens: Option<Tokens>,
        disk: Arc<dyn Disk>,
        connector: Arc<dyn Connector>,
        addresses: Addresses,
        mode: &Mode,
    ) -> Result<Self> {
        let options = StoreOptions::new(Arc::clone(&base.clock), Arc::clone(&base.rng));
        let store = open_store(&config, mode, options, &disk, &base).await?;
        base.health.met(Condition::Recovered);

        let routes = Routes::new();
        let clients = Arc::new(OnceLock::new());
        let wire = RaftWire {
            routes: routes.clone(),
            clients: Arc::clone(&clients),
            tasks: base.tracker.apart(),
        };
        let groups = GroupDeps {
            store,
            server: RaftServer::new(),
            wire: Arc::new(wire),
            clock: Arc::clone(&base.clock),
            tasks: base.tracker.clone(),
            pace: Pace::default(),
        };
        let (identity, identities) = watch::channel(None);
        let (views, seen) = watch::channel(Arc::new(View::empty()));
        let local = Local {
            identity: identities,
            view: seen,
        };
        let own = LatePeer::default();
        let peers = PeerClients::new(
            Arc::new(own.clone()),
            local.clone(),
            connector,
            base.tracker.clone(),
            ClientSettings::default(),
        );
        let peers = clients.get_or_init(|| peers).clone();

        let (replicas, reported) = watch::channel(Vec::new());
        let (copies, told) = watch::channel(Vec::new());
        let (reach, reached) = watch::channel(None);
        let (standstill, stood) = watch::channel(None);
        let seeds = match mode.init.is_some() && config.seeds.is_empty() {
            true => Vec::new(),
            false => config.seeds.clone(),
        };
        let deps = fanfare_cluster::Deps {
            groups: groups.clone(),
            disk,
            dir: config.data.clone(),
            dial: Arc::new(peers.clone()),
            commands: codec::commands(),
            views: codec::views(),
            rng: Arc::clone(&base.rng),
            routes,
            replicas: reported,
            copies: told,
            reach: reached,
            standstill: stood,
            access: access(&config, tokens.as_ref()),
            barriers: mode.barriers.clone(),
            stop: base.stop.clone(),
        };
        let mut membership =
            fanfare_cluster::Config::new(config.name.clone(), addresses, seeds, LEVEL);
        membership.cluster.clone_from(&config.cluster);
        membership.history_budget = config.history.budget;
        membership.version = crate::VERSION.to_owned();
        membership.group = membership.group.electing_after(config.raft.election);
        membership.times = mode.times.unwrap_or_default();
        // Who reaches the port is believed: he has proven who he is, or the configuration says that nobody else
        // reaches it.
        let alone = config.peer.listen.ip().is_loopback();
        let proven = config.peer.tls.is_on();
        if config.insecure_open || config.peer.cleartext || alone || proven {
            membership.admission = Admission::Open;
        }
        Ok(Self {
            base,
            config,
            tokens,
            backlog: Arc::default(),
            pressure: Arc::default(),
            groups,
            cluster: Cluster::new(membership, deps),
            barriers: mode.barriers.clone(),
            shard_keys: mode.shard_keys,
            clients: peers,
            own,
            local,
            identity,
            views,
            replicas,
            copies,
            reach,
            standstill,
            full: watch::Sender::new(BTreeSet::new()),
            reports: watch::Sender::new(Arc::default()),
            begun: Begun::default(),
            leave: CancellationToken::new(),
        })
    }

    /// The node must end. The first reason stays.
    pub(crate) fn fail(&self, why: anyhow::Error) {
        fail(&self.fatal, why);
    }
}

async fn open_store(
    config: &Config,
    mode: &Mode,
    mut options: StoreOptions,
    disk: &Arc<dyn Disk>,
    base: &Base,
) -> Result<Store> {
    options.segment_bytes = config.log.segment;
    options.snapshot_after = config.log.snapshot_after;
    options.log_budget = config.log.budget;
    let index = (config.log.budget / INDEX_SHARE).max(LEAST_INDEX);
    let budgets = Budgets::here(1);
    options.index_bytes = budgets.log_index(usize::try_from(index).unwrap_or(usize::MAX));
    options.metrics = Arc::clone(&base.metrics.store);
    let cache = budgets.log_cache(options.cache_bytes);
    options.cache_bytes = mode.log_cache.unwrap_or(cache);
    if config.log.reserve > 0 {
        options.reserve = Reserve {
            bytes: config.log.reserve,
            percent: 0,
        };
    }
    let fatal = base.fatal.clone();
    let on_poison: OnPoison = Arc::new(move |error| {
        if PowerLost::is_why(error) {
            return fail(&fatal, PowerLost.into());
        }
        let why = anyhow::anyhow!(
            "{error}: the node stops, because it can no longer trust what it wrote (no message was \
             acknowledged before it was on disk). Check the disk and its free space, then start the node \
             again: it verifies its data. If the disk is failing, replace the node: fanfare cluster replace"
        );
        fail(&fatal, why);
    });
    let (of_store, dir): (_, PathBuf) = (Arc::clone(disk), config.data.clone());
    let open = move || {
        let shown = dir.display().to_string();
        let made = of_store.create_dir_all(&dir);
        made.with_context(|| format!("cannot create {shown}"))?;
        match of_store.lock(&dir, true) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => anyhow::bail!(
                "the data directory {shown} is in use: another node or `fanfare doctor` has it open"
            ),
            held => held.with_context(|| format!("cannot lock {shown}"))?.keep(),
        }
        let opened = Store::open(of_store, dir, options, on_poison);
        opened.with_context(|| format!("cannot use the data directory {shown}"))
    };
    let opened = beside_of(&**disk, Operation::Read, &config.data, open).await;
    opened.context("opening the store")?
}

/// How a node is reached: as advertised, or at the addresses its endpoints are bound to.
pub(crate) fn addresses(config: &Config, listeners: &Listeners) -> Result<Addresses> {
    let of = |advertised: &str, listener: &dyn Listener| -> Result<String> {
        let bound: SocketAddr = listener.local_addr()?;
        Ok(if advertised.is_empty() {
            bound.to_string()
        } else {
            advertised.to_owned()
        })
    };
    Ok(Addresses {
        peer: of(&config.peer.advertise, &*listeners.peer)?,
        edge: of(&config.edge.advertise, &*listeners.edge)?,
        grpc: of(&config.grpc.advertise, &*listeners.grpc)?,
        ops: of(&config.ops.advertise, &*listeners.ops)?,
    })
}
