//! Full, corrupt and lost disks: no acked message is lost, and recovery is automatic where
//! possible.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_host::{Faults, Space};
use fanfare_server::dev::Act;
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::load::{Plan, Traffic};
use fanfare_tests::wait::until;
use fanfare_tests::wire::grpc::pb;
use fanfare_tests::wire::http;

const TIMEOUT: Duration = Duration::from_secs(120);

fn full() -> Option<Space> {
    Some(Space {
        free: 1 << 20,
        total: 1 << 40,
    })
}

fn plan() -> Plan {
    let mut plan = Plan::story();
    plan.rate = 200;
    plan.topics = 12;
    plan.subscribers = 12;
    plan.streams = 3;
    plan
}

/// Runs a test with three nodes and control over their disk faults.
fn story(tell: impl AsyncFnOnce(&Cluster, &[Faults]) -> Result<()>) -> Result<()> {
    let faults = vec![Faults::default(), Faults::default(), Faults::default()];
    let setup = Setup {
        faults: faults.clone(),
        ..Setup::of(3)
    };
    Cluster::run_with(setup, async |cluster| tell(cluster, &faults).await)
}

/// Returns the number of full nodes, according to the first node that responds.
async fn full_nodes(cluster: &Cluster) -> Result<usize> {
    let view = cluster.view().await?;
    Ok(view.nodes.iter().filter(|node| node.full).count())
}

/// Publishes with a key, so that it is safe to retry after a timeout on a slow machine.
async fn publish(cluster: &Cluster, at: usize, topic: &str) -> Result<http::Answer> {
    let (edge, path) = (&cluster.node(at).edge, format!("/v1/publish?topic={topic}"));
    let headers = [("content-type", "text/plain"), ("idempotency-key", "more")];
    let body = "more".to_owned();
    http::send(edge, ::http::Method::POST, &path, &headers, body).await
}

#[test]
fn a_leader_with_a_full_disk_hands_over_its_shards_and_regains_them_with_free_space() -> Result<()>
{
    story(async |cluster, faults| {
        let nodes: Vec<_> = (0..3).map(|at| cluster.node(at).clone()).collect();
        let traffic = Traffic::start(&plan(), &nodes).await?;
        traffic.acks(100, TIMEOUT).await?;
        let leader = cluster.leader_of("load.0").await?;
        traffic.fault("full disk", "leader");
        faults[leader].set_space(full());
        cluster.new_leader_of("load.0", leader).await?;
        until("the node to be reported as full", TIMEOUT, || async {
            let count = full_nodes(cluster).await?;
            ensure!(count == 1, "{count} are full");
            let ready = http::get(cluster.ops(leader), "/readyz").await?;
            ensure!(ready.text().contains("disk is full"), "{}", ready.text());
            Ok(())
        })
        .await?;
        // The other nodes keep accepting messages.
        traffic.acks(200, TIMEOUT).await?;
        faults[leader].set_space(None);
        until("free space again", TIMEOUT, || async {
            let ready = http::get(cluster.ops(leader), "/readyz").await?;
            ensure!(ready.status.is_success(), "{}", ready.text());
            Ok(())
        })
        .await?;
        traffic.acks(200, TIMEOUT).await?;
        let (outcome, _) = traffic.finish().await?;
        ensure!(outcome.is_clean(), "{outcome}");
        Ok(())
    })
}

async fn wait_for_definite_refusal(cluster: &Cluster, at: usize) -> Result<()> {
    until("a definite refusal", TIMEOUT, || async {
        let answer = publish(cluster, at, "news").await?;
        let (status, text) = (answer.status, answer.text());
        let full = status.as_u16() == 507 && text.contains("storage_full");
        ensure!(full && text.contains("not_placed"), "{status} {text}");
        Ok(())
    })
    .await
}

#[test]
fn with_three_full_disks_every_publish_fails_definitely_until_space_is_freed() -> Result<()> {
    story(async |cluster, faults| {
        cluster.publish(0, "news", 1..=5).await?;
        for disk in faults {
            disk.set_space(full());
        }
        until("all to be full", TIMEOUT, || async {
            let count = full_nodes(cluster).await?;
            ensure!(count == 3, "{count} are full");
            Ok(())
        })
        .await?;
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
        until("publishing to recover", TIMEOUT, || async {
            let answer = publish(cluster, 2, "news").await?;
            ensure!(answer.status.is_success(), "{}", answer.text());
            Ok(())
        })
        .await?;
        cluster.head(0, "news", 6).await
    })
}

fn segments(data: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(data.join("log"))? {
        let path = entry?.path();
        if path.extension().is_some_and(|end| end == "wal") {
            found.push(path);
        }
    }
    found.sort();
    Ok(found)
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

fn replica_of(view: &pb::ClusterView, shard: u32, node: u64) -> Result<u64> {
    let row = view
        .shards
        .get(usize::try_from(shard)?)
        .context("no shard")?;
    let found = row.replicas.iter().find(|replica| replica.node == node);
    Ok(found.context("no replica there")?.id)
}

fn node_named(view: &pb::ClusterView, at: usize) -> Result<u64> {
    let name = format!("n{}", at + 1);
    let found = view.nodes.iter().find(|node| node.name == name);
    Ok(found.context("no such node")?.id)
}

#[test]
fn corruption_loses_one_replica_which_is_rebuilt_under_a_new_id() -> Result<()> {
    Cluster::run(3, async |cluster| {
        let body = "a rather long message that rots on one of three disks";
        for _ in 0..3 {
            let path = "/v1/publish?topic=rot";
            let answer = http::post(&cluster.node(0).edge, path, "text/plain", body).await?;
            ensure!(answer.status.is_success(), "{}", answer.text());
        }
        cluster.publish(0, "other", 1..=20).await?;
        let shard = cluster.shard_of("rot").await?;
        let victim = (cluster.leader_of("rot").await? + 1) % 3;
        let before = cluster.view().await?;
        let node = node_named(&before, victim)?;
        let old = replica_of(&before, shard, node)?;
        // The victim is killed, because a graceful stop might replace these entries with a
        // snapshot.
        until("the victim to have the messages", TIMEOUT, || async {
            log_contains(&cluster.data(victim), body)
        })
        .await?;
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
        cluster.head(victim, "rot", 3).await?;
        cluster.publish(victim, "rot", 4..=6).await?;
        cluster.head(victim, "rot", 6).await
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
        for _ in 0..3 {
            until("a majority of two", TIMEOUT, || async {
                let path = "/v1/publish?topic=rot";
                let answer = http::post(&cluster.node(0).edge, path, "text/plain", body).await?;
                ensure!(answer.status.is_success(), "{}", answer.text());
                Ok(())
            })
            .await?;
        }
        // After a restart, the other two have the messages only on disk.
        cluster.kill(0).await?;
        cluster.kill(1).await?;
        tokio::try_join!(cluster.start_node(0), cluster.start_node(1))?;
        // The leader reads from its log what it sends to the returning node. The first node is to
        // lead once its log is corrupt.
        cluster.transfer(shard, 1).await?;
        let before = cluster.view().await?;
        let node = node_named(&before, 0)?;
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

fn log_contains(data: &Path, text: &str) -> Result<()> {
    for path in segments(data)? {
        let bytes = fs::read(&path)?;
        // Expect all three, followed by the marker of a later buffer.
        let count = bytes
            .windows(text.len())
            .filter(|w| *w == text.as_bytes())
            .count();
        if count >= 3 {
            return Ok(());
        }
    }
    anyhow::bail!("not there yet")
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
        let refused = cluster.start_node(2).await.map_err(|e| format!("{e:#}"));
        let why = refused.err().context("it started on a truncated log")?;
        ensure!(why.contains("is corrupt at byte"), "{why}");
        ensure!(
            why.contains("cluster replace") && why.contains("doctor"),
            "{why}"
        );
        ensure!(listing(&data)? == before, "files were created or deleted");
        // The other nodes keep serving.
        cluster.publish(0, "news", 21..=30).await?;
        cluster.head(1, "news", 30).await
    })
}

/// Paths and lengths of all files.
fn listing(dir: &Path) -> Result<Vec<(PathBuf, u64)>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            found.extend(listing(&entry.path())?);
        } else {
            found.push((entry.path(), entry.metadata()?.len()));
        }
    }
    found.sort();
    Ok(found)
}

#[test]
fn a_wiped_disk_is_reported_as_data_loss_with_advice() -> Result<()> {
    Cluster::run(3, async |cluster| {
        cluster.publish(0, "news", 1..=5).await?;
        cluster.kill(2).await?;
        fs::remove_dir_all(cluster.data(2))?;
        let refused = cluster.start_node(2).await.map_err(|e| format!("{e:#}"));
        let why = refused.err().context("it started without its data")?;
        ensure!(
            why.contains("has lost its data") && why.contains("replace"),
            "{why}"
        );
        cluster.publish(0, "news", 6..=10).await?;
        cluster.head(1, "news", 10).await
    })
}
