//! Full, corrupt and lost disks: no acked message is lost, and recovery is automatic where
//! possible.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use fanfare_host::{Faults, Space};
use fanfare_server::dev::Act;
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::files;
use fanfare_tests::load::Traffic;
use fanfare_tests::wait::until;
use fanfare_tests::wire::grpc::pb;

use crate::support::{
    TIMEOUT, contains, expect_status, load_plan, post_text, publish_keyed, unready_because,
    verify_contract, wait_for_ack,
};

/// The number of shards in `with_faults`.
pub const SHARDS: u32 = 2;

pub fn full() -> Option<Space> {
    Some(Space {
        free: 1 << 20,
        total: 1 << 40,
    })
}

/// Runs a test with three nodes and control over their disk faults.
pub fn with_faults(tell: impl AsyncFnOnce(&Cluster, &[Faults]) -> Result<()>) -> Result<()> {
    let faults = vec![Faults::default(), Faults::default(), Faults::default()];
    let setup = Setup {
        faults: faults.clone(),
        shards: SHARDS,
        ..Setup::of(3)
    };
    Cluster::run_with(setup, async |cluster| tell(cluster, &faults).await)
}

#[test]
fn a_leader_with_a_full_disk_hands_over_its_shards_and_regains_them_with_free_space() -> Result<()>
{
    with_faults(async |cluster, faults| {
        let traffic = Traffic::start(&load_plan(100, 12, 12, 3), cluster.nodes()).await?;
        traffic.acks(100, TIMEOUT).await?;
        let leader = cluster.leader_of("load.0").await?;
        traffic.fault("full disk", "leader");
        faults[leader].set_space(full());
        cluster.new_leader_of("load.0", leader).await?;
        wait_for_full_nodes(cluster, 1).await?;
        unready_because(cluster.ops(leader), &["disk is full"]).await?;
        // The other nodes keep accepting messages.
        traffic.acks(100, TIMEOUT).await?;
        faults[leader].set_space(None);
        cluster.ready(leader).await?;
        traffic.acks(100, TIMEOUT).await?;
        verify_contract(traffic).await
    })
}

/// Waits until this many nodes are reported as full.
pub async fn wait_for_full_nodes(cluster: &Cluster, count: usize) -> Result<()> {
    until("the state of the disks to be reported", TIMEOUT, || async {
        let view = cluster.view().await?;
        let known = view.nodes.iter().filter(|node| node.full).count();
        ensure!(known == count, "{known} are full");
        Ok(())
    })
    .await
}

async fn wait_for_definite_refusal(cluster: &Cluster, at: usize) -> Result<()> {
    until("a definite refusal", TIMEOUT, || async {
        let response = publish_keyed(&cluster.node(at).edge, "news", "more", "more").await?;
        expect_status(&response, 507)?;
        contains(&response.text(), &["storage_full", "not_placed"])
    })
    .await
}

#[test]
fn with_three_full_disks_every_publish_fails_definitely_until_space_is_freed() -> Result<()> {
    with_faults(async |cluster, faults| {
        cluster.publish(0, "news", 1..=5).await?;
        for disk in faults {
            disk.set_space(full());
        }
        wait_for_full_nodes(cluster, 3).await?;
        for at in 0..3 {
            wait_for_definite_refusal(cluster, at).await?;
        }
        // Existing messages are readable and none was added. A newly elected leader also serves.
        cluster.head(1, "news", 5).await?;
        let leader = cluster.leader_of("news").await?;
        cluster.kill(leader).await?;
        let successor = cluster.new_leader_of("news", leader).await?;
        wait_for_definite_refusal(cluster, successor).await?;
        cluster.head(successor, "news", 5).await?;
        cluster.start_node(leader).await?;
        for disk in faults {
            disk.set_space(None);
        }
        wait_for_ack(&cluster.node(2).edge, "news", "more", "more").await?;
        cluster.head(0, "news", 6).await
    })
}

fn segments(data: &Path) -> Result<Vec<PathBuf>> {
    files::with_extensions(&data.join("log"), &["wal"])
}

/// Counts up to `limit` occurrences of the text in a node's log. Scanning all of it is slow.
pub fn count_in_log(data: &Path, text: &str, limit: usize) -> Result<usize> {
    let mut count = 0;
    for path in segments(data)? {
        let bytes = fs::read(&path)?;
        let found = bytes.windows(text.len()).filter(|w| *w == text.as_bytes());
        count += found.take(limit - count).count();
    }
    Ok(count)
}

/// Corrupts two bytes in the first occurrence of `text` in a segment. A single flipped bit would be
/// corrected automatically.
fn corrupt_log(data: &Path, text: &str) -> Result<()> {
    for path in segments(data)? {
        let bytes = fs::read(&path)?;
        let found = bytes.windows(text.len()).position(|w| w == text.as_bytes());
        if let Some(at) = found {
            let at = at + text.len() / 2;
            // Write only these bytes, because the node may be appending to the file.
            let file = fs::File::options().write(true).open(&path)?;
            file.write_all_at(&[bytes[at] ^ 4, bytes[at + 1] ^ 4], at as u64)?;
            return Ok(());
        }
    }
    anyhow::bail!("no segment holds {text}")
}

/// Returns the ID of a node's replica of a shard.
pub fn replica_of(view: &pb::ClusterView, shard: u32, node: u64) -> Result<u64> {
    let row = view
        .shards
        .get(usize::try_from(shard)?)
        .context("no shard")?;
    let found = row.replicas.iter().find(|replica| replica.node == node);
    Ok(found.context("no replica there")?.id)
}

#[test]
fn corruption_loses_one_replica_which_is_rebuilt_under_a_new_id() -> Result<()> {
    Cluster::run(3, async |cluster| {
        let body = "a rather long message that rots on one of three disks";
        for _ in 0..3 {
            let response = post_text(&cluster.node(0).edge, "topic=rot", body).await?;
            expect_status(&response, 200)?;
        }
        cluster.publish(0, "other", 1..=20).await?;
        let shard = cluster.shard_of("rot").await?;
        let victim = (cluster.leader_of("rot").await? + 1) % 3;
        let before = cluster.view().await?;
        let node = cluster.id_of(victim).await?;
        let old = replica_of(&before, shard, node)?;
        // Corruption is attributed to a replica by the next roster in the log. The large message
        // makes a roster due, and the write after it contains that roster.
        for text in ["padding ".repeat(4096), "after the padding".to_owned()] {
            let response = post_text(&cluster.node(0).edge, "topic=rot", &text).await?;
            expect_status(&response, 200)?;
            until("the victim to have the message", TIMEOUT, || async {
                ensure!(count_in_log(&cluster.data(victim), &text, 1)? == 1);
                Ok(())
            })
            .await?;
        }
        // The victim is killed, because a graceful stop might replace these entries with a
        // snapshot.
        cluster.kill(victim).await?;
        corrupt_log(&cluster.data(victim), body)?;
        cluster.start_node(victim).await?;
        until("a successor that has caught up", TIMEOUT, || async {
            let view = cluster.view().await?;
            let new = replica_of(&view, shard, node)?;
            ensure!(new > old, "still replica {old}");
            let row = &view.shards[usize::try_from(shard)?];
            let behind = row.replicas.iter().find(|r| r.id == new);
            ensure!(behind.and_then(|r| r.behind) == Some(0), "{row:?}");
            ensure!(row.replicas.iter().all(|r| r.id != old), "{row:?}");
            for other in 0..u32::try_from(view.shards.len())? {
                let same = replica_of(&view, other, node)? == replica_of(&before, other, node)?;
                ensure!(same || other == shard, "shard {other} was rebuilt too");
            }
            Ok(())
        })
        .await?;
        let aside = fs::read_dir(cluster.data(victim).join("quarantine"))?.count();
        ensure!(aside == 1, "{aside} files are set aside");
        cluster.head(victim, "rot", 5).await?;
        cluster.publish(victim, "rot", 6..=8).await?;
        cluster.head(victim, "rot", 8).await
    })
}

#[test]
fn corruption_under_a_running_leader_loses_nothing() -> Result<()> {
    Cluster::run(3, async |cluster| {
        let body = "a rather long message that rots while its leader runs";
        cluster.publish(0, "rot", 1..=1).await?;
        let shard = cluster.shard_of("rot").await?;
        // One node is down and misses the following messages.
        cluster.kill(2).await?;
        for key in ["a", "b", "c"] {
            wait_for_ack(&cluster.node(0).edge, "rot", key, body).await?;
        }
        // After a restart, the other two have the messages only on disk.
        cluster.kill(0).await?;
        cluster.kill(1).await?;
        tokio::try_join!(cluster.start_node(0), cluster.start_node(1))?;
        // The leader reads from its log what it sends to the returning node. The first node is to
        // lead once its log is corrupt.
        cluster.transfer(shard, 1).await?;
        let before = cluster.view().await?;
        let node = cluster.id_of(0).await?;
        let old = replica_of(&before, shard, node)?;
        corrupt_log(&cluster.data(0), body)?;
        until("a handover to the first", TIMEOUT, || async {
            let begun = cluster.begin_transfer(shard, 0).await?;
            ensure!(begun, "it cannot take over yet");
            Ok(())
        })
        .await?;
        cluster.start_node(2).await?;
        until("the one that comes back to catch up", TIMEOUT, || async {
            let view = cluster.view().await?;
            let row = &view.shards[usize::try_from(shard)?];
            let all = row.replicas.iter().all(|r| r.behind == Some(0));
            ensure!(all && row.replicas.len() == 3, "{row:?}");
            Ok(())
        })
        .await?;
        let after = replica_of(&cluster.view().await?, shard, node)?;
        ensure!(after == old, "replica {old} was replaced by {after}");
        for at in 0..3 {
            cluster.head(at, "rot", 4).await?;
        }
        cluster.publish(0, "rot", 5..=6).await
    })
}

/// Returns the reason why a node refuses to start.
pub async fn refused_start(cluster: &Cluster, at: usize) -> Result<String> {
    let why = cluster.start_node(at).await.err().context("it started")?;
    Ok(format!("{why:#}"))
}

#[test]
fn a_truncated_log_refuses_to_start_and_nothing_is_touched() -> Result<()> {
    Cluster::run(3, async |cluster| {
        cluster.publish(0, "news", 1..=20).await?;
        cluster.act(2, Act::Stop).await?;
        let data = cluster.data(2);
        for path in segments(&data)? {
            fs::File::options().write(true).open(&path)?.set_len(100)?;
        }
        let before = listing(&data)?;
        let why = refused_start(cluster, 2).await?;
        contains(&why, &["is corrupt at byte", "cluster replace", "doctor"])?;
        ensure!(listing(&data)? == before, "files were created or deleted");
        // The other nodes keep serving.
        cluster.publish(0, "news", 21..=30).await?;
        cluster.head(1, "news", 30).await
    })
}

/// Paths and lengths of all files.
fn listing(dir: &Path) -> Result<Vec<(PathBuf, u64)>> {
    let entry = |path: PathBuf| anyhow::Ok((path.clone(), path.metadata()?.len()));
    files::all(dir)?.into_iter().map(entry).collect()
}
