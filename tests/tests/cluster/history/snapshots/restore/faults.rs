//! Damaged files, failing disks and kills during a restore. Each gives a clear error or heals, and
//! none leaves a cluster that could be resumed with wrong data (R4).

use std::cell::Cell;
use std::fs;
use std::io::ErrorKind;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use fanfare_core::id::ShardId;
use fanfare_core::name::TopicName;
use fanfare_host::{Disk as _, Operation};
use fanfare_snapshot::{Done, Error, Manifest, Observer, RestoreOptions, Uploads};
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::files::with_extensions;
use fanfare_tests::wait::until_every;
use tokio::sync::Notify;

use super::super::super::inboxes::{TOPICS, items, mark, summary, topic};
use super::super::super::{add_file_faults, files, setup};
use super::super::faults::damaged_copies;
use super::super::{Backups, ROUNDS, client, last_table};
use super::{newest, ops_url, wait_for_replicas};
use crate::support::{contains, piped, succeeds};

fn accepting_loss() -> RestoreOptions {
    RestoreOptions {
        accept_data_loss: true,
        ..newest()
    }
}

fn from(manifest: &Manifest) -> RestoreOptions {
    RestoreOptions {
        id: Some(manifest.id),
        ..newest()
    }
}

/// Fails if the first node has a file of its first shard, synced or not.
fn ensure_no_files(cluster: &Cluster) -> Result<()> {
    let disk = cluster.disk(0)?;
    for dir in disk.list(&cluster.data(0).join("replicas"))? {
        if dir.to_string_lossy().contains("/shard-0-") {
            let left = disk.list(&dir)?;
            ensure!(left.is_empty(), "{left:?}");
        }
    }
    Ok(())
}

/// Notifies when a number of chunks have been sent.
#[derive(Default)]
struct AfterChunks {
    left: Cell<usize>,
    bytes: Cell<u64>,
    reached: Notify,
}

impl AfterChunks {
    fn new(chunks: usize) -> Self {
        Self {
            left: Cell::new(chunks),
            ..Self::default()
        }
    }
}

impl Observer for AfterChunks {
    fn progress(&self, done: Done) {
        if self.bytes.replace(done.bytes) != done.bytes
            && self.left.replace(self.left.get().saturating_sub(1)) == 1
        {
            self.reached.notify_one();
        }
    }

    fn note(&self, _text: &str) {}
}

#[test]
fn a_flipped_truncated_or_missing_file_is_named_and_a_sound_copy_completes_the_restore()
-> Result<()> {
    let setup = Setup {
        shards: 2,
        ..setup(1)
    };
    Cluster::run_with(setup, async |cluster| {
        let (backups, inboxes, manifest) = Backups::of_inboxes(cluster).await?;
        cluster.start_empty(1).await?;
        let ensure_named = async |name: &str, options: RestoreOptions| -> Result<()> {
            let path = backups.path(name);
            let good = fs::read(&path)?;
            for bad in damaged_copies(&good) {
                fs::write(&path, bad)?;
                backups.refuses(cluster, &options, &[name]).await?;
            }
            fs::remove_file(&path)?;
            let gone = if name.ends_with(".json") {
                "no snapshot"
            } else {
                name
            };
            backups.refuses(cluster, &options, &[gone]).await?;
            fs::write(&path, good)?;
            ensure_no_files(cluster)
        };
        let listing = format!("snapshots/{}/manifest.json", manifest.id);
        ensure_named(&listing, accepting_loss()).await?;
        ensure_named(&manifest.view.path, accepting_loss()).await?;
        ensure!(cluster.metadata(0).is_err(), "a cluster was created");

        let first = &manifest.shards[0];
        ensure_named(&first.checkpoint.path, accepting_loss()).await?;
        ensure_named(&first.tables[0].path, accepting_loss()).await?;
        ensure_named(&last_table(&manifest)?.path, newest()).await?;
        ensure!(client(cluster, &[0])?.resume().await.is_err());
        // A load balancer must let the command through to a cluster that lacks shards.
        cluster.ready(0).await?;

        ensure!(backups.restore(cluster, &newest()).await?.loaded == [ShardId(0)]);
        inboxes.verify(cluster.node(0)).await
    })
}

#[test]
fn an_older_snapshot_provides_a_damaged_shard_and_a_newer_one_provides_none() -> Result<()> {
    let setup = Setup {
        shards: 2,
        ..setup(1)
    };
    Cluster::run_with(setup, async |cluster| {
        let (backups, mut inboxes, older) = Backups::of_inboxes(cluster).await?;
        inboxes.publish(cluster.node(0), 1).await?;
        let newer = backups.take(cluster).await?;
        fs::remove_file(backups.path(&newer.shards[0].checkpoint.path))?;
        cluster.start_empty(1).await?;
        backups
            .refuses(cluster, &newest(), &["shard 0: ", "--id"])
            .await?;
        ensure!(backups.restore(cluster, &from(&older)).await?.loaded == [ShardId(0)]);
        for name in (0..TOPICS).map(topic) {
            let is_newer = name.parse::<TopicName>()?.shard(2) == ShardId(1);
            let found = items(cluster.node(0), &name, "first").await?.len() as u64;
            ensure!(found == ROUNDS + u64::from(is_newer), "{name} has {found}");
        }

        cluster.start_empty(1).await?;
        backups.restore(cluster, &from(&older)).await?;
        backups
            .refuses(cluster, &from(&newer), &["a newer one"])
            .await?;
        backups
            .refuses(cluster, &newest(), &["not from the newest"])
            .await?;
        ensure!(backups.restore(cluster, &from(&older)).await?.manifest == older);
        Ok(())
    })
}

#[test]
fn an_older_snapshot_neither_continues_nor_replaces_the_restore_of_an_intact_one() -> Result<()> {
    Cluster::run_with(setup(1), async |cluster| {
        let (backups, _, older) = Backups::of_inboxes(cluster).await?;
        let newer = backups.take(cluster).await?;
        cluster.start_empty(1).await?;
        let (admin, options, observer) = (client(cluster, &[0])?, newest(), AfterChunks::new(1));
        tokio::select! {
            _ = backups.restore_as(cluster, &admin, &options, &observer) => {}
            () = observer.reached.notified() => {}
        }
        let refusal = ["nothing was loaded", "empty data directories"];
        backups.refuses(cluster, &from(&older), &refusal).await?;
        ensure!(backups.restore(cluster, &from(&newer)).await?.loaded == [ShardId(0)]);
        backups.refuses(cluster, &from(&older), &refusal).await
    })
}

#[test]
fn a_partial_snapshot_saves_the_healthy_shards_and_an_older_one_provides_the_rest() -> Result<()> {
    Cluster::run_with(
        Setup {
            shards: 2,
            ..setup(1)
        },
        async |cluster| {
            let (backups, mut inboxes, complete) = Backups::of_inboxes(cluster).await?;
            inboxes.publish(cluster.node(0), 1).await?;
            let lost = topic(0).parse::<TopicName>()?.shard(2);
            let (path, at) = files::holding(&cluster.data(0), &mark(0, 1))?;
            files::corrupt(&path, at)?;
            let created = backups.create(&client(cluster, &[0])?, Uploads::All).await;
            let Err(Error::Partial { manifest, .. }) = created else {
                bail!("{created:?}");
            };
            ensure!(manifest.missing == [lost.0] && backups.intact().await? == 2);
            ensure!(cluster.local_view(0)?.last_snapshot_ms == complete.started_ms);

            cluster.start_empty(1).await?;
            backups
                .refuses(cluster, &from(&manifest), &["partial"])
                .await?;
            ensure!(client(cluster, &[0])?.resume().await.is_err());
            ensure!(backups.restore(cluster, &from(&complete)).await?.loaded == [lost]);
            for name in (0..TOPICS).map(topic) {
                let is_saved = name.parse::<TopicName>()?.shard(2) != lost;
                let found = items(cluster.node(0), &name, "first").await?.len() as u64;
                ensure!(found == ROUNDS + u64::from(is_saved), "{name} has {found}");
            }
            Ok(())
        },
    )
}

#[test]
fn an_accepted_loss_is_left_to_a_repair_and_costs_only_what_cannot_be_read() -> Result<()> {
    let setup = Setup {
        spare: 2,
        ..setup(1)
    };
    Cluster::run_with(setup, async |cluster| {
        let (backups, inboxes, _) = Backups::of_inboxes(cluster).await?;
        let mut found = files::search(files::all(&backups.path("tables"))?, &mark(16, 2))?;
        let (path, at) = found.pop().context("no table has the message")?;
        files::corrupt(&path, at)?;
        cluster.start_empty(3).await?;
        let (node, ops) = (cluster.node(0), ops_url(cluster));
        let repository = backups.dir.path().to_string_lossy();
        let name = path.file_name().context("no name")?.to_string_lossy();
        let restore = [
            "snapshot",
            "restore",
            &*repository,
            "--ops",
            &*ops,
            "--accept-data-loss",
        ];
        let refused = piped(node, &restore[..5]).await?.exits(1)?;
        contains(&refused.stderr, &[&*name, "--accept-data-loss"])?;
        let accepted = piped(node, &restore).await?.done()?;
        contains(&accepted.stderr, &[&*name, "cluster repair"])?;

        succeeds(node, &["cluster", "repair", "all", "--accept-data-loss"]).await?;
        wait_for_replicas(cluster, 3).await?;
        inboxes.verify_one(cluster.node(1), 0).await?;
        let damaged = summary(&items(cluster.node(1), &topic(16), "first").await?);
        ensure!(
            damaged.iter().any(|item| item == "data_loss"),
            "{damaged:?}"
        );
        Ok(())
    })
}

#[test]
fn an_intact_table_in_the_place_of_another_is_never_served_and_a_repair_gives_it_up() -> Result<()>
{
    Cluster::run_with(setup(1), async |cluster| {
        let (backups, ..) = Backups::of_inboxes(cluster).await?;
        let table_of = |number: u64| -> Result<_> {
            let mut found = files::search(files::all(&backups.path("tables"))?, &mark(16, number))?;
            Ok(found.pop().context("no table has the message")?.0)
        };
        let (first, last) = (table_of(1)?, table_of(ROUNDS)?);
        ensure!(first != last, "one table has all rounds");
        fs::copy(last, first)?;
        cluster.start_empty(1).await?;
        let restored = backups.restore(cluster, &accepting_loss()).await?;
        ensure!(restored.damaged.len() == 1, "{:?}", restored.damaged);
        let node = cluster.node(0);
        let error = items(node, &topic(16), "first").await.err();
        contains(
            &error.context("it was read")?.to_string(),
            &["\"internal\""],
        )?;

        succeeds(node, &["cluster", "repair", "all", "--accept-data-loss"]).await?;
        let found = summary(&items(node, &topic(16), "first").await?);
        ensure!(
            found.first().is_some_and(|item| item == "data_loss"),
            "{found:?}"
        );
        ensure!(found.last() == Some(&mark(16, ROUNDS)), "{found:?}");
        Ok(())
    })
}

#[test]
fn a_command_that_is_killed_at_any_moment_is_continued_by_the_next() -> Result<()> {
    let setup = Setup {
        spare: 2,
        shards: 2,
        ..setup(1)
    };
    Cluster::run_with(setup, async |cluster| {
        let (backups, inboxes, _) = Backups::of_inboxes(cluster).await?;
        cluster.start_empty(3).await?;
        let (options, mut lifetime) = (newest(), Duration::ZERO);
        loop {
            let restoring = backups.restore(cluster, &options);
            if let Ok(restored) = tokio::time::timeout(lifetime, restoring).await {
                restored?;
                break;
            }
            lifetime += Duration::from_millis(5) + lifetime / 8;
        }
        inboxes.verify(cluster.node(1)).await
    })
}

#[test]
fn a_node_that_is_killed_after_any_chunk_gets_its_shard_again() -> Result<()> {
    Cluster::run_with(setup(1), async |cluster| {
        let (backups, inboxes, manifest) = Backups::of_inboxes(cluster).await?;
        for chunks in 1..=manifest.shards[0].tables.len() + 1 {
            cluster.start_empty(1).await?;
            let (admin, options) = (client(cluster, &[0])?, newest());
            let observer = AfterChunks::new(chunks);
            let restart = async {
                observer.reached.notified().await;
                cluster.kill(0).await?;
                cluster.start_node(0).await
            };
            let restoring = backups.restore_as(cluster, &admin, &options, &observer);
            tokio::try_join!(restoring, restart)?;
            inboxes.verify(cluster.node(0)).await?;
            let unfinished = with_extensions(&cluster.data(0).join("replicas"), &["new"])?;
            let is_upload = |path: &std::path::PathBuf| !path.ends_with("written.new");
            ensure!(!unfinished.iter().any(is_upload), "{unfinished:?}");
        }
        Ok(())
    })
}

#[test]
fn a_node_deletes_the_files_of_a_command_that_does_not_come_back() -> Result<()> {
    Cluster::run_with(setup(1), async |cluster| {
        let (backups, ..) = Backups::of_inboxes(cluster).await?;
        cluster.start_empty(1).await?;
        let (admin, options, observer) = (client(cluster, &[0])?, newest(), AfterChunks::new(2));
        tokio::select! {
            _ = backups.restore_as(cluster, &admin, &options, &observer) => {}
            () = observer.reached.notified() => {}
        }
        ensure!(ensure_no_files(cluster).is_err(), "nothing was sent");
        let (limit, every) = (2 * fanfare_core::load::IDLE_TIMEOUT, Duration::from_secs(5));
        until_every("the files to go", limit, every, || async {
            ensure_no_files(cluster)
        })
        .await
    })
}

#[test]
fn a_failing_repository_is_never_taken_for_damage() -> Result<()> {
    Cluster::run_with(setup(1), async |cluster| {
        let (backups, inboxes, _) = Backups::of_inboxes(cluster).await?;
        cluster.start_empty(1).await?;
        for nth in 1.. {
            backups
                .faults
                .fail(Operation::Read, nth, ErrorKind::TimedOut);
            let result = backups.restore(cluster, &accepting_loss()).await;
            backups.faults.clear_failures();
            match result {
                Ok(restored) => {
                    ensure!(nth > 4 && restored.damaged.is_empty(), "after {nth} reads");
                    break;
                }
                Err(error) => contains(&error.to_string(), &["cannot read"])?,
            }
            ensure_no_files(cluster)?;
        }
        inboxes.verify(cluster.node(0)).await
    })
}

#[test]
fn too_small_a_budget_changes_nothing_and_a_full_disk_leaves_no_files() -> Result<()> {
    let mut setup = setup(1);
    let faults = add_file_faults(&mut setup);
    Cluster::run_with(setup, async |cluster| {
        let (backups, inboxes, manifest) = Backups::of_inboxes(cluster).await?;
        cluster.configure(0, |config| config.history.disk = manifest.bytes() / 2)?;
        cluster.start_empty(1).await?;
        backups
            .refuses(cluster, &newest(), &["shard 0", "`history.disk` on n1"])
            .await?;
        ensure!(cluster.metadata(0).is_err(), "a cluster was created");

        cluster.configure(0, |config| config.history.disk = 1 << 30)?;
        cluster.start_empty(1).await?;
        (faults[0].checkpoints).fail(Operation::Write, 1, ErrorKind::StorageFull);
        backups
            .refuses(cluster, &newest(), &["shard 0 is not restored: n1: "])
            .await?;
        ensure_no_files(cluster)?;
        faults[0].checkpoints.clear_failures();
        backups.restore(cluster, &newest()).await?;
        inboxes.verify(cluster.node(0)).await
    })
}
