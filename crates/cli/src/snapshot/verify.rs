//! `fanfare snapshot verify`.

use fanfare_snapshot::{BadFile, Done, Verified};
use serde_json::{Value, json};

use super::repository::{IfMissing, Opened};
use crate::args::{SnapshotVerify, Trust};
use crate::ask::count;
use crate::failure::Failure;
use crate::table::bytes;
use crate::{connection, output};

pub fn run(args: &SnapshotVerify) -> Result<(), Failure> {
    let opened = Opened::open(&args.repository, IfMissing::Fail, describe)?;
    connection::run(&Trust::default(), async |_| {
        let verified = fanfare_snapshot::verify(&opened.repository, args.id, &opened).await;
        let verified = verified.map_err(|error| opened.failure(error))?;
        print(&verified, args.json)?;
        if verified.bad.is_empty() {
            return Ok(());
        }
        let why = format!("{}: {}", opened.name, advice(&verified.bad));
        Err(Failure::Unsuccessful(why))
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
        let json = json!({ "snapshots": snapshots, "bytes": verified.bytes, "bad_files": bad });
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
            "{files}. Run `fanfare snapshot create --full`, which also replaces the tables that the \
             cluster still has"
        )
    } else {
        format!("{files}. Take a new snapshot with `fanfare snapshot create`")
    };
    if !bad.iter().all(BadFile::is_table) {
        advice.push_str(
            ". That does not heal a checkpoint, a view or a manifest, so then prune the damaged \
             snapshot, or delete its directory `snapshots/ID`. With a bad manifest, only deleting works",
        );
    }
    advice
}
