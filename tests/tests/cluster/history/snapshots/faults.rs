//! A repository that is damaged, full or failing, and a command that is killed. None of them leaves a
//! snapshot that looks intact and is not (R4).

use std::fs;
use std::io::ErrorKind;
use std::time::Duration;

use anyhow::{Result, ensure};
use fanfare_host::Operation;
use fanfare_snapshot::{Error, Uploads, verify};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::files::with_extensions;

use super::super::{files, setup};
use super::{Backups, client, fill, last_table};

/// Returns the bytes of a file with one flipped bit, without its second half, and without any.
pub(super) fn damaged_copies(good: &[u8]) -> [Vec<u8>; 3] {
    let (mut flipped, half) = (good.to_vec(), good.len() / 2);
    flipped[half] ^= 1;
    [flipped, good[..half].to_vec(), Vec::new()]
}

#[test]
fn verify_names_each_flipped_truncated_or_missing_file_with_its_snapshots() -> Result<()> {
    Cluster::run_with(setup(1), async |cluster| {
        let (backups, admin) = (Backups::new()?, client(cluster, &[0])?);
        fill(cluster).await?;
        let first = backups.create(&admin, Uploads::Missing).await?.manifest;
        let second = backups.create(&admin, Uploads::Missing).await?.manifest;
        let ensure_named = async |path: &str| -> Result<()> {
            let bad = verify(&backups.open(), None, &()).await?.bad;
            ensure!(bad.len() == 1 && bad[0].path == path, "{path}: {bad:?}");
            let is_shared = second.files().any(|file| file.path == path);
            let snapshots = &[first.id, second.id][..1 + usize::from(is_shared)];
            ensure!(bad[0].snapshots == snapshots, "{bad:?}");
            let alone = verify(&backups.open(), Some(second.id), &()).await?;
            ensure!(alone.bad.is_empty() != is_shared, "{path}: {alone:?}");
            Ok(())
        };
        let manifest = format!("snapshots/{}/manifest.json", first.id);
        for name in first.files().map(|file| &file.path).chain([&manifest]) {
            let path = backups.path(name);
            let good = fs::read(&path)?;
            for bad in damaged_copies(&good) {
                fs::write(&path, bad)?;
                ensure_named(name.as_str()).await?;
            }
            fs::remove_file(&path)?;
            if *name == manifest {
                let gone = verify(&backups.open(), Some(first.id), &()).await;
                ensure!(matches!(gone, Err(Error::UnknownSnapshot(_))), "{gone:?}");
            } else {
                ensure_named(name.as_str()).await?;
            }
            fs::write(&path, good)?;
        }
        Ok(())
    })
}

#[test]
fn the_next_snapshot_heals_a_truncated_or_missing_table_and_a_full_one_a_flipped_bit() -> Result<()>
{
    Cluster::run_with(setup(1), async |cluster| {
        let (backups, admin) = (Backups::new()?, client(cluster, &[0])?);
        fill(cluster).await?;
        let first = backups.create(&admin, Uploads::Missing).await?.manifest;
        let path = backups.path(&last_table(&first)?.path);
        let [flipped, truncated, _] = damaged_copies(&fs::read(&path)?);
        fs::write(&path, truncated)?;
        backups.create(&admin, Uploads::Missing).await?;
        ensure!(backups.intact().await? == 2);
        fs::remove_file(&path)?;
        backups.create(&admin, Uploads::Missing).await?;
        ensure!(backups.intact().await? == 3);
        fs::write(&path, flipped)?;
        backups.create(&admin, Uploads::All).await?;
        ensure!(backups.intact().await? == 4);
        Ok(())
    })
}

#[test]
fn a_killed_create_leaves_no_bad_snapshot_and_the_next_reuses_its_tables() -> Result<()> {
    Cluster::run_with(setup(1), async |cluster| {
        let (backups, admin) = (Backups::new()?, client(cluster, &[0])?);
        let inboxes = fill(cluster).await?;
        let mut lifetime = Duration::ZERO;
        let created = loop {
            let creating = backups.create(&admin, Uploads::Missing);
            if let Ok(created) = tokio::time::timeout(lifetime, creating).await {
                break created?;
            }
            backups.intact().await?;
            // The locks and folders of the killed runs make each later one slower.
            lifetime += Duration::from_millis(5) + lifetime / 8;
        };
        backups.ensure_has(&created.manifest, &inboxes)?;
        ensure!(created.uploaded_bytes < created.manifest.bytes());
        ensure!(backups.intact().await? > 0);
        Ok(())
    })
}

#[test]
fn a_full_or_failing_store_gives_an_error_and_keeps_no_part_of_a_file() -> Result<()> {
    let faults = [
        (Operation::Create, ErrorKind::PermissionDenied),
        (Operation::Write, ErrorKind::StorageFull),
        (Operation::Sync, ErrorKind::TimedOut),
        (Operation::Rename, ErrorKind::TimedOut),
    ];
    Cluster::run_with(setup(1), async |cluster| {
        let (backups, admin) = (Backups::new()?, client(cluster, &[0])?);
        fill(cluster).await?;
        let mut snapshots = 0;
        for (operation, kind) in faults {
            for nth in 1.. {
                backups.faults.fail(operation, nth, kind);
                let result = backups.create(&admin, Uploads::All).await;
                backups.faults.clear_failures();
                snapshots += usize::from(result.is_ok());
                ensure!(backups.intact().await? == snapshots, "{operation:?} {nth}");
                let parts = with_extensions(backups.dir.path(), &["part"])?;
                let locks = files::all(&backups.path("locks"))?;
                ensure!(parts.is_empty() && locks.is_empty(), "{parts:?} {locks:?}");
                let Err(error) = result else {
                    ensure!(nth > 5, "only {nth} calls of {operation:?}");
                    break;
                };
                ensure!(error.to_string().starts_with("cannot write "), "{error}");
                ensure!(error.is_full() == (kind == ErrorKind::StorageFull));
            }
        }
        Ok(())
    })
}
