//! `fanfare snapshot create`.

use fanfare_snapshot::{Created, Done, Uploads};

use super::list::{snapshot_json, time};
use super::repository::{IfMissing, Opened};
use crate::args::SnapshotCreate;
use crate::ask::count;
use crate::failure::Failure;
use crate::table::bytes;
use crate::{connection, output};

pub fn run(args: &SnapshotCreate) -> Result<(), Failure> {
    let opened = Opened::open(&args.repository, IfMissing::Create, describe)?;
    let uploads = if args.full {
        Uploads::All
    } else {
        Uploads::Missing
    };
    let done = connection::run_admin(&args.common.connection, async |_, admin| {
        let creating = fanfare_snapshot::create(&opened.repository, &admin, uploads, &opened);
        let created = opened.until_terminated(Box::pin(creating)).await?;
        print(&created, args.common.json)
    });
    opened.close_if_interrupted(done)
}

fn describe(done: Done) -> String {
    let (shards, uploaded) = (count(done.total, "shard"), bytes(done.bytes));
    format!("{} of {shards} copied, {uploaded} uploaded", done.count)
}

fn print(created: &Created, is_json: bool) -> Result<(), Failure> {
    let manifest = &created.manifest;
    let mut json = snapshot_json(manifest);
    json["uploaded_bytes"] = created.uploaded_bytes.into();
    let text = format!(
        "created snapshot {} of {}: {}, {} uploaded",
        manifest.id,
        time(manifest.id),
        bytes(manifest.bytes()),
        bytes(created.uploaded_bytes)
    );
    output::result(is_json, json, text)
}
