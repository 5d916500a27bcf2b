//! What an operator sees of the history files: budgets, scrubs, damage, and the upgrade that
//! creates the files.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::files::with_extensions;
use fanfare_tests::process::Process;
use fanfare_tests::wire::http;
use serde_json::Value;

use crate::support::{
    TIMEOUT, contains, in_temp_dir, piped, status_with, succeeds, wait_for_count, wait_for_metric,
    with_node, with_processes,
};

const SCRUB: &[&str] = &["cluster", "scrub"];
const MIB: f64 = 1_048_576.0;

async fn wait_for_mib(node: &Process, name: &str, mib: f64) -> Result<()> {
    wait_for_metric(&node.ops, name, mib * MIB).await
}

async fn restart(node: &mut Process) -> Result<()> {
    node.stop(TIMEOUT).await?;
    node.start_ready().await
}

/// Returns what `cluster status --json` says about the history of the first node.
async fn history(node: &Process) -> Result<Value> {
    let status = succeeds(&node.node, &["cluster", "status", "--json"]).await?;
    Ok(serde_json::from_str::<Value>(&status)?["nodes"][0]["history"].take())
}

#[test]
fn a_scrub_names_the_nodes_that_may_still_have_deleted_messages() -> Result<()> {
    with_processes(async |cluster| {
        let first = cluster.nodes[0].node.clone();
        http::publish(&first.edge, "news", "hello").await?;
        succeeds(&first, &["cluster", "status", "--wait", "2m"]).await?;
        contains(&succeeds(&first, SCRUB).await?, &["scrubbed 3 nodes"])?;
        wait_for_count(&cluster.nodes[2].ops, "fanfare_history_disk_bytes").await?;
        let status = succeeds(&first, &["cluster", "status"]).await?;
        contains(&status, &["ON DISK", " ago\n"])?;

        let quarantine = cluster.nodes[1].data().join("quarantine");
        fs::create_dir(&quarantine)?;
        fs::write(quarantine.join("segment"), "hello")?;
        cluster.nodes[2].stop(TIMEOUT).await?;
        let output = piped(&first, SCRUB).await?.exits(1)?;
        contains(&output.stdout, &["quarantine has files", "n3: it is down"])?;
        contains(&output.stderr, &["not complete on n2, n3"])
    })
}

#[test]
fn the_disk_budget_changes_only_when_it_is_configured() -> Result<()> {
    const BUDGET: &str = "fanfare_history_disk_budget_bytes";
    with_node(&[("FANFARE_HISTORY__BUDGET", "16MiB")], async |node| {
        ensure!(wait_for_count(&node.ops, BUDGET).await? > 16.0 * MIB);
        node.env("FANFARE_HISTORY__DISK", "40MiB");
        restart(node).await?;
        wait_for_mib(node, BUDGET, 40.0).await?;
        node.clear_env();
        node.env("FANFARE_HISTORY__BUDGET", "16MiB");
        restart(node).await?;
        let history = history(node).await?;
        ensure!(history["disk_budget_bytes"] == 40 << 20, "{history}");
        Ok(())
    })
}

#[test]
fn a_disk_budget_below_the_stored_size_trims_only_after_it_is_confirmed() -> Result<()> {
    const CONFIRM: &[&str] = &["cluster", "confirm-budget", "n1", "--yes"];
    const TRIMMED: &str = "fanfare_budget_trimmed_total";
    with_node(&[("FANFARE_HISTORY__DISK", "2GiB")], async |node| {
        wait_for_count(&node.ops, "fanfare_history_disk_budget_bytes").await?;
        for _ in 0..80 {
            http::publish(&node.node.edge, "news", &"x".repeat(10_000)).await?;
        }
        let used = history(node).await?["buffer_bytes"].as_u64();
        ensure!(used > Some(800_000), "the write buffers are not counted");
        let status = succeeds(&node.node, &["cluster", "status"]).await?;
        let row = status.lines().find(|line| line.contains("2048 MiB"));
        let shown = row.and_then(|row| row.split_whitespace().nth(1)?.parse::<u64>().ok());
        ensure!(shown > Some(780), "{status}");
        contains(&succeeds(&node.node, CONFIRM).await?, &["has no budget"])?;

        node.env("FANFARE_HISTORY__DISK", "1MiB");
        for _ in 0..2 {
            restart(node).await?;
            let change = "`history.disk` of 1.0 MiB (before: 2.0 GiB)";
            let parts = [change, "fanfare cluster confirm-budget"];
            status_with(&node.node, &parts).await?.done()?;
            succeeds(&node.node, SCRUB).await?;
        }
        let unasked = piped(&node.node, &CONFIRM[..3]).await?.exits(2)?;
        contains(&unasked.stderr, &["would trim about", "--yes"])?;
        let first = "/v1/poll?topic=news&from=first&limit=1";
        let poll = http::get(&node.node.edge, first).await?.text();
        ensure!(!poll.contains("trimmed"), "{poll}");

        succeeds(&node.node, CONFIRM).await?;
        let trimmed = wait_for_count(&node.ops, TRIMMED).await?;
        let poll = http::get(&node.node.edge, first).await?.text();
        contains(&poll, &["budget", &format!("\"missed\":{trimmed}")])?;
        let remark = format!("before their retention ended ({trimmed},");
        status_with(&node.node, &[&remark]).await?.done().map(drop)
    })
}

#[test]
fn the_upgrade_to_history_on_disk_is_announced_and_needs_free_space() -> Result<()> {
    const UPGRADE: &[&str] = &["cluster", "upgrade"];
    const LOG_BUDGET: &str = "fanfare_log_budget_bytes";
    in_temp_dir(async |dir| {
        let stored = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cluster/stored");
        let mut tar = Command::new("tar");
        tar.arg("-xzf").arg(stored.join("level-8.tar.gz"));
        ensure!(tar.arg("-C").arg(dir).status()?.success(), "tar failed");
        let node = &mut Process::single(dir, &[]).await?;
        let refused = piped(&node.node, SCRUB).await?.exits(4)?;
        contains(&refused.stderr, &["fanfare cluster upgrade"])?;
        wait_for_mib(node, LOG_BUDGET, 2_048.0).await?;

        node.env("FANFARE_LOG__RESERVE", "900TiB");
        // A node with a full disk never becomes ready.
        node.stop(TIMEOUT).await?;
        node.start()?;
        wait_for_count(&node.ops, "fanfare_history_bytes").await?;
        let refused = piped(&node.node, UPGRADE).await?.exits(4)?;
        contains(&refused.stderr, &["too little free space", "n1 (0 B free"])?;

        node.clear_env();
        restart(node).await?;
        let upgraded = piped(&node.node, UPGRADE).await?.done()?;
        contains(&upgraded.text(), &["MAY TAKE", "raised to feature level 9"])?;
        wait_for_count(&node.ops, "fanfare_history_disk_budget_bytes").await?;
        wait_for_mib(node, LOG_BUDGET, 512.0).await
    })
}

/// Flips a bit of `text` in every history file of one kind that has it, and returns those files.
fn corrupt(data: &Path, kind: &str, text: &str) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for path in with_extensions(&data.join("replicas"), &[kind])? {
        let mut bytes = fs::read(&path)?;
        let mut windows = bytes.windows(text.len());
        if let Some(at) = windows.position(|window| window == text.as_bytes()) {
            bytes[at] ^= 1;
            fs::write(&path, bytes)?;
            files.push(path);
        }
    }
    ensure!(!files.is_empty(), "no file of {kind} has {text}");
    Ok(files)
}

/// Returns the path and the description of each fault that `doctor` finds in a stopped node.
async fn faults(node: &Process) -> Result<Vec<(PathBuf, String)>> {
    let data = node.data();
    let args = ["doctor", data.to_str().context("a path")?, "--json"];
    let output = piped(&node.node, &args).await?;
    let report: Value = serde_json::from_str(&output.stdout)?;
    let faults = report["faults"].as_array().context("no faults")?;
    output.exits(i32::from(!faults.is_empty()))?;
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let fault = |fault: &Value| (text(&fault["path"]).into(), text(&fault["what"]));
    Ok(faults.iter().map(fault).collect())
}

#[test]
fn doctor_names_damaged_history_files_and_a_repair_rebuilds_lost_rows() -> Result<()> {
    with_node(&[], async |node| {
        http::publish(&node.node.edge, "weather", "sunny").await?;
        succeeds(&node.node, SCRUB).await?;
        node.stop(TIMEOUT).await?;
        let found = faults(node).await?;
        ensure!(found.is_empty(), "{found:?}");

        let rows = corrupt(&node.data(), "rows", "weather")?.remove(0);
        let messages = with_extensions(rows.parent().context("a parent")?, &["msgs"])?;
        let (messages, aside) = (
            messages.first().context("no messages")?.clone(),
            rows.with_extension("aside"),
        );
        fs::rename(&messages, &aside)?;
        let found = faults(node).await?;
        let fault = |path: &Path, why| {
            (
                path.to_owned(),
                format!("this history file is corrupt: {why}"),
            )
        };
        let expected = [
            fault(&rows, "its hash is wrong"),
            fault(&messages, "it is missing"),
        ];
        ensure!(found == expected, "{found:?}");
        fs::rename(&aside, &messages)?;

        // This is what `doctor` advises for a single node.
        node.start_ready().await?;
        piped(&node.node, SCRUB).await?.exits(1)?;
        wait_for_count(&node.ops, "fanfare_history_damaged_replicas").await?;
        let damage = &history(node).await?["damage"];
        ensure!(damage[0]["shard"].is_u64(), "{damage}");
        let accept = ["cluster", "repair", "all", "--accept-data-loss"];
        contains(&succeeds(&node.node, &accept).await?, &["of 1 topic"])?;
        http::publish(&node.node.edge, "weather", "cloudy").await?;
        let poll = http::get(&node.node.edge, "/v1/poll?topic=weather&from=earliest").await?;
        contains(&poll.text(), &["sunny", "cloudy"])?;
        succeeds(&node.node, SCRUB).await?;
        node.stop(TIMEOUT).await?;
        let found = faults(node).await?;
        ensure!(found.is_empty(), "{found:?}");
        Ok(())
    })
}
