//! Commands that display state: redrawn and coloured on a terminal, plain text or JSON through a
//! pipe, with exit codes for scripts.

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wire::http;
use fanfare_tests::wire::session::{Node, Transport};
use serde_json::Value;

use crate::support::{Running, contains, fanfare, nowhere, piped, subscribe};

/// The escape sequences that clear the screen and that start a colour.
const REDRAWN: &str = "\x1b[H\x1b[J";
const ESCAPE: char = '\x1b';

/// Returns piped output, after verifying that it has no colour, progress or stderr output.
async fn plain(node: &Node, args: &[&str]) -> Result<String> {
    let output = piped(node, args).await?.done()?;
    ensure!(output.stderr.is_empty(), "{output}");
    ensure!(!output.stdout.contains([ESCAPE, '\r']), "{output:?}");
    Ok(output.stdout)
}

fn lines(printed: &str) -> Result<Vec<Value>> {
    let read = |line| serde_json::from_str(line).with_context(|| printed.to_owned());
    printed.lines().map(read).collect()
}

#[test]
fn top_is_redrawn_on_a_terminal_and_printed_once_through_a_pipe() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        let command = fanfare(node, &["top", "--interval=100ms"])?;
        let (top, mut terminal) = Running::in_terminal(command)?;
        terminal.wait_for(REDRAWN, 3).await?;
        top.interrupt().await?.exits(130)?;
        let all = terminal.all().await;
        ensure!(all.contains("\x1b[2mNODE"), "no colour: {all:?}");

        let once = plain(node, &["top", "--interval=100ms"]).await?;
        ensure!(once.matches("DELIVER/s").count() == 1, "{once}");
        let json = plain(node, &["top", "--interval=100ms", "--count=2", "--json"]).await?;
        let looks = lines(&json)?;
        ensure!(looks.len() == 2, "{looks:?}");
        ensure!(looks[1]["nodes"][0]["state"] == "active", "{looks:?}");
        Ok(())
    })
}

#[test]
fn sessions_are_watched_on_a_terminal_and_listed_through_a_pipe() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        let mut reader = subscribe(Transport::Sse, node, "seen", "latest").await?;
        // Once the reader has received a message, its session exists.
        http::publish(&node.edge, "seen", "hello").await?;
        reader.message().await?;

        let command = fanfare(node, &["sessions", "--watch"])?;
        let (watch, mut terminal) = Running::in_terminal(command)?;
        terminal.wait_for(REDRAWN, 2).await?;
        terminal.wait_for("1 session", 2).await?;
        watch.interrupt().await?.exits(130)?;
        drop(terminal);

        let listed = plain(node, &["sessions"]).await?;
        contains(&listed, &["sse", "seen"])?;
        let rows = lines(&plain(node, &["sessions", "--json"]).await?)?;
        ensure!(rows.len() == 1 && rows[0]["transport"] == "sse", "{rows:?}");
        ensure!(rows[0]["delivered"] == 1, "{rows:?}");
        Ok(())
    })
}

#[test]
fn a_heavy_publisher_is_listed_and_can_be_disconnected() -> Result<()> {
    Cluster::run(3, async |cluster| {
        let node = cluster.node(0);
        for line in ["one", "two", "three"] {
            plain(node, &["pub", "loud", line]).await?;
        }
        let mut reader = subscribe(Transport::Sse, node, "loud", "earliest").await?;
        reader.message().await?;

        let listed = plain(node, &["clients"]).await?;
        let first = listed.lines().nth(1).context("nobody")?;
        ensure!(
            first.contains("fanfare") && first.contains("127.0.0.1"),
            "{listed}"
        );
        let by_address = ["clients", "--by=address", "--json"];
        let rows = lines(&plain(node, &by_address).await?)?;
        ensure!(rows.len() == 1 && rows[0]["sessions"] == 1, "{rows:?}");
        ensure!(
            rows[0]["published_per_second"].as_f64() > Some(0.0),
            "{rows:?}"
        );

        // An unset script variable must match nobody, not everybody.
        let empty = ["disconnect", "--topic=loud", "--subject="];
        piped(node, &empty).await?.exits(2)?;
        let elsewhere = ["disconnect", "--address=192.0.2.0/24"];
        piped(node, &elsewhere).await?.exits(1)?;
        let sent = plain(node, &["disconnect", "--address=127.0.0.0/8"]).await?;
        ensure!(sent == "closed 1 session\n", "{sent}");
        Ok(())
    })
}

#[test]
fn a_watched_cluster_is_printed_again_when_it_changes() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        let command = fanfare(node, &["cluster", "status", "--watch", "--json"])?;
        let (watch, mut terminal) = Running::in_terminal(command)?;
        terminal.wait_for("\n", 1).await?;
        http::publish(&node.edge, "watched.one", "hello").await?;
        let set = piped(node, &["topic", "set", "watched.>", "--retain-count=7"]).await?;
        ensure!(set.stderr == "applies to 1 topic\n", "{set:?}");
        // A new node also reports other changes, such as becoming ready.
        for looks in 2.. {
            terminal.wait_for("\n", looks).await?;
            let output: Vec<&str> = terminal.so_far().lines().take(looks).collect();
            let output = lines(&output.join("\n"))?;
            let version = |look: &Value| look["version"].as_u64();
            if version(&output[looks - 1]) > version(&output[0]) {
                break;
            }
        }
        watch.interrupt().await?.exits(130)?;

        let status = plain(node, &["cluster", "status"]).await?;
        ensure!(status.contains("2 of 2 shards have a leader"), "{status}");
        Ok(())
    })
}

#[test]
fn doctor_uses_colour_only_on_a_terminal() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        let url = format!("http://{}", node.edge);
        // Allow for a slow machine.
        let args = ["doctor", &url, "--within=30s"];
        let (doctor, terminal) = Running::in_terminal(fanfare(node, &args)?)?;
        doctor.output().await?.done()?;
        contains(&terminal.all().await, &["\x1b[32m"])?;

        let report = plain(node, &args).await?;
        ensure!(report.contains("sse"), "{report}");
        let json = plain(node, &["doctor", &url, "--within=30s", "--json"]).await?;
        ensure!(lines(&json)?[0]["sound"] == true, "{json:?}");
        Ok(())
    })
}

#[test]
fn exit_codes_distinguish_the_causes_of_failure() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        let nowhere = nowhere()?;
        let unreachable = nowhere.edge.clone();
        let url = format!("http://{unreachable}");
        for (request, args, code, expected) in [
            (node, &["disconnect", "s-9-9"][..], 1, "no such session"),
            (node, &["sessions", "--topic=a b"], 2, "--topic"),
            (node, &["sub", "a b"], 2, "TOPIC"),
            (
                node,
                &["topic", "show", "nobody.made.it"],
                4,
                "topic_not_found",
            ),
            (&nowhere, &["top"], 3, &unreachable),
            (&nowhere, &["sessions"], 3, &unreachable),
            (&nowhere, &["cluster", "status"], 3, &unreachable),
            (&nowhere, &["doctor", &url], 3, &unreachable),
            (&nowhere, &["sub", "news"], 3, &unreachable),
            (
                &nowhere,
                &["pub", "news", "hello"],
                3,
                "cannot reach a node",
            ),
        ] {
            let why = piped(request, args).await?.exits(code)?.text();
            ensure!(
                why.contains(expected) && !why.contains(ESCAPE),
                "{args:?}: {why}"
            );
        }
        Ok(())
    })
}
