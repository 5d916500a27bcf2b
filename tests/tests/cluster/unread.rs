//! A node whose log output is blocked, because the reader exited or stalled or its disk is full,
//! drops lines but keeps serving. Also checks that a JSON log contains only JSON.

use std::fs;
use std::io::{self, Read as _};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::process::{Process, binary};
use fanfare_tests::wire::http;
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(120);

fn block_on<T>(story: impl Future<Output = Result<T>>) -> Result<T> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async { tokio::time::timeout(TIMEOUT * 4, story).await })?
}

/// Returns the value of a metric.
async fn number(node: &Process, metric: &str) -> Result<u64> {
    let page = http::get(&node.ops, "/metrics").await?.text();
    let mut lines = page.lines();
    let line = lines.find_map(|line| line.strip_prefix(metric)?.strip_prefix(' '));
    Ok(line.context("no such metric")?.parse()?)
}

/// Verifies that the node starts, is elected, accepts messages, reports its dropped log lines, and
/// stops gracefully.
async fn verify_still_serves(mut node: Process) -> Result<()> {
    node.start()?;
    node.ready().await?;
    for i in 0..40 {
        let to = format!("/v1/publish?topic=t{i}");
        let answer = http::post(&node.node.edge, &to, "text/plain", "hello").await?;
        ensure!(answer.status.is_success(), "{to}: {}", answer.text());
    }
    ensure!(number(&node, "fanfare_logs_lost_total").await? > 0);
    node.signal("TERM")?;
    let code = node.exited(TIMEOUT).await?;
    ensure!(code == Some(0), "exit code {code:?}");
    Ok(())
}

#[test]
fn a_node_continues_when_the_reader_of_its_log_exits() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut node = Process::alone(dir.path())?;
    let (reader, log) = io::pipe()?;
    drop(reader);
    node.logs_to(log);
    block_on(verify_still_serves(node))
}

#[test]
fn a_node_continues_when_the_disk_of_its_log_is_full() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut node = Process::alone(dir.path())?;
    node.logs_to(fs::File::options().write(true).open("/dev/full")?);
    block_on(verify_still_serves(node))
}

#[test]
fn a_node_continues_when_the_reader_of_its_log_stalls() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut node = Process::alone(dir.path())?;
    let (_reader, log) = io::pipe()?;
    node.logs_to(log);
    // Trace output overflows both the pipe and the log queue.
    node.env("FANFARE_LOGS__FILTER", Path::new("trace"));
    block_on(verify_still_serves(node))
}

#[test]
fn a_json_log_contains_only_json() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut node = Process::alone(dir.path())?;
    let (mut reader, log) = io::pipe()?;
    node.logs_to(log);
    node.env("FANFARE_LOGS__FORMAT", Path::new("json"));
    node.env("FANFARE_LOGS__FILTER", Path::new("error"));
    let read = std::thread::spawn(move || {
        let mut log_text = String::new();
        reader.read_to_string(&mut log_text).map(|_| log_text)
    });
    block_on(async {
        node.start()?;
        node.ready().await?;
        node.signal("TERM")?;
        node.exited(TIMEOUT).await
    })?;
    let log_text = read.join().expect("the reader ends")?;
    let first: Value = serde_json::from_str(log_text.lines().next().context("nothing")?)?;
    let told = first["message"].as_str().context("no message")?;
    ensure!(told.starts_with("listening: edge http://"), "{log_text}");

    // Also check a start that fails, on its configuration or later.
    let data = format!("--data={}", dir.path().join("other").display());
    let taken = TcpListener::bind("127.0.0.1:0")?;
    let edge = format!("--edge={}", taken.local_addr()?);
    for flags in [&["--name=n 1"][..], &["--name=n1", &edge]] {
        let mut command = Command::new(binary()?);
        command.args(["serve", "--insecure-open", "--single-node", "--cluster=x"]);
        command.args(flags).arg(&data).stdin(Stdio::null());
        command.env("FANFARE_LOGS__FORMAT", "json");
        let ended = command.output()?;
        let log_text = String::from_utf8(ended.stderr)?;
        ensure!(
            ended.status.code() == Some(2),
            "{:?}: {log_text}",
            ended.status
        );
        for line in log_text.lines() {
            let line: Value = serde_json::from_str(line).with_context(|| log_text.clone())?;
            ensure!(line["level"] == "ERROR", "{line}");
        }
        ensure!(log_text.lines().count() == 1, "{log_text}");
    }
    Ok(())
}
