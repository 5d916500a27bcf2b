//! `fanfare snapshot create`.

use fanfare_snapshot::{CreateOptions, Done, Error, Manifest, Uploads};

use super::list::{snapshot_json, time};
use super::repository::{Opened, Purpose};
use crate::args::SnapshotCreate;
use crate::ask::count;
use crate::failure::Failure;
use crate::table::bytes;
use crate::{connection, output};

pub fn run(args: &SnapshotCreate) -> Result<(), Failure> {
    let opened = Opened::open(&args.repository, Purpose::Create, describe)?;
    let uploads = if args.full {
        Uploads::All
    } else {
        Uploads::Missing
    };
    let options = CreateOptions {
        uploads,
        is_new_repository: args.new_repository,
    };
    let done = connection::run_admin(&args.common.connection, async |_, admin| {
        let creating = fanfare_snapshot::create(&opened.repository, &admin, options, &opened);
        let creating = Box::pin(async { Ok(creating.await) });
        let error = match opened.until_terminated(creating).await? {
            Ok(created) => {
                return print(&created.manifest, created.uploaded_bytes, args.common.json);
            }
            Err(error) => error,
        };
        if let Error::Partial {
            manifest,
            uploaded_bytes,
            ..
        } = &error
        {
            print(manifest, *uploaded_bytes, args.common.json)?;
        }
        Err(opened.failure(error))
    });
    opened.close_if_interrupted(done)
}

fn describe(done: Done) -> String {
    let (shards, uploaded) = (count(done.total, "shard"), bytes(done.bytes));
    format!("{} of {shards} copied, {uploaded} uploaded", done.count)
}

fn print(manifest: &Manifest, uploaded_bytes: u64, is_json: bool) -> Result<(), Failure> {
    let kind = if manifest.is_partial() {
        "partial snapshot"
    } else {
        "snapshot"
    };
    let mut json = snapshot_json(manifest);
    json["uploaded_bytes"] = uploaded_bytes.into();
    let text = format!(
        "created {kind} {} of {}: {}, {} uploaded",
        manifest.id,
        time(manifest.id),
        bytes(manifest.bytes()),
        bytes(uploaded_bytes)
    );
    output::result(is_json, json, text)
}
