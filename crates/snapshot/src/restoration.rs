//! Restores a snapshot: creates the view through the ops port, sends each shard to its node, and waits
//! for their leaders.
//!
//! The cluster records which shards it lacks, so the command keeps no state, and a repeated one
//! continues. It takes no lock, so it needs no permission to write.

mod lost;
mod shard;
mod view;

use std::cell::Cell;
use std::time::Duration;

use fanfare_client::{Address, Admin, AdminError, Code, Machine};
use fanfare_core::id::{ClusterId, ShardId};
use fanfare_core::name::TopicName;
use fanfare_rpc::snapshots::{LoadRequest, LoadStatus, LoadStep};
use futures_util::stream::{self, StreamExt as _};

use crate::calls::{CallFailure, Calls, LEADER_TIMEOUT};
use crate::error::{DamagedFile, Error};
use crate::id::SnapshotId;
use crate::manifest::Manifest;
use crate::observer::{Done, Observer};
use crate::repository::Repository;
use crate::verification::has_bad_file;
pub use lost::{find_lost_shards, restore_lost_shards, start_empty};
use shard::Outcome;

/// The number of shards that are sent at once. Each holds a chunk and one block of its checkpoint.
const CONCURRENT_SHARDS: usize = 4;
/// How long nodes are awaited, unless the caller says otherwise.
const DEFAULT_WAIT: Duration = Duration::from_secs(30);
/// The least time that the nodes of a new cluster get to start serving.
const MIN_WAIT: Duration = Duration::from_secs(10);
/// The pause before a node is asked again.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The nodes that a snapshot is restored onto.
#[derive(Clone, Copy)]
pub struct Destination<'a> {
    /// The ops port of one of the empty nodes, or of any storage node of an unfinished restore.
    pub ops: &'a Address,
    /// Its credential is that node's `ops.token`.
    pub ops_machine: &'a Machine,
    /// It is first used once the view exists, so its credential may be an API key of the snapshot.
    pub admin: &'a Admin,
}

/// What is restored, and how.
#[derive(Clone, Debug, Default)]
pub struct RestoreOptions {
    /// By default, that of an unfinished restore, or else the newest.
    pub id: Option<SnapshotId>,
    /// Loads only the shard of this topic. A cluster that is created so is never resumed.
    pub topic: Option<TopicName>,
    /// Loads tables of messages even if they are damaged or missing.
    pub accept_data_loss: bool,
    /// How long nodes that are down or starting are awaited. By default that is 30 s, but the ops
    /// port must be reachable at once.
    pub wait: Option<Duration>,
}

/// A cluster whose requested shards all have a leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restored {
    pub cluster: ClusterId,
    /// The snapshot that this run has read.
    pub manifest: Manifest,
    /// The start of the snapshot that the view is from. It is later than `manifest` if this run has
    /// completed a restore from an older snapshot.
    pub view_ms: u64,
    /// The shards that this run has loaded, sorted.
    pub loaded: Vec<ShardId>,
    pub sent_bytes: u64,
    /// The tables that were loaded although they are damaged.
    pub damaged: Vec<DamagedFile>,
}

/// Restores a snapshot onto empty nodes, or continues an unfinished restore. It may be cancelled at
/// any moment.
pub async fn restore(
    repository: &Repository,
    destination: Destination<'_>,
    options: &RestoreOptions,
    observer: &dyn Observer,
) -> Result<Restored, Error> {
    let begun = Box::pin(view::begin(repository, destination, options, observer)).await?;
    let all = (0..begun.manifest.shard_count()).map(ShardId);
    let is_wanted = |shard: &ShardId| begun.only.is_none_or(|only| only == *shard);
    let shards: Vec<ShardId> = all.filter(is_wanted).collect();
    let run = Restoration {
        repository,
        admin: destination.admin,
        calls: Calls {
            clock: &*repository.clock,
            observer,
            node_timeout: options.wait.unwrap_or(DEFAULT_WAIT).max(MIN_WAIT),
        },
        manifest: &begun.manifest,
        cluster: begun.cluster,
        accepts_damage: options.accept_data_loss,
        done: Cell::new(Done {
            total: shards.len() as u64,
            ..Done::default()
        }),
    };
    if begun.manifest.started_ms < begun.view_ms {
        Box::pin(run.require_rescue(&shards, begun.view_ms)).await?;
    }
    let done = Box::pin(run.complete(&shards, begun.view_ms)).await?;
    if let Some(newest) = begun
        .passed_over
        .filter(|_| done.loaded.is_empty() && begun.only.is_none())
    {
        let restored = done.manifest.id;
        return Err(Error::AlreadyRestored { restored, newest });
    }
    Ok(done)
}

/// One run of [`restore`], once the view exists.
struct Restoration<'a> {
    repository: &'a Repository,
    admin: &'a Admin,
    calls: Calls<'a>,
    manifest: &'a Manifest,
    cluster: ClusterId,
    accepts_damage: bool,
    done: Cell<Done>,
}

/// What has become of the shards that the cluster lacked, in their order.
#[derive(Default)]
struct Loads {
    loaded: Vec<ShardId>,
    accepted: Vec<DamagedFile>,
    refused: Vec<DamagedFile>,
}

fn is_unauthenticated(failure: &CallFailure) -> bool {
    matches!(
        failure,
        CallFailure::Refused(AdminError::Refused(error))
            if error.problem.code.known() == Some(Code::Unauthenticated)
    )
}

impl Restoration<'_> {
    /// Loads the shards, and waits for their leaders.
    async fn complete(&self, shards: &[ShardId], view_ms: u64) -> Result<Restored, Error> {
        let loads = Box::pin(self.load_all(shards)).await?;
        if !loads.refused.is_empty() {
            return Err(Error::Damaged(loads.refused));
        }
        Box::pin(self.await_leaders(shards)).await?;
        Ok(Restored {
            cluster: self.cluster,
            manifest: self.manifest.clone(),
            view_ms,
            loaded: loads.loaded,
            sent_bytes: self.done.get().bytes,
            damaged: loads.accepted,
        })
    }

    fn advance(&self, shards: u64, bytes: u64) {
        let mut done = self.done.get();
        (done.count, done.bytes) = (done.count + shards, done.bytes + bytes);
        self.done.set(done);
        self.calls.observer.progress(done);
    }

    /// Fails unless some shards are not loaded, and the snapshot of the view can provide none of them.
    /// Otherwise the operator wants all of the older snapshot, and would get none or a mixture.
    async fn require_rescue(&self, shards: &[ShardId], view_ms: u64) -> Result<(), Error> {
        let own = view::started_at(self.repository, view_ms).await?;
        let mut is_needed = false;
        for &shard in shards {
            let status = self.call(&self.request(shard, 0, LoadStep::Finish)).await?;
            if matches!(status, LoadStatus::Loaded | LoadStatus::Serving) {
                continue;
            }
            is_needed = match own.as_ref().map(|own| own.shard(shard)) {
                Some(Some(copy)) => has_bad_file(self.repository, copy).await?,
                Some(None) => true,
                None => self.accepts_damage,
            };
            if !is_needed {
                break;
            }
        }
        is_needed.then_some(()).ok_or(Error::OtherSnapshot(view_ms))
    }

    /// A damaged shard does not stop the others, so that only it has to come from elsewhere.
    async fn load_all(&self, shards: &[ShardId]) -> Result<Loads, Error> {
        let load = |&shard: &ShardId| async move { (shard, shard::load(self, shard).await) };
        let outcomes = stream::iter(shards).map(load);
        let (mut outcomes, mut loads) = (
            outcomes.buffer_unordered(CONCURRENT_SHARDS),
            Loads::default(),
        );
        while let Some((shard, outcome)) = outcomes.next().await {
            match outcome? {
                Outcome::WasLoaded => {}
                Outcome::Loaded(accepted) => {
                    loads.loaded.push(shard);
                    loads.accepted.extend(accepted);
                }
                Outcome::Damaged(file) => {
                    loads.refused.push(file);
                    continue;
                }
            }
            self.advance(1, 0);
        }
        loads.loaded.sort_unstable();
        loads.accepted.sort_by_key(|file| file.shard);
        loads.refused.sort_by_key(|file| file.shard);
        Ok(loads)
    }

    async fn await_leaders(&self, shards: &[ShardId]) -> Result<(), Error> {
        let Calls {
            clock,
            node_timeout,
            ..
        } = self.calls;
        // A large shard takes a while to start, however soon its node responds.
        let timeout = node_timeout.max(LEADER_TIMEOUT);
        for &shard in shards {
            let (request, deadline) = (
                self.request(shard, 0, LoadStep::Finish),
                clock.now() + timeout,
            );
            while self.call(&request).await? != LoadStatus::Serving {
                if clock.now() >= deadline {
                    let why = format!(
                        "it is loaded, but has no leader after {timeout:?}. `fanfare cluster status` \
                         shows the state of its nodes"
                    );
                    return Err(Error::NotRestored { shard, why });
                }
                self.advance(0, 0);
                clock.sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    fn request(&self, shard: ShardId, number: u64, step: LoadStep) -> LoadRequest {
        LoadRequest {
            cluster: self.cluster,
            shard,
            number,
            step,
        }
    }

    /// Repeats a request until the shard's node has responded.
    async fn call(&self, request: &LoadRequest) -> Result<LoadStatus, Error> {
        let (calls, shard) = (&self.calls, request.shard);
        let part = format!("shard {shard}");
        let repeat = || calls.repeat(&part, calls.node_timeout, || self.admin.load_shard(request));
        let mut response = repeat().await;
        // A command signs its own token only if the node has asked for one, which a node that was still
        // starting has not.
        if response.as_ref().is_err_and(is_unauthenticated) {
            calls.clock.sleep(POLL_INTERVAL).await;
            response = repeat().await;
        }
        response.map_err(|failure| failure.into_load_error(shard))
    }
}
