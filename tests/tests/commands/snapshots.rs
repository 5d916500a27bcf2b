//! `fanfare snapshot` with a directory: its output, its exit codes, and the modes of its files.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::files;
use serde_json::Value;

use crate::support::{contains, nowhere, piped, status_with, succeeds};

#[test]
fn snapshots_are_created_listed_verified_and_pruned() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let (node, nowhere, dir) = (cluster.node(0), nowhere()?, tempfile::tempdir()?);
        let path = dir.path().join("new/backups");
        let repository = path.to_str().context("not text")?;
        piped(&nowhere, &["snapshot", "verify", repository])
            .await?
            .exits(1)?;
        piped(&nowhere, &["snapshot", "create", repository])
            .await?
            .exits(3)?;

        cluster.publish(0, "news", 1..=3).await?;
        let create = ["snapshot", "create", repository, "--json"];
        let first: Value = succeeds(node, &create).await?.parse()?;
        let second: Value = succeeds(node, &create).await?.parse()?;
        ensure!(first["uploaded_bytes"] == first["bytes"], "{first}");
        ensure!(
            second["uploaded_bytes"].as_u64() < second["bytes"].as_u64(),
            "{second}"
        );
        status_with(node, &["the last snapshot started"]).await?;
        for file in files::all(&path)? {
            let mode = fs::metadata(&file)?.permissions().mode() & 0o777;
            ensure!(mode == 0o600, "{file:?} has the mode {mode:o}");
        }

        let listed = succeeds(&nowhere, &["snapshot", "list", repository, "--json"]).await?;
        let listed = listed
            .lines()
            .map(str::parse)
            .collect::<Result<Vec<Value>, _>>()?;
        for key in ["id", "time", "bytes"] {
            let found: Vec<&Value> = listed.iter().map(|line| &line[key]).collect();
            ensure!(found == [&first[key], &second[key]], "{listed:?}");
        }

        piped(&nowhere, &["snapshot", "prune", repository])
            .await?
            .exits(2)?;
        let prune = ["snapshot", "prune", repository, "--keep-last", "1"];
        let pruned = succeeds(&nowhere, &prune).await?;
        contains(
            &pruned,
            &[first["id"].as_str().context("no ID")?, "kept 1 snapshot"],
        )?;
        let verify = ["snapshot", "verify", repository];
        contains(
            &succeeds(&nowhere, &verify).await?,
            &["1 of 1 snapshot intact"],
        )?;

        let table = files::all(&path.join("tables"))?
            .pop()
            .context("no table")?;
        fs::remove_file(&table)?;
        let name = table.strip_prefix(&path)?.to_str().context("not text")?;
        let failed = piped(&nowhere, &verify).await?.exits(1)?;
        let id = second["id"].as_str().context("no ID")?;
        contains(&failed.text(), &[name, "it is missing", id, "--full"])
    })
}
