//! `fanfare snapshot` with a directory: its output, its exit codes, and the modes of its files.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::files;
use serde_json::{Value, json};

use crate::support::{contains, nowhere, piped, status_with, succeeds, wait_for_count};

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

        for location in [dir.path().to_str().context("not text")?, "s3://backups/a"] {
            let refused = piped(&nowhere, &["restore", location]).await?.exits(2)?;
            contains(&refused.stderr, &["fanfare snapshot restore"])?;
        }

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

#[test]
fn one_topic_is_exported_from_a_scratch_node_and_a_whole_cluster_is_resumed() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let (node, nowhere, dir) = (cluster.node(0), nowhere()?, tempfile::tempdir()?);
        let repository = dir.path().to_str().context("not text")?;
        let (ops, no_ops) = (
            format!("http://{}", cluster.ops(0)),
            format!("http://{}", nowhere.edge),
        );
        let restore = ["snapshot", "restore", repository, "--ops", &*ops];
        let with = |flags: &[&'static str]| [&restore[..], flags].concat();
        let resume = ["cluster", "resume", "--yes"];
        contains(
            &piped(node, &restore).await?.exits(1)?.stderr,
            &["no snapshot"],
        )?;
        cluster.publish(0, "news", 1..=3).await?;
        succeeds(node, &["snapshot", "create", repository]).await?;
        let unreachable = ["snapshot", "restore", repository, "--ops", &*no_ops];
        contains(
            &piped(node, &unreachable).await?.exits(3)?.stderr,
            &["--ops"],
        )?;
        contains(
            &piped(node, &restore).await?.exits(4)?.stderr,
            &["empty data directories"],
        )?;

        cluster.start_empty(1).await?;
        let scratch: Value = succeeds(node, &with(&["--topic", "news", "--json"]))
            .await?
            .parse()?;
        let shard = cluster.shard_of("news").await?;
        ensure!(scratch["loaded_shards"] == json!([shard]), "{scratch}");
        let export = succeeds(node, &["backup", "news"]).await?;
        ensure!(
            export.matches(r#""type":"message""#).count() == 3,
            "{export}"
        );
        let refused = piped(node, &["backup"]).await?.exits(1)?;
        contains(&refused.stderr, &["has not loaded"])?;
        let partial = piped(node, &["backup", ">"]).await?.done()?;
        contains(&partial.stderr, &["warning", "has not loaded"])?;
        contains(&piped(node, &resume).await?.exits(4)?.stderr, &["--topic"])?;
        piped(node, &restore).await?.exits(4)?;

        cluster.start_empty(1).await?;
        let restored = piped(node, &with(&["--wait", "2m"])).await?.done()?;
        contains(
            &restored.text(),
            &["loaded 2 of 2 shards", "cluster resume"],
        )?;
        status_with(node, &["held after a restore of the snapshot"]).await?;
        piped(node, &["snapshot", "create", repository])
            .await?
            .exits(4)?;
        succeeds(node, &resume).await?;
        cluster.head(0, "news", 3).await
    })
}

#[test]
fn a_repository_that_has_vanished_is_noticed_and_a_verification_is_recorded() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let (node, dir) = (cluster.node(0), tempfile::tempdir()?);
        let repository = dir.path().to_str().context("not text")?;
        let create = ["snapshot", "create", repository, "--new-repository"];
        succeeds(node, &create[..3]).await?;
        fs::remove_dir_all(&dir)?;
        contains(
            &piped(node, &create[..3]).await?.exits(1)?.stderr,
            &["mounted"],
        )?;
        ensure!(!dir.path().exists());
        succeeds(node, &create).await?;

        ensure!(cluster.local_view(0)?.verified_snapshot_ms == 0);
        succeeds(
            node,
            &["snapshot", "verify", repository, "--newest", "--record"],
        )
        .await?;
        wait_for_count(
            cluster.ops(0),
            "fanfare_snapshot_verified_timestamp_seconds",
        )
        .await?;
        Ok(())
    })
}

#[test]
fn resuming_takes_the_repository_over_and_a_copy_under_another_name_must_claim_it() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let (node, dir) = (cluster.node(0), tempfile::tempdir()?);
        let repository = dir.path().to_str().context("not text")?;
        let (create, ops) = (
            ["snapshot", "create", repository],
            format!("http://{}", cluster.ops(0)),
        );
        let owner = || fs::read_to_string(dir.path().join("owner.json"));
        let recover = async || -> Result<String> {
            cluster.start_empty(1).await?;
            succeeds(node, &["snapshot", "restore", repository, "--ops", &ops]).await?;
            succeeds(node, &["cluster", "resume", "--yes"]).await?;
            Ok(cluster.local_view(0)?.cluster.to_string())
        };
        succeeds(node, &create).await?;
        let successor = recover().await?;
        contains(&owner()?, &[&successor])?;

        let before = (owner()?, files::all(dir.path())?);
        cluster.configure(0, |config| config.cluster = "staging".to_owned())?;
        let copy = recover().await?;
        contains(
            &piped(node, &create).await?.exits(1)?.stderr,
            &["another name", "snapshot claim"],
        )?;
        piped(
            node,
            &["snapshot", "verify", repository, "--newest", "--record"],
        )
        .await?
        .exits(1)?;
        ensure!((owner()?, files::all(dir.path())?) == before);

        succeeds(node, &["snapshot", "claim", repository]).await?;
        succeeds(node, &create).await?;
        contains(
            &succeeds(node, &["snapshot", "list", repository]).await?,
            &[&format!("staging/{copy:.8}")],
        )
    })
}
