//! Chooses the snapshot of a restore, and gives its view to the nodes.

use std::time::Duration;

use bytes::Bytes;
use fanfare_client::{AdminError, Advice, Restoring, restore_cluster};
use fanfare_core::id::{ClusterId, ShardId};
use fanfare_core::restore::Source;
use fanfare_rpc::convert::stored::encode_restore_source;

use super::{DEFAULT_WAIT, Destination, POLL_INTERVAL, RestoreOptions};
use crate::choice;
use crate::error::Error;
use crate::id::SnapshotId;
use crate::manifest::{Manifest, ShardCopy};
use crate::observer::Observer;
use crate::repository::Repository;

/// A held cluster, and the snapshot that its missing shards come from.
pub(super) struct Begun {
    pub(super) cluster: ClusterId,
    pub(super) view_ms: u64,
    pub(super) manifest: Manifest,
    /// The shard of the requested topic.
    pub(super) only: Option<ShardId>,
    /// The snapshot that the command would have taken, had a restore of another not begun.
    pub(super) passed_over: Option<SnapshotId>,
}

/// Creates the cluster, or finds the one that is being restored.
pub(super) async fn begin(
    repository: &Repository,
    destination: Destination<'_>,
    options: &RestoreOptions,
    observer: &dyn Observer,
) -> Result<Begun, Error> {
    let offer = |manifest: Manifest| offer(repository, manifest, destination, options, observer);
    let Some(id) = options.id else {
        let manifest = choice::newest(repository, observer).await?;
        let begun = offer(manifest).await?;
        let view_ms = begun.view_ms;
        if begun.manifest.started_ms == view_ms {
            return Ok(begun);
        }
        // Shards come from another snapshot than the view only if the operator names it.
        let own = started_at(repository, view_ms).await?;
        let own = own.ok_or(Error::OtherSnapshot(view_ms))?;
        let newest = begun.manifest.id;
        observer.note(&format!(
            "continuing the restore of snapshot {}, not of the newest, {newest}",
            own.id
        ));
        return Ok(Begun {
            passed_over: Some(newest),
            ..offer(own).await?
        });
    };
    let manifest = repository.manifest(id).await?;
    let begun = offer(manifest.ok_or(Error::UnknownSnapshot(id))?).await?;
    if begun.manifest.started_ms > begun.view_ms {
        return Err(Error::OtherSnapshot(begun.view_ms));
    }
    Ok(begun)
}

/// Returns the snapshot that was started at this time.
pub(super) async fn started_at(
    repository: &Repository,
    started_ms: u64,
) -> Result<Option<Manifest>, Error> {
    let ids = repository.ids().await?.into_iter().rev();
    for id in ids.filter(|id| id.started_ms() == started_ms) {
        if let Some(manifest) = repository.manifest(id).await? {
            return Ok(Some(manifest));
        }
    }
    Ok(None)
}

fn table_bytes(copy: &ShardCopy) -> u64 {
    copy.tables.iter().map(|table| table.length).sum()
}

/// Reads what the nodes must know about a snapshot before they get its shards.
pub(super) async fn describe(
    repository: &Repository,
    manifest: &Manifest,
) -> Result<Source, Error> {
    // This release would drop the parts of the view that it does not know.
    if manifest.level > fanfare_core::level::KNOWN {
        return Err(Error::NewerLevel(manifest.level));
    }
    let copies = (0..manifest.shard_count()).map(|shard| manifest.shard(ShardId(shard)));
    Ok(Source {
        view: repository.view(manifest).await?,
        snapshot_ms: manifest.started_ms,
        shard_bytes: copies.map(|copy| copy.map_or(0, table_bytes)).collect(),
        only: None,
    })
}

/// Describes a snapshot to the nodes, which check it before they change anything.
async fn offer(
    repository: &Repository,
    manifest: Manifest,
    destination: Destination<'_>,
    options: &RestoreOptions,
    observer: &dyn Observer,
) -> Result<Begun, Error> {
    let mut source = describe(repository, &manifest).await?;
    // `fanfare cluster resume` takes this one over.
    source.view.repositories = Vec::from_iter(repository.location.clone());
    let only = options
        .topic
        .as_ref()
        .and_then(|name| source.view.shard_of(name));
    let source = encode_restore_source(&Source { only, ..source });
    let restoring = send(destination, source, options.wait, observer).await;
    let restoring = restoring.map_err(Error::Ops)?;
    if restoring.is_new {
        observer.note(&format!(
            "created the cluster {} from snapshot {}. If this command ends early, run it again: it \
             continues with the missing shards",
            restoring.cluster, manifest.id
        ));
    }
    Ok(Begun {
        cluster: restoring.cluster,
        view_ms: restoring.snapshot_ms,
        manifest,
        only,
        passed_over: None,
    })
}

/// Repeats the request for as long as nodes may be awaited.
async fn send(
    destination: Destination<'_>,
    source: Bytes,
    wait: Option<Duration>,
    observer: &dyn Observer,
) -> Result<Restoring, AdminError> {
    let (machine, ops) = (destination.ops_machine, destination.ops);
    let (began, mut noted) = (machine.clock.now(), String::new());
    loop {
        let error = match restore_cluster(machine, ops, source.clone()).await {
            Ok(restoring) => return Ok(restoring),
            Err(error) => error,
        };
        let limit = match &error {
            AdminError::Refused(refusal) => {
                if matches!(refusal.advice(), Advice::GiveUp | Advice::Reauthenticate) {
                    return Err(error);
                }
                wait.unwrap_or(DEFAULT_WAIT)
            }
            AdminError::Unreachable(_) | AdminError::NoAnswer(_) => wait.unwrap_or_default(),
        };
        if machine.clock.now().saturating_sub(began) >= limit {
            return Err(error);
        }
        let text = format!("waiting up to {limit:?}: {error}");
        if text != noted {
            observer.note(&text);
            noted = text;
        }
        machine.clock.sleep(POLL_INTERVAL).await;
    }
}
