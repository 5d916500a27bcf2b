//! `fanfare snapshot verify`.

use fanfare_snapshot::{BadFile, Done, Verified};
use serde_json::{Value, json};

use super::repository::{Opened, Purpose};
use crate::args::{SnapshotVerify, Trust};
use crate::ask::count;
use crate::failure::Failure;
use crate::table::bytes;
use crate::{connection, output};

pub fn run(args: &SnapshotVerify) -> Result<(), Failure> {
    let opened = Opened::open(&args.repository, Purpose::Work, describe)?;
    let (repository, failure) = (&opened.repository, |error| opened.failure(error));
    let mut newest = None;
    connection::run(&Trust::default(), async |_| {
        if args.newest {
            newest = Some(
                fanfare_snapshot::newest(repository, &opened)
                    .await
                    .map_err(failure)?,
            );
        }
        let id = newest.as_ref().map(|manifest| manifest.id).or(args.id);
        let verified = fanfare_snapshot::verify(repository, id, &opened)
            .await
            .map_err(failure)?;
        print(&verified, args.common.json)?;
        let why = if !verified.bad.is_empty() {
            advice(&verified.bad)
        } else if verified.partial == verified.snapshots {
            "no complete snapshot was verified".to_owned()
        } else {
            return Ok(());
        };
        Err(Failure::Unsuccessful(format!("{}: {why}", opened.name)))
    })?;
    let Some(manifest) = newest.filter(|_| args.record) else {
        return Ok(());
    };
    connection::run_admin(&args.common.connection, async |_, admin| {
        fanfare_snapshot::record_verified(repository, &manifest, &admin, &opened)
            .await
            .map_err(failure)
    })
}

fn describe(done: Done) -> String {
    let (snapshots, read) = (count(done.total, "snapshot"), bytes(done.bytes));
    format!("{} of {snapshots} verified, {read} read", done.count)
}

fn print(verified: &Verified, is_json: bool) -> Result<(), Failure> {
    let Verified { snapshots, bad, .. } = verified;
    if is_json {
        let file = |file: &BadFile| json!({ "file": file.path, "problem": file.why, "snapshots": file.snapshots });
        let bad: Vec<Value> = bad.iter().map(file).collect();
        let json = json!({ "snapshots": snapshots, "bytes": verified.bytes, "bad_files": bad, "partial": verified.partial });
        return output::line(&json.to_string());
    }
    for file in bad {
        let ids: Vec<String> = file.snapshots.iter().map(ToString::to_string).collect();
        output::line(&format!(
            "{}: {}\n  in {}",
            file.path,
            file.why,
            ids.join(", ")
        ))?;
    }
    output::lines(
        verified
            .partial
            .iter()
            .map(|id| format!("snapshot {id} is partial")),
    )?;
    let damaged = snapshots
        .iter()
        .filter(|id| bad.iter().any(|file| file.snapshots.contains(id)));
    output::line(&format!(
        "{} of {} intact, {} read",
        snapshots.len() - damaged.count(),
        count(snapshots.len() as u64, "snapshot"),
        bytes(verified.bytes)
    ))
}

fn advice(bad: &[BadFile]) -> String {
    let files = count(bad.len() as u64, "bad file");
    let mut advice = if bad.iter().any(BadFile::is_table) {
        format!(
            "{files}. Run `fanfare snapshot create --full`, which also replaces the files that the \
             cluster still has"
        )
    } else {
        format!("{files}. Take a new snapshot with `fanfare snapshot create`")
    };
    if !bad.iter().all(BadFile::is_table) {
        advice.push_str(
            ". That heals no file in `snapshots/`, so then prune the damaged \
             snapshot, or delete its directory `snapshots/ID`. With a bad manifest, only deleting works",
        );
    }
    advice
}
