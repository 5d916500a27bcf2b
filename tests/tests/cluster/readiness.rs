//! Readiness of processes that lose their quorum, their data or their peers. Every endpoint gives
//! the same reason, and a node that is not ready still passes its liveness check.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use fanfare_tests::process::Process;
use fanfare_tests::wait;
use fanfare_tests::wire::http;

use crate::support::{
    TIMEOUT, contains, expect_status, piped, post_text, with_node, with_processes,
};

/// Waits until the ops endpoint gives this reason for not being ready, and verifies that the other
/// endpoints agree.
async fn not_ready(node: &Process, why: &str) -> Result<()> {
    let reason = format!("not ready: {why}");
    wait::until(why, TIMEOUT, || async {
        let response = http::get(&node.ops, "/readyz").await?;
        let text = response.text();
        ensure!(
            response.status == 503 && text.starts_with(&reason),
            "{text}"
        );
        // Check what load balancers, alerts and the cluster status see.
        let response = http::get(&node.node.edge, "/v1/ready").await?;
        // The names of unreachable peers are shown only to operators.
        let public = response.text();
        ensure!(
            response.status == 503
                && public.starts_with(&reason)
                && text.starts_with(public.trim_end()),
            "{public}, to operators {text}"
        );
        let metrics = http::get(&node.ops, "/metrics").await?.text();
        ensure!(metrics.contains("\nfanfare_ready 0\n"), "the metric");
        Ok(())
    })
    .await?;
    let lives = http::get(&node.ops, "/healthz").await?;
    ensure!(lives.status == 200, "a restart would not help");
    let ops = format!("http://{}", node.ops);
    let output = piped(&node.node, &["health", "--ops", &ops]).await?;
    contains(&output.exits(1)?.text(), &[why])?;
    let output = piped(&node.node, &["cluster", "status"]).await?;
    let line = format!("{} is {reason}", node.name);
    ensure!(output.stdout.contains(&line), "{output}");
    Ok(())
}

/// Polls these edges and fails as soon as one is not ready.
async fn stay_ready(edges: &[String]) -> Result<()> {
    loop {
        for edge in edges {
            let response = http::get(edge, "/v1/ready").await?;
            ensure!(response.status == 200, "{edge}: {}", response.text());
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[test]
fn the_last_node_of_three_is_live_but_not_ready_until_there_is_a_majority() -> Result<()> {
    with_processes(async |cluster| {
        for gone in &mut cluster.nodes[1..] {
            gone.kill()?;
        }
        not_ready(&cluster.nodes[0], "no majority").await?;
        cluster.nodes[2].start()?;
        cluster.ready().await
    })
}

#[test]
fn a_node_that_is_restarted_takes_no_other_out_of_service() -> Result<()> {
    with_processes(async |cluster| {
        for at in 0..3 {
            let others = cluster.nodes.iter().enumerate().filter(|(n, _)| *n != at);
            let others: Vec<String> = others.map(|(_, node)| node.node.edge.clone()).collect();
            let node = &mut cluster.nodes[at];
            let restarted = async {
                node.stop(TIMEOUT).await?;
                node.start()?;
                node.ready().await
            };
            tokio::select! { biased;
                left = stay_ready(&others) => left?,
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
        let aside = node.data().with_file_name("aside");
        fs::rename(node.data(), &aside)?;
        not_ready(node, "the data directory was deleted, moved or replaced").await?;
        let refused = post_text(&node.node.edge, "topic=news", "lost").await?;
        expect_status(&refused, 507)?;
        // The node still serves the messages that it has.
        let kept = http::get(&node.node.edge, "/v1/poll?topic=news&from=earliest").await?;
        ensure!(kept.text().contains("first"), "{}", kept.text());
        fs::rename(&aside, node.data())?;
        node.ready().await?;
        http::publish(&node.node.edge, "news", "second").await?;
        fs::remove_dir_all(node.data())?;
        not_ready(node, "the data directory was deleted, moved or replaced").await
    })
}
