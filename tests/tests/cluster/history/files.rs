//! Finds and damages the files in a node's data directory.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::Cluster;
pub use fanfare_tests::files::all;
use fanfare_tests::files::{size, unless_deleted, with_extensions};
use fanfare_tests::wait::until;

use crate::support::{TIMEOUT, metric};

/// Returns the files of shard replicas that have this extension.
pub fn of_kind(data: &Path, extension: &str) -> Result<Vec<PathBuf>> {
    let replicas = data.join("replicas");
    let mut found = with_extensions(&replicas, &[extension])?;
    found.retain(|path| {
        let inside = path.strip_prefix(&replicas).unwrap_or(path);
        inside.to_string_lossy().starts_with("shard-")
    });
    Ok(found)
}

/// Returns the total length of the first shard's files of rows and messages on a node.
pub fn bytes(data: &Path) -> Result<u64> {
    shard_bytes(data, 0)
}

fn shard_bytes(data: &Path, shard: u32) -> Result<u64> {
    let replica = format!("/shard-{shard}-");
    let mut paths = [of_kind(data, "rows")?, of_kind(data, "msgs")?].concat();
    paths.retain(|path| path.to_string_lossy().contains(&replica));
    size(&paths)
}

/// Fails if a shard's files exceed its share on any node. Only the leader's size causes a trim, so a
/// follower gets a margin for having the same messages in more files.
pub async fn ensure_within_share(cluster: &Cluster, shard: u32, share: u64) -> Result<()> {
    let leader = cluster.leader_of_shard(shard).await?;
    for at in 0..cluster.nodes().len() {
        let margin = if at == leader { 0 } else { share / 32 };
        let bytes = shard_bytes(&cluster.data(at), shard)?;
        ensure!(
            bytes <= share + margin,
            "node {at} has {bytes} bytes, and node {leader} leads"
        );
    }
    Ok(())
}

/// Returns those of the files that contain `text`, each with its first offset there.
pub fn search(paths: Vec<PathBuf>, text: &str) -> Result<Vec<(PathBuf, u64)>> {
    let (mut found, text) = (Vec::new(), text.as_bytes());
    for path in paths {
        let bytes = unless_deleted(fs::read(&path))?.unwrap_or_default();
        let is_match = |window: &[u8]| window[0] == text[0] && window == text;
        let at = bytes.windows(text.len()).position(is_match);
        found.extend(at.map(|at| (path, at as u64)));
    }
    Ok(found)
}

/// Returns the one message file that contains `text`, and its offset there.
pub fn holding(data: &Path, text: &str) -> Result<(PathBuf, u64)> {
    let mut found = search(of_kind(data, "msgs")?, text)?;
    ensure!(found.len() <= 1, "several files have {text}: {found:?}");
    found.pop().with_context(|| format!("no file has {text}"))
}

/// Inverts two bytes of a file.
pub fn corrupt(path: &Path, at: u64) -> Result<()> {
    let file = fs::File::options().read(true).write(true).open(path)?;
    let mut bytes = [0; 2];
    file.read_exact_at(&mut bytes, at)?;
    Ok(file.write_all_at(&bytes.map(|byte| !byte), at)?)
}

/// Corrupts all files of shard replicas that have this extension, and returns them.
pub fn corrupt_all(data: &Path, extension: &str) -> Result<Vec<PathBuf>> {
    let paths = of_kind(data, extension)?;
    ensure!(!paths.is_empty(), "there is no {extension} file");
    paths.iter().try_for_each(|path| corrupt(path, 100))?;
    Ok(paths)
}

/// Waits until a node has no other history files than those that it uses.
pub async fn wait_for_cleanup(cluster: &Cluster, at: usize) -> Result<()> {
    until("unused files to be deleted", TIMEOUT, || async {
        let used = metric(cluster.ops(at), "fanfare_history_disk_bytes").await? as u64;
        let stored = bytes(&cluster.data(at))?;
        ensure!(stored == used, "{stored} bytes are stored, and {used} used");
        Ok(())
    })
    .await
}
