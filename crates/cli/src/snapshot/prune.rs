//! `fanfare snapshot prune`.

use fanfare_snapshot::{Done, Keep, Pruned};
use serde_json::json;

use super::list::time;
use super::repository::{Opened, Purpose};
use crate::args::{SnapshotPrune, Trust};
use crate::ask::count;
use crate::failure::Failure;
use crate::table::bytes;
use crate::{connection, output};

pub fn run(args: &SnapshotPrune) -> Result<(), Failure> {
    let describe = |done: Done| {
        format!(
            "{} deleted, {} freed",
            count(done.count, "file"),
            bytes(done.bytes)
        )
    };
    let opened = Opened::open(&args.repository, Purpose::Work, describe)?;
    let keep = Keep {
        last: args.keep_last.unwrap_or(0),
        within: args.keep_within,
    };
    let done = connection::run(&Trust::default(), async |_| {
        let pruning = fanfare_snapshot::prune(&opened.repository, keep, &opened);
        let pruned = opened.until_terminated(Box::pin(pruning)).await?;
        print(&pruned, args.json)
    });
    opened.close_if_interrupted(done)
}

fn print(pruned: &Pruned, is_json: bool) -> Result<(), Failure> {
    if is_json {
        let json =
            json!({ "deleted": pruned.deleted, "kept": pruned.kept, "freed_bytes": pruned.bytes });
        return output::line(&json.to_string());
    }
    let deleted = pruned.deleted.iter();
    output::lines(deleted.map(|id| format!("deleted snapshot {id} of {}", time(*id))))?;
    output::line(&format!(
        "kept {}, and freed {} in {}",
        count(pruned.kept.len() as u64, "snapshot"),
        bytes(pruned.bytes),
        count(pruned.files, "file")
    ))
}
