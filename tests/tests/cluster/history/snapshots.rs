//! Snapshots of a whole cluster: what they have (R1), which replica they come from, and their pins.

mod faults;
mod restore;

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use fanfare_client::{Admin, AdminError, Code, Endpoints};
use fanfare_core::id::{NodeId, ReplicaId, ShardId};
use fanfare_host::simulated::InlineDisk;
use fanfare_host::{Faults, FaultyDisk, RealDisk};
use fanfare_rpc::snapshots::{PinId, PinRequest, ReadRequest};
use fanfare_snapshot::{Created, Directory, Error, Manifest, Repository, StoredFile, Uploads};
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::wait::until;
use fanfare_tests::wire::machine;
use tempfile::TempDir;

use super::inboxes::{Inboxes, TOPICS, mark};
use super::{files, setup};
use crate::support::{TIMEOUT, ephemeral, wait_for_count, wait_for_metric};

/// After this many rounds, a replica has several tables of messages, and has merged none.
const ROUNDS: u64 = 3;

/// A repository in a directory, and the faults of its disk.
struct Backups {
    dir: TempDir,
    faults: Faults,
}

/// Returns a client that knows only the nodes at these indexes.
fn client(cluster: &Cluster, nodes: &[usize]) -> Result<Admin> {
    let url = |at: &usize| format!("http://{}", cluster.node(*at).grpc);
    let urls: Vec<String> = nodes.iter().map(url).collect();
    Ok(Admin::new(
        machine::current(),
        &Endpoints::read(&[], &urls)?,
    ))
}

impl Backups {
    fn new() -> Result<Self> {
        Ok(Self {
            dir: tempfile::tempdir()?,
            faults: Faults::default(),
        })
    }

    fn path(&self, file: &str) -> PathBuf {
        self.dir.path().join(file)
    }

    /// Opens the repository as a new command would.
    fn open(&self) -> Repository {
        let machine = machine::current();
        let disk = Arc::new(InlineDisk::new(RealDisk, Duration::from_millis(1)));
        let disk = Arc::new(FaultyDisk::new(disk, self.faults.clone()));
        let store = Directory::new(disk, machine.chance.clone(), self.dir.path().to_owned());
        Repository::new(Box::new(store), machine.clock, machine.chance)
    }

    async fn create(&self, admin: &Admin, uploads: Uploads) -> Result<Created, Error> {
        Box::pin(fanfare_snapshot::create(&self.open(), admin, uploads, &())).await
    }

    /// Returns the number of snapshots, and fails if one has a bad file.
    async fn intact(&self) -> Result<usize> {
        match fanfare_snapshot::verify(&self.open(), None, &()).await {
            Err(Error::NoSnapshot) => Ok(0),
            verified => {
                let verified = verified?;
                ensure!(verified.bad.is_empty(), "{:?}", verified.bad);
                Ok(verified.snapshots.len())
            }
        }
    }

    /// Fails unless the files of a snapshot have every acknowledged message.
    fn ensure_has(&self, manifest: &Manifest, inboxes: &Inboxes) -> Result<()> {
        let mut text = String::new();
        for file in manifest.files() {
            text.push_str(&String::from_utf8_lossy(&fs::read(self.path(&file.path))?));
        }
        for inbox in 0..TOPICS {
            for mark in (1..=inboxes.count(inbox)).map(|number| mark(inbox, number)) {
                ensure!(text.contains(&mark), "the snapshot lacks {mark}");
            }
        }
        Ok(())
    }
}

/// Publishes [`ROUNDS`] messages to each inbox.
async fn fill(cluster: &Cluster) -> Result<Inboxes> {
    let mut inboxes = Inboxes::default();
    inboxes.publish(cluster.node(0), ROUNDS).await?;
    Ok(inboxes)
}

/// Returns the newest table of messages of a snapshot.
fn last_table(manifest: &Manifest) -> Result<&StoredFile> {
    manifest.shards[0].tables.last().context("no table")
}

/// Returns the index of the node that a snapshot's first shard is from.
fn source(cluster: &Cluster, manifest: &Manifest) -> Result<usize> {
    let view = (0..3).find_map(|at| cluster.local_view(at).ok());
    let view = view.context("no node runs")?;
    let node = view.node_of(ReplicaId(manifest.shards[0].replica));
    let name = &view.nodes[&node.context("no such replica")?].name;
    Ok(name.trim_start_matches('n').parse::<usize>()? - 1)
}

#[test]
fn a_snapshot_has_all_that_was_acked_and_the_next_uploads_only_new_files() -> Result<()> {
    let setup = Setup {
        edges: 1,
        ..setup(3)
    };
    Cluster::run_with(setup, async |cluster| {
        let (backups, edge) = (Backups::new()?, client(cluster, &[3])?);
        let mut inboxes = fill(cluster).await?;
        cluster.put_rule("late.*", ephemeral()).await?;
        let first = backups.create(&edge, Uploads::Missing).await?;
        backups.ensure_has(&first.manifest, &inboxes)?;
        ensure!(first.uploaded_bytes == first.manifest.bytes());
        let view = backups.open().view(&first.manifest).await?;
        ensure!(view.rules == cluster.local_view(0)?.rules);

        let leader = cluster.leader_of_shard(0).await?;
        cluster.transfer(0, (leader + 1) % 3).await?;
        inboxes.publish(cluster.node(0), 1).await?;
        let second = backups.create(&edge, Uploads::Missing).await?;
        backups.ensure_has(&second.manifest, &inboxes)?;
        let old: BTreeSet<_> = first.manifest.files().map(|file| &file.path).collect();
        let new = second
            .manifest
            .files()
            .filter(|file| !old.contains(&file.path));
        ensure!(second.uploaded_bytes == new.map(|file| file.length).sum::<u64>());
        ensure!(
            second.uploaded_bytes < second.manifest.bytes(),
            "no table is shared"
        );
        ensure!(backups.intact().await? == 2);

        let seconds = (second.manifest.started_ms / 1_000) as f64;
        for at in 0..3 {
            let name = "fanfare_snapshot_last_timestamp_seconds";
            wait_for_metric(cluster.ops(at), name, seconds).await?;
        }
        Ok(())
    })
}

#[test]
fn a_shard_comes_from_another_replica_if_its_own_is_damaged_or_down() -> Result<()> {
    Cluster::run_with(setup(3), async |cluster| {
        let (backups, admin) = (Backups::new()?, client(cluster, &[0, 1, 2])?);
        let inboxes = fill(cluster).await?;
        let first = backups.create(&admin, Uploads::Missing).await?;
        let damaged = source(cluster, &first.manifest)?;
        let (path, at) = files::holding(&cluster.data(damaged), &mark(0, 1))?;
        files::corrupt(&path, at)?;
        let second = backups.create(&admin, Uploads::All).await?;
        let down = source(cluster, &second.manifest)?;
        ensure!(down != damaged);
        wait_for_count(cluster.ops(damaged), "fanfare_history_healed_blocks_total").await?;

        cluster.kill(down).await?;
        let third = backups.create(&admin, Uploads::Missing).await?;
        backups.ensure_has(&third.manifest, &inboxes)?;

        cluster.kill(damaged).await?;
        let failed = backups.create(&admin, Uploads::Missing).await.map(drop);
        ensure!(
            matches!(failed, Err(Error::Unavailable { .. })),
            "{failed:?}"
        );
        ensure!(backups.intact().await? == 3);
        Ok(())
    })
}

#[test]
fn two_snapshots_at_once_both_succeed_and_another_cluster_is_refused() -> Result<()> {
    let backups = Backups::new()?;
    Cluster::run(1, async |cluster| {
        fill(cluster).await?;
        let admin = client(cluster, &[0])?;
        let create = || backups.create(&admin, Uploads::Missing);
        tokio::try_join!(create(), create())?;
        ensure!(backups.intact().await? == 2);
        Ok(())
    })?;
    Cluster::run(1, async |cluster| {
        let (admin, before) = (client(cluster, &[0])?, files::all(backups.dir.path())?);
        let refused = backups.create(&admin, Uploads::Missing).await.map(drop);
        ensure!(matches!(refused, Err(Error::OtherLineage)), "{refused:?}");
        ensure!(files::all(backups.dir.path())? == before);
        Ok(())
    })
}

#[test]
fn a_pin_keeps_a_merged_table_until_its_reader_has_gone() -> Result<()> {
    Cluster::run_with(setup(1), async |cluster| {
        let (backups, admin) = (Backups::new()?, client(cluster, &[0])?);
        let mut inboxes = fill(cluster).await?;
        let first = backups.create(&admin, Uploads::Missing).await?.manifest;
        let (table, copy) = (last_table(&first)?, &first.shards[0]);
        let pin = PinId {
            node: NodeId(cluster.id_of(0).await?),
            number: 7,
        };
        let request = PinRequest {
            pin,
            shard: ShardId(0),
            replica: ReplicaId(copy.replica),
            index: copy.entry,
        };
        until("the pin", TIMEOUT, || async {
            let status = admin.pin_shard(request).await?;
            status.checkpoint_bytes.context("it is not ready")
        })
        .await?;
        let id = table.path.split('-').nth(1).context("no ID")?;
        let read = ReadRequest {
            pin,
            table: Some(u64::from_str_radix(id, 16)?),
            offset: 0,
            max_bytes: table.length,
        };
        let mut is_listed = true;
        while is_listed {
            inboxes.publish(cluster.node(0), ROUNDS).await?;
            let latest = backups.create(&admin, Uploads::Missing).await?.manifest;
            is_listed = latest.shards[0].tables.contains(table);
            let data = admin.read_pin(read).await?.data;
            ensure!(data == fs::read(backups.path(&table.path))?);
        }
        inboxes.publish_until_clean(cluster, 0).await?;
        let Err(AdminError::Refused(why)) = admin.read_pin(read).await else {
            bail!("the pin has not ended");
        };
        ensure!(
            why.problem.code.known() == Some(Code::ExpectationFailed),
            "{why}"
        );
        Ok(())
    })
}
