//! Clusters in three zones under load: a zone is killed, zones are set while the cluster runs, and a
//! zone stays away and returns. Nothing is lost, and no subscriber has a gap.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_checker::{Event, Line};
use fanfare_core::name::TopicName;
use fanfare_core::view::{Command, Outcome};
use fanfare_server::dev::{Act, Times};
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::load::Traffic;
use fanfare_tests::wait;
use fanfare_tests::wire::http;
use futures_util::future::try_join_all;

use crate::support::{TIMEOUT, contains, load_plan, piped, status_with, succeeds};

/// Neighbours share a zone, so the first three nodes must not be the metadata voters.
const ZONES: [&str; 6] = ["a", "a", "b", "b", "c", "c"];
const SHARDS: u32 = 8;
/// The simulated time within which every shard serves again after the loss of a zone.
const FAILOVER: Duration = Duration::from_secs(5);
const PROBE_PREFIX: &str = "probe.";

/// An acknowledged message that showed that a shard serves.
struct Probe {
    topic: String,
    position: String,
}

fn setup(nodes: usize, zones: &[&'static str]) -> Setup {
    Setup {
        zones: zones.to_vec(),
        shards: SHARDS,
        ..Setup::of(nodes)
    }
}

async fn start_load(cluster: &Cluster) -> Result<Traffic> {
    let traffic = Traffic::start(&load_plan(20, 8, 6, 2), cluster.nodes()).await?;
    traffic.acks(20, TIMEOUT).await?;
    Ok(traffic)
}

/// Waits until node `at` knows three zones, of which none holds the majority of a group.
async fn until_spread(cluster: &Cluster, at: usize, traffic: &Traffic) -> Result<()> {
    wait::until("every group to be in three zones", TIMEOUT, || async {
        let view = cluster.view_of(at).await?;
        let voters = view.metadata.context("no metadata")?.voters;
        ensure!(voters.len() == 3 && view.zones.len() == 3, "{voters:?}");
        let zoned: usize = view.zones.iter().map(|zone| zone.nodes.len()).sum();
        ensure!(zoned == view.nodes.len(), "{:?}", view.zones);
        for zone in &view.zones {
            let is_minority = zone.majority_of_shards.is_empty() && !zone.majority_of_metadata;
            ensure!(is_minority, "{zone:?}");
        }
        traffic.ensure_stable().await
    })
    .await
}

async fn until_exposed(cluster: &Cluster, at: usize, shards: u32) -> Result<()> {
    wait::until("the metric of exposed shards", TIMEOUT, || async {
        let exposed = http::metric(cluster.ops(at), "fanfare_shards_zone_exposed").await?;
        ensure!(exposed as u32 == shards, "{exposed} shards are exposed");
        Ok(())
    })
    .await
}

/// Kills these nodes. Through node `at`, every shard must soon acknowledge a message, and the
/// metadata must accept a command.
async fn kill_zone(cluster: &Cluster, nodes: &[usize], at: usize) -> Result<Vec<Probe>> {
    for node in nodes {
        cluster.kill(*node).await?;
    }
    let publish = |shard: u32| async move {
        let mut names = (0..1_000).map(|n| format!("{PROBE_PREFIX}{n}"));
        let is_in_shard = |name: TopicName| name.shard(SHARDS).0 == shard;
        let topic = names.find(|name| name.parse::<TopicName>().is_ok_and(is_in_shard));
        let topic = topic.context("no topic in the shard")?;
        let attempt = || http::publish(&cluster.node(at).edge, &topic, "up");
        let position = wait::until(&format!("an ack of shard {shard}"), FAILOVER, attempt).await?;
        anyhow::Ok(Probe { topic, position })
    };
    let propose = wait::until("the metadata to serve", FAILOVER, || async {
        // This changes nothing, but it needs a majority.
        let shard = cluster.local_view(at)?.shards[0].id;
        let (metadata, command) = (cluster.metadata(at)?, Command::ShardBegun { shard });
        let outcome = metadata.propose(&command).await?;
        ensure!(matches!(outcome, Outcome::Done { .. }), "{outcome:?}");
        Ok(())
    });
    let (acks, proposed) = tokio::join!(try_join_all((0..SHARDS).map(publish)), propose);
    proposed.and(acks)
}

/// Stops the load, and verifies that neither it nor the probes lost anything.
async fn verify(cluster: &Cluster, traffic: Traffic, probes: &[Probe]) -> Result<()> {
    // The checker has not seen the probes being published, so they are read back below instead.
    let is_of_load = |line: &Line| match &line.event {
        Event::Final { topic, .. } => !topic.starts_with(PROBE_PREFIX),
        _ => true,
    };
    let (outcome, _) = traffic.finish_with(is_of_load).await?;
    ensure!(outcome.is_clean() && outcome.report.gaps == 0, "{outcome}");
    for Probe { topic, position } in probes {
        let path = format!("/v1/history?topic={topic}");
        let page = http::get(&cluster.node(0).edge, &path).await?.text();
        let field = format!(r#""position":"{position}""#);
        ensure!(page.contains(&field), "{topic} lacks {position}: {page}");
    }
    Ok(())
}

#[test]
fn every_shard_serves_again_soon_after_any_zone_is_killed() -> Result<()> {
    Cluster::run_with(setup(6, &ZONES), async |cluster| {
        let mut rows = cluster.view().await?.shards.into_iter();
        // A replica that had to move would have a later id than those that `init` assigns.
        let last_id = 6 + 3 * u64::from(SHARDS);
        let moved = rows.find(|row| row.replicas.iter().any(|replica| replica.id > last_id));
        ensure!(moved.is_none(), "init ignored the zones: {moved:?}");
        let traffic = start_load(cluster).await?;
        let mut probes = Vec::new();
        for zone in [[0, 1], [2, 3], [4, 5]] {
            let other = (zone[1] + 1) % ZONES.len();
            until_spread(cluster, other, &traffic).await?;
            probes.extend(kill_zone(cluster, &zone, other).await?);
            traffic.acks(20, TIMEOUT).await?;
            try_join_all(zone.map(|at| cluster.start_node(at))).await?;
        }
        until_spread(cluster, 0, &traffic).await?;
        verify(cluster, traffic, &probes).await
    })
}

#[test]
fn setting_zones_on_a_running_cluster_causes_no_gap() -> Result<()> {
    Cluster::run_with(setup(6, &[]), async |cluster| {
        let traffic = start_load(cluster).await?;
        for (at, zone) in ZONES.into_iter().enumerate() {
            cluster.configure(at, |config| zone.clone_into(&mut config.zone))?;
            cluster.act(at, Act::Stop).await?;
            cluster.start_node(at).await?;
            wait::until("a stable cluster", TIMEOUT, || traffic.ensure_stable()).await?;
        }
        until_spread(cluster, 0, &traffic).await?;
        until_exposed(cluster, 5, 0).await?;
        let probes = kill_zone(cluster, &[0, 1], 2).await?;
        try_join_all([0, 1].map(|at| cluster.start_node(at))).await?;
        until_spread(cluster, 0, &traffic).await?;
        verify(cluster, traffic, &probes).await
    })
}

#[test]
fn replicas_are_rebuilt_while_a_zone_stays_away_and_return_with_it() -> Result<()> {
    let setup = Setup {
        times: Some(Times {
            away: Duration::from_secs(5),
            stable_period: Duration::from_secs(1),
            round: Duration::from_millis(200),
            ..Times::default()
        }),
        ..setup(4, &["a", "a", "b", "c"])
    };
    Cluster::run_with(setup, async |cluster| {
        let traffic = start_load(cluster).await?;
        let probes = kill_zone(cluster, &[3], 0).await?;
        until_exposed(cluster, 2, SHARDS).await?;
        let warning = "zone a holds a majority of 8 of 8 shards and of the metadata";
        let silent = "all nodes of zone c are silent";
        status_with(cluster.node(0), &["ZONE", warning, silent]).await?;

        cluster.start_node(3).await?;
        until_spread(cluster, 0, &traffic).await?;
        until_exposed(cluster, 2, 0).await?;
        verify(cluster, traffic, &probes).await
    })
}

#[test]
fn a_cluster_in_two_zones_is_healthy_and_its_status_names_the_larger_one() -> Result<()> {
    Cluster::run_with(setup(3, &["a", "a", "b"]), async |cluster| {
        let shown = succeeds(cluster.node(0), &["cluster", "status", "--wait", "2m"]).await?;
        let warning = "zone a holds a majority of 8 of 8 shards and of the metadata";
        contains(&shown, &[warning, "run storage nodes in three zones"])?;
        ensure!(!shown.contains("zone b"), "{shown}");

        // The warning comes before the request, which a cluster of three refuses.
        let zones = cluster.view().await?.zones;
        let last = zones.last().context("no zones")?.nodes[0].to_string();
        let remove = ["cluster", "remove", &last, "--yes", "--no-wait"];
        let removal = piped(cluster.node(0), &remove).await?;
        contains(&removal.stderr, &["is the last node of zone b"])
    })
}
