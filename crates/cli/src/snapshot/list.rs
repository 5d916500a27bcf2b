//! `fanfare snapshot list`.

use std::time::{Duration, UNIX_EPOCH};

use fanfare_snapshot::{Done, Error, Manifest, Observer as _, Repository, SnapshotId};
use serde_json::{Value, json};

use super::repository::{Opened, Purpose};
use crate::args::{SnapshotList, Trust};
use crate::ask::count;
use crate::failure::Failure;
use crate::table::{age, bytes};
use crate::{connection, output};

pub fn run(args: &SnapshotList) -> Result<(), Failure> {
    let describe = |done: Done| format!("{} of {} manifests read", done.count, done.total);
    let opened = Opened::open(&args.repository, Purpose::Inspect, describe)?;
    connection::run(&Trust::default(), async |machine| {
        list(&opened, machine.clock.wall_ms(), args.json).await
    })
}

async fn list(opened: &Opened, now_ms: u64, is_json: bool) -> Result<(), Failure> {
    let ids = opened.repository.ids().await;
    let ids = ids.map_err(|error| opened.failure(error))?;
    let owner = opened
        .repository
        .owner()
        .await
        .map_err(|error| opened.failure(error))?;
    let (mut rows, mut unreadable) = (Vec::new(), 0);
    let mut done = Done {
        total: ids.len() as u64,
        ..Done::default()
    };
    for id in ids {
        match read(&opened.repository, id).await {
            Ok(None) => {}
            Ok(Some(manifest)) if is_json => output::line(&snapshot_json(&manifest).to_string())?,
            Ok(Some(manifest)) => rows.push(cells(&manifest, now_ms)),
            Err(error @ Error::BadFile { .. }) => {
                unreadable += 1;
                output::note(&error.to_string());
            }
            Err(error) => return Err(opened.failure(error)),
        }
        done.count += 1;
        opened.progress(done);
    }
    if !rows.is_empty() {
        output::table("ID|TIME|>AGE|>SHARDS|>SIZE|CLUSTER", &rows)?;
        if let Some(owner) = owner {
            output::note(&format!("the repository belongs to the cluster {owner}"));
        }
    } else if !is_json && unreadable == 0 {
        output::note(&format!("{} has no snapshot", opened.name));
    }
    if unreadable > 0 {
        let (name, manifests) = (&opened.name, count(unreadable, "manifest"));
        let why = format!("{name}: the list is incomplete, because {manifests} cannot be read");
        return Err(Failure::Unsuccessful(why));
    }
    Ok(())
}

/// Returns a snapshot with its cluster, even if an older release has written it.
async fn read(repository: &Repository, id: SnapshotId) -> Result<Option<Manifest>, Error> {
    let Some(manifest) = repository.manifest(id).await? else {
        return Ok(None);
    };
    let cluster = repository.cluster_of(&manifest).await?;
    Ok(Some(Manifest {
        cluster,
        ..manifest
    }))
}

fn cells(manifest: &Manifest, now_ms: u64) -> [String; 6] {
    let age = if manifest.id.is_in_future(now_ms) {
        "future".to_owned()
    } else {
        age(Duration::from_millis(
            now_ms.saturating_sub(manifest.started_ms),
        ))
    };
    let mut shards = manifest.shards.len().to_string();
    if manifest.is_partial() {
        shards = format!("partial:{shards}/{}", manifest.shard_count());
    }
    let cluster = manifest.cluster.as_ref();
    [
        manifest.id.to_string(),
        time(manifest.id),
        age,
        shards,
        bytes(manifest.bytes()),
        cluster.map_or_else(|| "?".to_owned(), ToString::to_string),
    ]
}

/// Formats the start of a snapshot, in UTC.
pub fn time(id: SnapshotId) -> String {
    const END_OF_9999: u64 = 253_402_300_799_999;
    let time = UNIX_EPOCH + Duration::from_millis(id.started_ms().min(END_OF_9999));
    humantime::format_rfc3339_millis(time).to_string()
}

pub fn snapshot_json(manifest: &Manifest) -> Value {
    let cluster = manifest.cluster.as_ref();
    json!({
        "id": manifest.id,
        "time": time(manifest.id),
        "bytes": manifest.bytes(),
        "cluster": cluster.map(|cluster| cluster.id),
        "cluster_name": cluster.and_then(|cluster| cluster.name.as_ref()),
        "missing_shards": manifest.missing,
    })
}
