//! The state that the membership tasks and request handlers share, and their operations on the data
//! directory.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use fanfare_consensus::{Group, GroupId, Identity, IdentityError};
use fanfare_core::budget::lowering::Unconfirmed;
use fanfare_core::edge_nodes::{RecentChanges, Registry, StorageStatus};
use fanfare_core::fitness::{RoundTrips, Verdict};
use fanfare_core::id::{ClusterId, Generation, NodeId, ReplicaId};
use fanfare_core::view::View;
use fanfare_host::{Counter, Disk};
use fanfare_rpc::members::{HandOver, Heartbeat, Stage};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::cold_copy::ColdCopy;
use crate::duplicates::DuplicateNodeDetector;
use crate::hint::{Hint, WriteLock};
use crate::registration::Registration;
use crate::renewals::{Renewals, Renewed};
use crate::{Config, Deps, Detector, HintError, MetaMachine, StartError};

/// The error of the last request to each address that did not respond.
pub(crate) type UnreachableAddresses = BTreeMap<String, String>;

/// Publishes `now`, but only notifies receivers if the value changed. Returns true if it did.
pub(crate) fn publish_if_changed<T: PartialEq>(sender: &watch::Sender<T>, now: T) -> bool {
    sender.send_if_modified(|known| {
        let is_news = *known != now;
        *known = now;
        is_news
    })
}

/// The state that the membership tasks and request handlers share.
pub(crate) struct Shared {
    pub(crate) config: Config,
    pub(crate) deps: Deps,
    /// The membership stage, which is `None` until the marker has been looked for.
    pub(crate) stage: watch::Sender<Option<Stage>>,
    pub(crate) views: watch::Sender<Arc<View>>,
    /// The transfer that this node requests as the metadata leader.
    pub(crate) hand_over: watch::Sender<Option<HandOver>>,
    /// The latest transfer that any node has requested.
    pub(crate) hand_over_request: watch::Sender<Option<HandOver>>,
    /// Which nodes should not lead, and which should take over from this one.
    pub(crate) verdict: watch::Sender<Arc<Verdict>>,
    pub(crate) group: watch::Sender<Option<Group<MetaMachine>>>,
    pub(crate) registration: watch::Sender<Registration>,
    /// Allows one `init` at a time.
    pub(crate) init: tokio::sync::Mutex<()>,
    /// Allows one adoption or repair at a time.
    pub(crate) adoption: tokio::sync::Mutex<()>,
    /// Held while shards are placed or the feature level is raised.
    pub(crate) placing: tokio::sync::Mutex<()>,
    pub(crate) started: AtomicBool,
    hint: Mutex<Option<Hint>>,
    /// Held while the hint is written, because concurrent writes would use the same temporary file.
    hint_file: WriteLock,
    /// Records the responses to this node's own heartbeats, which alone show that a node is reachable.
    pub(crate) detector: Mutex<Detector>,
    /// Records the heartbeats that arrive from other nodes.
    pub(crate) callers: Mutex<Detector>,
    /// Records when this node last had no trouble opening a connection to each node.
    pub(crate) connects: Mutex<Detector>,
    /// The round trips to each node that has responded.
    pub(crate) round_trips: Mutex<BTreeMap<NodeId, RoundTrips>>,
    /// The last heartbeat of each node.
    pub(crate) heartbeats: Mutex<BTreeMap<NodeId, Arc<Heartbeat>>>,
    pub(crate) view_hash: Mutex<CachedHash>,
    /// The nodes whose addresses lead to another cluster.
    pub(crate) misrouted: Mutex<BTreeSet<NodeId>>,
    /// The addresses that did not respond to the last request.
    pub(crate) missed: Mutex<UnreachableAddresses>,
    /// A warning for as long as this node cannot reach itself at its advertised address.
    pub(crate) address_warning: watch::Sender<Option<String>>,
    /// A warning about seeds that belong to another cluster.
    pub(crate) foreign_seeds: watch::Sender<Option<String>>,
    /// On the metadata leader, a warning about moves that wait for disk space.
    pub(crate) blocked_moves: watch::Sender<Option<String>>,
    /// The reason why the cluster has not admitted this node yet.
    pub(crate) join_error: watch::Sender<Option<String>>,
    /// How many milliseconds each other node's wall clock is ahead of this one's.
    pub(crate) ahead: Mutex<BTreeMap<NodeId, i64>>,
    /// True while no seed that responds belongs to a cluster.
    pub(crate) no_cluster: watch::Sender<bool>,
    /// The bytes of history that this node may currently hold.
    pub(crate) history_budget: watch::Sender<u64>,
    /// The budget that is not in the view, because it would trim stored messages.
    pub(crate) unconfirmed_budget: Mutex<Option<Unconfirmed>>,
    /// The `history.disk` of a node that has started empty, which a restore checks its shards against.
    pub(crate) first_disk_budget: OnceLock<u64>,
    pub(crate) renewals: Renewals,
    pub(crate) duplicate_names: DuplicateNodeDetector,
    /// The renewal count that the data directory had at startup.
    pub(crate) renewed: OnceLock<Option<Renewed>>,
    /// Set if the data directory had the marker of a cold copy at startup.
    pub(crate) cold_copy: OnceLock<ColdCopy>,
    pub(crate) edges: Mutex<Registry>,
    /// The links of edge nodes that were refused.
    pub(crate) edges_refused: Counter,
    /// What this node tells its edge nodes.
    pub(crate) edge_status: watch::Sender<StorageStatus>,
    /// The latest changes of the view, for edge nodes.
    pub(crate) changes: Arc<Mutex<RecentChanges>>,
}

/// The hash of one version of the view, once it is computed.
#[derive(Debug, Default)]
pub(crate) struct CachedHash {
    pub(crate) version: u64,
    pub(crate) since: std::time::Duration,
    pub(crate) crc: Option<u32>,
}

impl Shared {
    pub(crate) fn new(config: Config, deps: Deps) -> Self {
        let detector = Detector::new(config.times.suspect, config.times.away);
        Self {
            history_budget: watch::Sender::new(config.history_budget),
            unconfirmed_budget: Mutex::default(),
            edges: Mutex::new(Registry::new(config.max_edges, deps.clock().now())),
            blocked_moves: watch::Sender::new(None),
            edges_refused: Counter::default(),
            edge_status: watch::Sender::default(),
            changes: Arc::default(),
            config,
            deps,
            stage: watch::Sender::new(None),
            views: watch::Sender::new(Arc::new(View::empty())),
            hand_over: watch::Sender::new(None),
            hand_over_request: watch::Sender::new(None),
            verdict: watch::Sender::default(),
            group: watch::Sender::new(None),
            registration: watch::Sender::new(Registration::Pending),
            init: tokio::sync::Mutex::new(()),
            adoption: tokio::sync::Mutex::new(()),
            placing: tokio::sync::Mutex::new(()),
            started: AtomicBool::new(false),
            hint: Mutex::new(None),
            hint_file: WriteLock::default(),
            callers: Mutex::new(detector.clone()),
            connects: Mutex::new(detector.clone()),
            detector: Mutex::new(detector),
            round_trips: Mutex::default(),
            heartbeats: Mutex::new(BTreeMap::new()),
            view_hash: Mutex::default(),
            misrouted: Mutex::default(),
            missed: Mutex::default(),
            address_warning: watch::Sender::new(None),
            foreign_seeds: watch::Sender::new(None),
            join_error: watch::Sender::new(None),
            ahead: Mutex::default(),
            no_cluster: watch::Sender::new(false),
            first_disk_budget: OnceLock::new(),
            renewals: Renewals::default(),
            duplicate_names: DuplicateNodeDetector::default(),
            renewed: OnceLock::new(),
            cold_copy: OnceLock::new(),
        }
    }

    /// Spawns a membership task, which is cancelled when the node stops.
    pub(crate) fn run(self: &Arc<Self>, task: impl Future<Output = ()> + Send + 'static) {
        let task = self.deps.stop.clone().run_until_cancelled_owned(task);
        self.deps.groups.tasks.spawn(task);
    }

    /// Returns this node's identity, once it is a member.
    pub(crate) fn member(&self) -> Option<Member> {
        match *self.stage.borrow() {
            Some(Stage::Member {
                cluster,
                node,
                generation,
                ..
            }) => Some(Member {
                cluster,
                node,
                generation,
            }),
            Some(Stage::Empty) | None => None,
        }
    }

    pub(crate) fn enter(&self, identity: Identity) {
        self.stage.send_replace(Some(Stage::Member {
            cluster: identity.cluster,
            node: identity.node,
            generation: identity.generation,
            view: 0,
        }));
    }

    /// Returns the running replica of the metadata group.
    pub(crate) fn group(&self) -> Option<Group<MetaMachine>> {
        self.group.borrow().clone()
    }

    /// Returns the applied view, or the hint if that is newer.
    pub(crate) fn newest_view(&self) -> Arc<View> {
        let applied = Arc::clone(&self.views.borrow());
        match &*self.hint.lock() {
            Some(hint) if hint.view.version > applied.version => Arc::new(hint.view.clone()),
            _ => applied,
        }
    }

    pub(crate) fn hint(&self) -> Option<Hint> {
        self.hint.lock().clone()
    }

    pub(crate) async fn marker(&self) -> Result<Identity, IdentityError> {
        self.disk(Identity::read).await
    }

    pub(crate) async fn read_hint(&self, marker: Identity) -> Result<Option<Hint>, HintError> {
        let hint = self.disk(Hint::read).await?;
        let own = |hint: &Hint| hint.view.cluster == marker.cluster;
        if hint.as_ref().is_some_and(|hint| !own(hint)) {
            tracing::warn!(
                "the saved copy of the cluster state belongs to another cluster: it is ignored"
            );
        }
        let hint = hint.filter(own);
        if let Some(hint) = &hint {
            self.deps.routes.update(&hint.view);
        }
        self.hint.lock().clone_from(&hint);
        Ok(hint)
    }

    /// Saves `view` as the hint. `begun` is true if this node's metadata replica has a log.
    pub(crate) async fn write_hint(&self, begun: bool, view: &View) -> Result<(), HintError> {
        let view = view.clone();
        let hint = Hint { begun, view };
        let stored = hint.clone();
        let write = move |disk: &dyn Disk, dir: &Path| stored.write(disk, dir);
        self.disk(self.hint_file.take(write).await).await?;
        self.deps.routes.update(&hint.view);
        *self.hint.lock() = Some(hint);
        Ok(())
    }

    /// Fails if the cluster's feature level is too high for this binary. Call this before starting
    /// any group.
    pub(crate) fn check_level(&self, hint: Option<&Hint>) -> Result<(), StartError> {
        let (level, known) = (hint.map_or(0, |hint| hint.view.level), self.config.level);
        if level > known {
            return Err(StartError::BinaryTooOld { level, known });
        }
        Ok(())
    }

    pub(crate) async fn stored_replicas(&self) -> Result<Vec<(GroupId, ReplicaId)>, StartError> {
        let store = self.deps.groups.store.clone();
        let listed = self.disk(move |_, dir| store.replicas().map_err(IdentityError::at(dir)));
        Ok(listed.await?)
    }

    /// Fails if a directory without a marker has data, so that it is not mistaken for a new one.
    pub(crate) async fn is_unused(&self) -> Result<(), StartError> {
        let store = self.deps.groups.store.clone();
        let found = self.disk(move |_, dir| {
            if store.is_unused().map_err(IdentityError::at(dir))? {
                return Ok(None);
            }
            store.copied_marker().map(Some)
        });
        let Some(copy) = found.await? else {
            return Ok(());
        };
        let dir = self.deps.dir.clone();
        let put_back = match copy {
            Some(copy) => format!(
                "the log has a copy of it: restore it with `cp {} {}`, then start again",
                copy.display(),
                dir.join("identity").display()
            ),
            None => {
                "restore it from any backup of this directory, however old, and start again; without a \
                 backup, replace the node (`fanfare cluster replace`)"
                    .to_owned()
            }
        };
        Err(StartError::MarkerLost { dir, put_back })
    }

    /// Durably increments the generation, first in the store's markers and then in the node's.
    pub(crate) async fn count(&self, marker: Identity) -> Result<Identity, IdentityError> {
        let store = self.deps.groups.store.clone();
        self.disk(move |disk, dir| {
            store.sign(&marker.next())?;
            let started = marker.next_generation(disk, dir)?;
            // This makes copies detectable from now on, but the node can run without it.
            if let Err(error) = Renewed::begin(started).write(disk, dir) {
                tracing::debug!(%error, "failed to renew the data directory");
            }
            Ok(started)
        })
        .await
    }

    /// Restores the previous generation after a refused start, so that a copy cannot catch up with
    /// the original by restarting.
    pub(crate) async fn revert_generation(&self, marker: Identity) -> Result<(), IdentityError> {
        let store = self.deps.groups.store.clone();
        self.disk(move |disk, dir| {
            marker.put(disk, dir)?;
            store.sign(&marker)
        })
        .await
    }
}

/// This node's identity in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Member {
    pub(crate) cluster: ClusterId,
    pub(crate) node: NodeId,
    pub(crate) generation: Generation,
}
