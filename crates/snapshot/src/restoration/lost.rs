//! Brings back the lost shards of a running cluster, from a snapshot or empty (R5).
//!
//! A loaded shard serves at once and cannot be loaded again, so a doubtful snapshot is refused first.

use std::cell::Cell;

use fanfare_client::Admin;
use fanfare_core::id::ShardId;
use fanfare_host::Clock;
use fanfare_rpc::convert::stored::encode_restore_source;
use fanfare_rpc::snapshots::{LoadRequest, LoadStatus, LoadStep, LostShards, RecreateRequest};

use super::{DEFAULT_WAIT, MIN_WAIT, POLL_INTERVAL, Restoration, RestoreOptions, Restored, view};
use crate::calls::{CallFailure, Calls, LEADER_TIMEOUT};
use crate::error::Error;
use crate::id::SnapshotId;
use crate::manifest::Manifest;
use crate::observer::{Done, Observer};
use crate::repository::Repository;

/// Returns the shards that a running cluster cannot serve. Nothing changes.
pub async fn find_lost_shards(admin: &Admin) -> Result<LostShards, Error> {
    let found = admin.recreate_shards(&RecreateRequest::default()).await;
    found.map_err(Error::Cluster)
}

/// Loads the shards that were `found` to be lost, and waits for their leaders. It may be cancelled at any
/// moment, and a second call continues.
pub async fn restore_lost_shards(
    repository: &Repository,
    admin: &Admin,
    found: &LostShards,
    options: &RestoreOptions,
    observer: &dyn Observer,
) -> Result<Restored, Error> {
    let calls = Calls {
        clock: &*repository.clock,
        observer,
        node_timeout: options.wait.unwrap_or(DEFAULT_WAIT).max(MIN_WAIT),
    };
    let (manifest, mut request) =
        Box::pin(choose(repository, &calls, admin, found, options.id)).await?;
    if manifest.started_ms < found.last_snapshot_ms && !options.accept_data_loss {
        return Err(Error::NotNewest(manifest.id, found.last_snapshot_ms));
    }
    request.shards.clone_from(&found.lost);
    recreate(&calls, admin, &request).await?;
    let run = Restoration {
        repository,
        admin,
        calls,
        manifest: &manifest,
        cluster: found.cluster,
        accepts_damage: options.accept_data_loss,
        done: Cell::new(Done {
            total: found.lost.len() as u64,
            ..Done::default()
        }),
    };
    Box::pin(run.complete(&found.lost, manifest.started_ms)).await
}

/// Returns the `named` snapshot, or else the newest that has all lost shards, if the cluster accepts it as
/// its own. A partial snapshot will do. The request describes the snapshot, and names no shard yet.
async fn choose(
    repository: &Repository,
    calls: &Calls<'_>,
    admin: &Admin,
    found: &LostShards,
    named: Option<SnapshotId>,
) -> Result<(Manifest, RecreateRequest), Error> {
    let mut refusal = None;
    let ids = repository.ids().await?.into_iter().rev();
    for id in ids.filter(|id| named.is_none_or(|named| named == *id)) {
        let Some(manifest) = repository.manifest(id).await? else {
            continue;
        };
        let request = RecreateRequest {
            shards: Vec::new(),
            snapshot: encode_restore_source(&view::describe(repository, &manifest).await?),
        };
        let has_all = (found.lost.iter()).all(|shard| manifest.shard(*shard).is_some());
        let error = match recreate(calls, admin, &request).await {
            Ok(_) if has_all || named.is_some() => return Ok((manifest, request)),
            Ok(_) => Error::OnlyPartial,
            Err(error @ Error::Cluster(_)) => error,
            Err(error) => return Err(error),
        };
        refusal.get_or_insert(error);
    }
    Err(refusal.unwrap_or(named.map_or(Error::NoSnapshot, Error::UnknownSnapshot)))
}

/// Starts a lost shard without any data, and waits for its leader.
pub async fn start_empty(admin: &Admin, clock: &dyn Clock, shard: ShardId) -> Result<(), Error> {
    let calls = Calls {
        clock,
        observer: &(),
        node_timeout: DEFAULT_WAIT,
    };
    let request = RecreateRequest {
        shards: vec![shard],
        ..RecreateRequest::default()
    };
    let request = LoadRequest {
        cluster: recreate(&calls, admin, &request).await?.cluster,
        shard,
        // The node remembers a failure under this number, which the next command must not repeat.
        number: clock.wall_ms(),
        step: LoadStep::Empty,
    };
    let deadline = clock.now() + LEADER_TIMEOUT;
    let why = loop {
        let status = calls.repeat("the shard", DEFAULT_WAIT, || admin.load_shard(&request));
        match status
            .await
            .map_err(|failure| failure.into_load_error(shard))?
        {
            LoadStatus::Serving => return Ok(()),
            LoadStatus::Failed(why) => break why,
            LoadStatus::Occupied => {
                break "another command is loading it from a snapshot".to_owned();
            }
            LoadStatus::Accepted
            | LoadStatus::Working
            | LoadStatus::Unknown
            | LoadStatus::Loaded => {}
        }
        if clock.now() >= deadline {
            break format!("it has no leader after {LEADER_TIMEOUT:?}");
        }
        clock.sleep(POLL_INTERVAL).await;
    };
    Err(Error::NotRestored { shard, why })
}

async fn recreate(
    calls: &Calls<'_>,
    admin: &Admin,
    request: &RecreateRequest,
) -> Result<LostShards, Error> {
    let call = calls.repeat("the metadata", calls.node_timeout, || {
        admin.recreate_shards(request)
    });
    call.await.map_err(|failure| match failure {
        CallFailure::Refused(error) => Error::Cluster(error),
        CallFailure::NoNode(why) | CallFailure::TimedOut(why) | CallFailure::PinFailed(why) => {
            Error::NotRecreated(why)
        }
    })
}
