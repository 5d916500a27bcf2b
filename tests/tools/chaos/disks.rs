//! The nodes' volumes: ext4 images on loop devices, which can lose power, fill up, be corrupted or
//! become read-only.

use std::fs::{self, File};
use std::io::{Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::chown;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::wait;
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use super::docker::run;

/// Bytes of a volume; the node keeps 256 MiB of it free.
const SIZE: u64 = 6 << 30;
const RESERVE: u64 = 256 << 20;
/// The user that the image's node runs as.
const USER: u32 = 65_532;
const BALLAST: &str = "lost+found/ballast";

/// One node's volume.
#[derive(Clone, Debug)]
pub(super) struct Disk {
    file: PathBuf,
    mount: PathBuf,
}

impl Disk {
    /// Creates an empty volume and mounts it at `scratch/disk/NAME`.
    pub(super) async fn make(scratch: &Path, name: &str) -> Result<Self> {
        let mount = scratch.join("disk").join(name);
        fs::create_dir_all(&mount)?;
        let disk = Self {
            file: scratch.join(format!("{name}.img")),
            mount,
        };
        disk.format().await?;
        disk.mount().await?;
        Ok(disk)
    }

    async fn format(&self) -> Result<()> {
        File::create(&self.file)?.set_len(SIZE)?;
        let file = self.file.display().to_string();
        // A node has few files, and a large inode table takes long to create.
        run("mkfs.ext4", &["-q", "-F", "-T", "largefile", &file]).await?;
        Ok(())
    }

    /// Reformats the volume. Its node must have exited.
    pub(super) async fn empty(&self) -> Result<()> {
        self.unmount().await?;
        self.format().await?;
        self.mount().await
    }

    /// Mounts the volume, which replays the journal after a power loss.
    pub(super) async fn mount(&self) -> Result<()> {
        let (file, mount) = (self.file.display().to_string(), self.at());
        let options = "loop,errors=remount-ro";
        run("mount", &["-t", "ext4", "-o", options, &file, &mount]).await?;
        chown(&self.mount, Some(USER), Some(USER))?;
        Ok(())
    }

    /// Unmounts the volume. Its node must have exited.
    pub(super) async fn unmount(&self) -> Result<()> {
        wait::until(
            "the volume to be free",
            Duration::from_secs(15),
            || async move { run("umount", &[&self.at()]).await },
        )
        .await?;
        Ok(())
    }

    pub(super) fn at(&self) -> String {
        self.mount.display().to_string()
    }

    /// True if a file can be written and synced.
    pub(super) fn is_writable(&self) -> bool {
        let probe = self.mount.join("lost+found/probe");
        let written = File::create(&probe).and_then(|mut file| {
            file.write_all(b"x")?;
            file.sync_all()
        });
        // This fails if the file could not be created.
        drop(fs::remove_file(probe));
        written.is_ok()
    }

    /// Fills the volume until only half of the reserve is free.
    pub(super) fn fill(&self) -> Result<()> {
        let free = rustix::fs::statvfs(&self.mount)?;
        let free = free.f_bavail * free.f_frsize;
        let take = free.saturating_sub(RESERVE / 2);
        let file = File::create(self.mount.join(BALLAST))?;
        rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), 0, take)?;
        Ok(())
    }

    /// Frees the space that `fill` took.
    pub(super) fn free(&self) -> Result<()> {
        Ok(fs::remove_file(self.mount.join(BALLAST))?)
    }

    /// Triggers a file system error in the kernel, after which the volume rejects writes.
    pub(super) async fn fail(&self) -> Result<()> {
        let device = run("findmnt", &["-no", "SOURCE", &self.at()]).await?;
        let device = device.trim().trim_start_matches("/dev/").to_owned();
        let trigger = format!("/sys/fs/ext4/{device}/trigger_fs_error");
        fs::write(&trigger, "chaos").with_context(|| trigger)?;
        Ok(())
    }

    /// Checks and repairs the file system of an unmounted volume.
    pub(super) async fn check(&self) -> Result<()> {
        let file = self.file.display().to_string();
        let mut command = std::process::Command::new("e2fsck");
        command.args(["-p", &file]);
        let output =
            fanfare_tests::operator::run_with_timeout(command, "e2fsck", Duration::from_secs(60))
                .await?;
        // Exit code 1 means that errors were corrected.
        ensure!(matches!(output.code, Some(0 | 1)), "{output}");
        Ok(())
    }

    /// Flips 16 bytes at a random place in the node's log. The result can undo the change.
    pub(super) fn rot(&self, rng: &mut StdRng) -> Result<Rot> {
        let mut segments: Vec<PathBuf> = fs::read_dir(self.mount.join("log"))?
            .map(|entry| Ok(entry?.path()))
            .collect::<Result<_>>()?;
        // The directory also has a small marker, and a spare segment that is still empty.
        segments.retain(|path| has_records(path).unwrap_or(false));
        segments.sort();
        ensure!(!segments.is_empty(), "there is no segment");
        let path = segments.swap_remove(rng.random_range(0..segments.len()));
        Rot::flip(path, rng)
    }

    /// Flips 16 bytes in the oldest file of messages of each replica, and in the oldest file of rows
    /// of one. Newer files may be missing from the checkpoint, and would be deleted unread.
    pub(super) fn rot_history(&self, rng: &mut StdRng) -> Result<Vec<Rot>> {
        let (mut messages, mut rows) = (Vec::new(), Vec::new());
        let replicas = sorted_paths(&self.mount.join("replicas"))?;
        for replica in replicas.iter().filter(|path| path.is_dir()) {
            let files = sorted_paths(replica)?;
            let oldest = |wanted: &str| {
                let has_extension =
                    |path: &&PathBuf| path.extension().is_some_and(|own| own == wanted);
                let is_written =
                    |path: &&PathBuf| path.metadata().is_ok_and(|file| file.len() > 128);
                files.iter().filter(has_extension).find(is_written).cloned()
            };
            messages.extend(oldest("msgs"));
            rows.extend(oldest("rows"));
        }
        ensure!(!messages.is_empty(), "there is no file of messages");
        let all = messages.into_iter().chain(rows.choose(rng).cloned());
        all.map(|path| Rot::flip(path, rng)).collect()
    }
}

/// Bytes that were flipped.
#[derive(Debug)]
pub(super) struct Rot {
    path: PathBuf,
    at: usize,
    was: Vec<u8>,
}

impl Rot {
    fn flip(path: PathBuf, rng: &mut StdRng) -> Result<Self> {
        let mut file = File::options().read(true).write(true).open(&path)?;
        // A segment file can be longer than the data written to it.
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        let written = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0);
        ensure!(written > 64, "{} is empty", path.display());
        let at = rng.random_range(32..written - 16);
        let was = bytes[at..at + 16].to_vec();
        let flipped: Vec<u8> = was.iter().map(|byte| !byte).collect();
        file.seek(SeekFrom::Start(at as u64))?;
        file.write_all(&flipped)?;
        file.sync_all()?;
        Ok(Self { path, at, was })
    }

    /// Returns the corrupted file, unless it has been deleted.
    pub(super) fn remaining_file(&self) -> Option<&Path> {
        self.path.exists().then_some(&self.path)
    }

    /// Writes the original bytes back, as if restoring from a copy of the disk.
    pub(super) fn undo(&self) -> Result<()> {
        let mut file = File::options().write(true).open(&self.path)?;
        file.seek(SeekFrom::Start(self.at as u64))?;
        file.write_all(&self.was)?;
        Ok(file.sync_all()?)
    }
}

/// Returns true if the file is a segment with more than its header.
fn has_records(path: &Path) -> Result<bool> {
    let mut start = [0; 256];
    File::open(path)?.read_exact(&mut start)?;
    let is_segment = path.extension().is_some_and(|extension| extension == "wal");
    Ok(is_segment && start[65..].iter().any(|byte| *byte != 0))
}

fn sorted_paths(dir: &Path) -> Result<Vec<PathBuf>> {
    let entries = fs::read_dir(dir)?.map(|entry| Ok(entry?.path()));
    let mut paths = entries.collect::<Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}
