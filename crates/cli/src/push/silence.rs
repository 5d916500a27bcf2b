//! `fanfare push status` and `fanfare push release`, for the devices that are silent since a restore.

use fanfare_client::Admin;
use fanfare_server::admin_json;
use serde_json::json;

use crate::ask::{count, require_confirmation};
use crate::failure::Failure;
use crate::missing::MissingShards;
use crate::output;

pub async fn status(admin: &Admin, is_json: bool) -> Result<(), Failure> {
    let status = admin.push_status().await?;
    let missing = MissingShards::from_iter(status.missing_shards);
    let copied = status.copied_ms.map(admin_json::time);
    let json =
        json!({ "registrations": status.devices, "silent": status.silent, "copied": copied });
    let text = format!(
        "{}, {} silent",
        count(status.devices, "registration"),
        status.silent
    );
    output::result(is_json, missing.mark(json), text)?;
    if let Some(copied) = copied {
        output::note(&format!(
            "a restore may have undone logouts since {copied}, so those devices get nothing until they \
             register again. `fanfare audit replay` repeats the logouts, and \
             `fanfare push release` releases all"
        ));
    }
    missing.require_none("some devices are not counted")
}

pub async fn release(admin: &Admin, yes: bool, is_json: bool) -> Result<(), Failure> {
    let status = admin.push_status().await?;
    MissingShards::from_iter(status.missing_shards).require_none("no device was released")?;
    let silent = count(status.silent, "silent registration");
    if status.silent > 0 {
        if !yes {
            require_confirmation(&format!(
                "this releases {silent}, whose users may have logged out"
            ))
            .await?;
        }
        admin.release_devices().await?;
    }
    output::result(
        is_json,
        json!({ "released": status.silent }),
        format!("released {silent}"),
    )
}
