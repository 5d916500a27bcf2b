//! Readiness of nodes that lose their quorum, their data or their peers. Every endpoint gives
//! the same reason, and a node that is not ready still passes its liveness check.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_server::dev::Act;
use fanfare_tests::cluster::{Cluster, Logs, Setup};
use fanfare_tests::wait;
use fanfare_tests::wire::grpc::pb;
use fanfare_tests::wire::http;
use fanfare_tests::wire::session::Node;

use crate::support::{TIMEOUT, contains, expect_status, piped, post_text, wait_for_ack, with_node};

/// Waits until the ops endpoint of n1 gives this reason for not being ready, and verifies that the other
/// endpoints agree.
async fn not_ready(node: &Node, ops: &str, why: &str) -> Result<()> {
    let reason = format!("not ready: {why}");
    wait::until(why, TIMEOUT, || async {
        let response = http::get(ops, "/readyz").await?;
        let text = response.text();
        ensure!(
            response.status == 503 && text.starts_with(&reason),
            "{text}"
        );
        // Check what load balancers, alerts and the cluster status see.
        let response = http::get(&node.edge, "/v1/ready").await?;
        // The names of unreachable peers are shown only to operators.
        let public = response.text();
        ensure!(
            response.status == 503
                && public.starts_with(&reason)
                && text.starts_with(public.trim_end()),
            "{public}, to operators {text}"
        );
        let metrics = http::get(ops, "/metrics").await?.text();
        ensure!(metrics.contains("\nfanfare_ready 0\n"), "the metric");
        Ok(())
    })
    .await?;
    let lives = http::get(ops, "/healthz").await?;
    ensure!(lives.status == 200, "a restart would not help");
    let ops = format!("http://{ops}");
    let output = piped(node, &["health", "--ops", &ops]).await?;
    contains(&output.exits(1)?.text(), &[why])?;
    let output = piped(node, &["cluster", "status"]).await?;
    let line = format!("n1 is {reason}");
    ensure!(output.stdout.contains(&line), "{output}");
    Ok(())
}

/// Polls these nodes and fails as soon as one is not ready.
async fn stay_ready(nodes: [&Node; 2]) -> Result<()> {
    loop {
        for Node { edge, .. } in nodes {
            let response = http::get(edge, "/v1/ready").await?;
            ensure!(response.status == 200, "{edge}: {}", response.text());
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[test]
fn the_last_node_of_three_is_live_but_not_ready_until_there_is_a_majority() -> Result<()> {
    Cluster::run(3, async |cluster| {
        tokio::try_join!(cluster.kill(1), cluster.kill(2))?;
        not_ready(cluster.node(0), cluster.ops(0), "no majority").await?;
        cluster.start_node(2).await?;
        cluster.ready(2).await?;
        cluster.ready(0).await
    })
}

#[test]
fn a_node_that_is_restarted_takes_no_other_out_of_service() -> Result<()> {
    Cluster::run(3, async |cluster| {
        for at in 0..3 {
            cluster.ready(at).await?;
        }
        for at in 0..3 {
            let others = [1, 2].map(|next| cluster.node((at + next) % 3));
            let restarted = async {
                cluster.act(at, Act::Stop).await?;
                cluster.start_node(at).await?;
                cluster.ready(at).await
            };
            tokio::select! { biased;
                left = stay_ready(others) => left?,
                restarted = restarted => restarted?,
            }
        }
        Ok(())
    })
}

#[test]
fn a_node_whose_data_directory_is_removed_reports_it_and_accepts_nothing_until_it_is_back()
-> Result<()> {
    with_node(&[], async |node| {
        http::publish(&node.node.edge, "news", "first").await?;
        let why = "the data directory was deleted, moved or replaced";
        let aside = node.data().with_file_name("aside");
        fs::rename(node.data(), &aside)?;
        not_ready(&node.node, &node.ops, why).await?;
        let refused = post_text(&node.node.edge, "topic=news", "lost").await?;
        expect_status(&refused, 507)?;
        // The node still serves the messages that it has.
        let kept = http::get(&node.node.edge, "/v1/poll?topic=news&from=earliest").await?;
        ensure!(kept.text().contains("first"), "{}", kept.text());
        fs::rename(&aside, node.data())?;
        node.ready().await?;
        http::publish(&node.node.edge, "news", "second").await?;
        // The running node may create a file in a directory that has just been emptied.
        let remove = || async { fs::remove_dir_all(node.data()) };
        wait::until("the data to be deleted", TIMEOUT, remove).await?;
        not_ready(&node.node, &node.ops, why).await
    })
}

#[test]
fn a_node_that_returns_far_behind_is_ready_only_when_the_next_one_may_stop() -> Result<()> {
    let logs = Logs {
        segment: 1 << 20,
        snapshot_after: 256 << 10,
        budget: 2 << 20,
    };
    let setup = Setup {
        shards: 1,
        logs: Some(logs),
        ..Setup::of(3)
    };
    Cluster::run_with(setup, async |cluster| {
        cluster.act(2, Act::Stop).await?;
        let text = "x".repeat(60_000);
        for n in 0..200 {
            wait_for_ack(&cluster.node(0).edge, &format!("news.{n}"), "first", &text).await?;
        }
        cluster.configure(2, |config| config.history.copy_rate = 256 << 10)?;
        cluster.start_node(2).await?;
        wait::until("the copy", TIMEOUT, || async {
            let why = http::get(cluster.ops(2), "/readyz").await?.text();
            contains(
                &why,
                &["not ready: catching up", "MiB, and the history of 1 shard"],
            )
        })
        .await?;
        let node = "n1".to_owned();
        let drain = cluster
            .admin(1)
            .await?
            .drain_node(pb::DrainNodeRequest { node })
            .await;
        contains(&format!("{drain:?}"), &["n3 is catching up"])?;

        cluster.ready(2).await?;
        let view = cluster.view_of(2).await?;
        let own = view.conditions.last().context("no conditions")?;
        ensure!(
            own.backlog.is_none() && own.round_trips.len() == 2,
            "{own:?}"
        );
        cluster.act(0, Act::Stop).await?;
        wait_for_ack(&cluster.node(1).edge, "news", "last", "last").await?;
        Ok(())
    })
}
