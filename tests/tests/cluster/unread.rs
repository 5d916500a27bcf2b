//! A node whose log output is blocked, because the reader exited or stalled or its disk is full,
//! drops lines but keeps serving. Also checks that a JSON log contains only JSON.

use std::fs;
use std::io::{self, Read as _};
use std::net::TcpListener;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::process::Process;
use serde_json::Value;

use crate::support::{TIMEOUT, command, expect_status, in_temp_dir, post_text, run_to_end};

/// Verifies that the node starts, is elected, accepts messages, reports its dropped log lines, and
/// stops gracefully.
async fn verify_still_serves(mut node: Process) -> Result<()> {
    node.start_ready().await?;
    for i in 0..40 {
        let response = post_text(&node.node.edge, &format!("topic=t{i}"), "hello").await?;
        expect_status(&response, 200)?;
    }
    ensure!(node.metric("fanfare_logs_lost_total").await? > 0.0);
    node.stop(TIMEOUT).await
}

#[test]
fn a_node_continues_when_the_reader_of_its_log_exits() -> Result<()> {
    in_temp_dir(async |dir| {
        let mut node = Process::alone(dir)?;
        let (reader, log) = io::pipe()?;
        drop(reader);
        node.logs_to(log);
        verify_still_serves(node).await
    })
}

#[test]
fn a_node_continues_when_the_disk_of_its_log_is_full() -> Result<()> {
    in_temp_dir(async |dir| {
        let mut node = Process::alone(dir)?;
        node.logs_to(fs::File::options().write(true).open("/dev/full")?);
        verify_still_serves(node).await
    })
}

#[test]
fn a_node_continues_when_the_reader_of_its_log_stalls() -> Result<()> {
    in_temp_dir(async |dir| {
        let mut node = Process::alone(dir)?;
        let (_reader, log) = io::pipe()?;
        node.logs_to(log);
        // Trace output overflows both the pipe and the log queue.
        node.env("FANFARE_LOGS__FILTER", "trace");
        verify_still_serves(node).await
    })
}

#[tokio::test]
async fn a_json_log_contains_only_json() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut node = Process::alone(dir.path())?;
    let (mut reader, log) = io::pipe()?;
    node.logs_to(log);
    node.env("FANFARE_LOGS__FORMAT", "json");
    node.env("FANFARE_LOGS__FILTER", "error");
    let read = std::thread::spawn(move || {
        let mut log_text = String::new();
        reader.read_to_string(&mut log_text).map(|_| log_text)
    });
    node.start_ready().await?;
    node.stop(TIMEOUT).await?;
    let log_text = read.join().expect("the reader ends")?;
    let first: Value = serde_json::from_str(log_text.lines().next().context("nothing")?)?;
    let message = first["message"].as_str().context("no message")?;
    ensure!(message.starts_with("listening: edge http://"), "{log_text}");

    // Also check a start that fails, on its configuration or later.
    let data = format!("--data={}", dir.path().join("other").display());
    let taken = TcpListener::bind("127.0.0.1:0")?;
    let edge = format!("--edge={}", taken.local_addr()?);
    for flags in [&["--name=n 1"][..], &["--name=n1", &edge]] {
        let mut serve = command(&["serve", "--insecure-open", "--single-node", "--cluster=x"])?;
        serve
            .args(flags)
            .arg(&data)
            .env("FANFARE_LOGS__FORMAT", "json");
        let log_text = run_to_end(&mut serve).await?.exits(2)?.stderr;
        for line in log_text.lines() {
            let line: Value = serde_json::from_str(line).with_context(|| log_text.clone())?;
            ensure!(line["level"] == "ERROR", "{line}");
        }
        ensure!(log_text.lines().count() == 1, "{log_text}");
    }
    Ok(())
}
