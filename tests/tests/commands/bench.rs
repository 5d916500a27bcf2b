//! `fanfare bench`: through pipes, through a terminal, interrupted.

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wire::session::Node;
use serde_json::Value;
use tokio::process::Command;

use crate::support::{Running, Terminal, command, contains, nowhere, run_to_end};

/// `fanfare bench` with these flags, against a node.
fn bench(node: &Node, flags: &[&str]) -> Result<Command> {
    let mut command = command(&["bench"])?;
    command.args(flags).args([
        format!("--url=http://{}", node.edge),
        format!("--grpc=http://{}", node.grpc),
    ]);
    Ok(command)
}

/// Starts a run with its progress on a terminal and its report in a pipe.
fn with_progress(node: &Node, flags: &[&str]) -> Result<(Running, Terminal)> {
    let (terminal, theirs) = Terminal::open()?;
    let running = Running::start(bench(node, flags)?.stderr(theirs))?;
    Ok((running, terminal))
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
    Cluster::run_real(1, async |cluster| {
        let pid = std::process::id().to_string();
        let dir = tempfile::tempdir()?;
        let mut flags = SHORT.to_vec();
        let (pid, dir) = (
            format!("--server-pid={pid}"),
            format!("--limits-dir={}", dir.path().display()),
        );
        flags.extend(["--json", "--limits", &dir, &pid]);
        let output = run_to_end(&mut bench(cluster.node(0), &flags)?)
            .await?
            .done()?;
        ensure!(output.stderr.is_empty(), "{output}");
        let report: Value = output.stdout.parse()?;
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
            report["limits"].as_array().map(Vec::len) == Some(2),
            "{report}"
        );
        for figure in [
            "/published/acked/count",
            "/delivered/all/latency/p99_us",
            "/limits/0/fdatasync/p50_us",
            "/servers/0/resident_bytes",
        ] {
            let value = report.pointer(figure).and_then(Value::as_u64);
            ensure!(value > Some(0), "{figure}: {report}");
        }
        Ok(())
    })
}

#[test]
fn on_a_terminal_progress_is_shown_and_the_table_follows() -> Result<()> {
    Cluster::run_real(1, async |cluster| {
        let (running, terminal) = with_progress(cluster.node(0), &SHORT)?;
        let table = running.output().await?.done()?.stdout;
        contains(&terminal.all().await, &["acks/s", "verdicts"])?;
        contains(&table, &["publish to ack", "0 lost, 0 repeated"])?;
        ensure!(
            !table.contains("acks/s") && !table.contains('\r'),
            "{table}"
        );
        Ok(())
    })
}

#[test]
fn an_interrupt_ends_the_run_with_a_partial_report() -> Result<()> {
    Cluster::run_real(1, async |cluster| {
        let flags = ["--seconds=600", "--warmup=0", "--rate=50", "--json"];
        let (running, mut terminal) = with_progress(cluster.node(0), &flags)?;
        terminal.wait_for("measuring", 1).await?;
        let report: Value = running.interrupt().await?.exits(130)?.stdout.parse()?;
        ensure!(report["interrupted"] == true, "{report}");
        ensure!(report["verdicts"]["LOST"] == 0, "{report}");
        Ok(())
    })
}

#[tokio::test]
async fn an_unreachable_server_gives_exit_code_3() -> Result<()> {
    let shut = nowhere()?;
    let output = run_to_end(&mut bench(&shut, &["--json"])?)
        .await?
        .exits(3)?;
    contains(&output.stderr, &["cannot reach a node", &shut.edge])?;
    ensure!(output.stdout.is_empty(), "{output:?}");
    Ok(())
}
