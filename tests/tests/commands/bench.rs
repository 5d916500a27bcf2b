//! `fanfare bench`: through pipes, through a terminal, interrupted.

use std::process::{Command, Output, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::port::free_port;
use fanfare_tests::process::binary;
use serde_json::Value;

use crate::commands::pty;
use crate::commands::running::Running;

const TIMEOUT: Duration = Duration::from_secs(60);

/// `fanfare bench` with these flags, against a node.
fn bench(edge: &str, grpc: &str, flags: &[&str]) -> Result<Command> {
    let mut command = Command::new(binary()?);
    command.arg("bench").args(flags);
    command.args([
        format!("--url=http://{edge}"),
        format!("--grpc=http://{grpc}"),
    ]);
    command.stdin(Stdio::null()).stdout(Stdio::piped());
    Ok(command)
}

fn of(cluster: &Cluster, flags: &[&str]) -> Result<Command> {
    let node = cluster.node(0);
    bench(&node.edge, &node.grpc, flags)
}

fn json(output: &Output) -> Result<Value> {
    serde_json::from_slice(&output.stdout)
        .with_context(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

const SHORT: [&str; 6] = [
    "--seconds=1",
    "--warmup=0",
    "--rate=50",
    "--topics=5",
    "--subscribers=5",
    "--settle=60s",
];

#[test]
fn through_a_pipe_there_is_one_json_object_and_no_progress() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let pid = std::process::id().to_string();
        let dir = tempfile::tempdir()?;
        let mut flags = SHORT.to_vec();
        let (pid, dir) = (
            format!("--server-pid={pid}"),
            format!("--limits-dir={}", dir.path().display()),
        );
        flags.extend(["--json", "--limits", &dir, &pid]);
        let mut command = of(cluster, &flags)?;
        let output = Running::start(command.stderr(Stdio::piped()))?
            .output()
            .await?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.code() == Some(0), "{output:?}");
        ensure!(errors.is_empty(), "{errors}");
        let report = json(&output)?;
        ensure!(report["clean"] == true, "{report}");
        let page = include_str!("../../../docs/bench.md");
        let page = page.split("## JSON output").nth(1).context("no part")?;
        for part in [&report, &report["published"], &report["delivered"]] {
            for member in part.as_object().context("no object")?.keys() {
                ensure!(page.contains(&format!("`{member}`")), "{member}");
            }
        }
        ensure!(report["verdicts"]["LOST"] == 0, "{report}");
        ensure!(
            report["published"]["acked"]["count"].as_u64() > Some(0),
            "{report}"
        );
        ensure!(
            report["delivered"]["all"]["latency"]["p99_us"].as_u64() > Some(0),
            "{report}"
        );
        ensure!(
            report["limits"]
                .as_array()
                .is_some_and(|all| all.len() == 2),
            "{report}"
        );
        ensure!(
            report["limits"][0]["fdatasync"]["p50_us"].as_u64() > Some(0),
            "{report}"
        );
        ensure!(
            report["servers"][0]["resident_bytes"].as_u64() > Some(0),
            "{report}"
        );
        Ok(())
    })
}

#[test]
fn on_a_terminal_progress_is_shown_and_the_table_follows() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let (terminal, theirs) = pty::open()?;
        let mut command = of(cluster, &SHORT)?;
        let running = Running::start(command.stderr(Stdio::from(theirs)))?;
        // The command holds the other end of the terminal.
        drop(command);
        let output = running.output().await?;
        ensure!(output.status.code() == Some(0), "{output:?}");
        let shown = tokio::task::spawn_blocking(|| terminal.all()).await?;
        ensure!(
            shown.contains("acks/s") && shown.contains("verdicts"),
            "{shown}"
        );
        let table = String::from_utf8(output.stdout)?;
        ensure!(table.contains("publish to ack"), "{table}");
        ensure!(table.contains("0 lost, 0 repeated"), "{table}");
        ensure!(
            !table.contains("acks/s") && !table.contains('\r'),
            "{table}"
        );
        Ok(())
    })
}

#[test]
fn an_interrupt_ends_the_run_with_a_partial_report() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let (mut terminal, theirs) = pty::open()?;
        let flags = ["--seconds=600", "--warmup=0", "--rate=50", "--json"];
        let mut command = of(cluster, &flags)?;
        let running = Running::start(command.stderr(Stdio::from(theirs)))?;
        drop(command);
        let shown = move || terminal.wait_for("measuring", 1, TIMEOUT);
        tokio::task::spawn_blocking(shown).await??;
        running.interrupt()?;
        let output = running.output().await?;
        ensure!(output.status.code() == Some(130), "{output:?}");
        let report = json(&output)?;
        ensure!(report["interrupted"] == true, "{report}");
        ensure!(report["verdicts"]["LOST"] == 0, "{report}");
        Ok(())
    })
}

#[tokio::test]
async fn an_unreachable_server_gives_exit_code_3() -> Result<()> {
    let shut = format!("127.0.0.1:{}", free_port()?);
    let mut command = bench(&shut, &shut, &["--json"])?;
    let output = Running::start(command.stderr(Stdio::piped()))?
        .output()
        .await?;
    ensure!(output.status.code() == Some(3), "{output:?}");
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(
        errors.contains("cannot reach a node") && errors.contains(&shut),
        "{errors}"
    );
    ensure!(output.stdout.is_empty(), "{output:?}");
    Ok(())
}

#[tokio::test]
async fn wrong_usage_gives_exit_code_2() -> Result<()> {
    for flags in [
        &["--payload=8"][..],
        &["--rate=0"],
        &["--transport=pigeon"],
        &["--prefix=a b"],
    ] {
        let mut command = bench("127.0.0.1:1", "127.0.0.1:1", flags)?;
        let output = Running::start(command.stderr(Stdio::piped()))?
            .output()
            .await?;
        ensure!(output.status.code() == Some(2), "{flags:?}: {output:?}");
    }
    Ok(())
}
