//! Commands that display state: redrawn and coloured on a terminal, plain text or JSON through a
//! pipe, with exit codes for scripts.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::port::free_port;
use fanfare_tests::wire::http;
use fanfare_tests::wire::session::{Begin, Node, Session, Transport};
use serde_json::Value;

use crate::commands::pty::Terminal;
use crate::commands::running::{Running, fanfare, piped, text};

const TIMEOUT: Duration = Duration::from_secs(60);
/// The escape sequences that clear the screen and that start a colour.
const REDRAWN: &str = "\x1b[H\x1b[J";
const ESCAPE: char = '\x1b';

/// Waits for terminal output on another thread, so that the test's runtime is not blocked.
pub async fn shown(mut terminal: Terminal, words: &'static str, times: usize) -> Result<Terminal> {
    tokio::task::spawn_blocking(move || {
        terminal.wait_for(words, times, TIMEOUT)?;
        Ok(terminal)
    })
    .await?
}

/// Returns piped output, after verifying that it has no colour, progress or stderr output.
fn plain(output: &std::process::Output) -> Result<String> {
    ensure!(output.status.code() == Some(0), "{output:?}");
    ensure!(output.stderr.is_empty(), "{output:?}");
    let printed = text(&output.stdout);
    ensure!(!printed.contains([ESCAPE, '\r']), "{printed:?}");
    Ok(printed)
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
        let (top, terminal) = Running::in_terminal(command)?;
        let terminal = shown(terminal, REDRAWN, 3).await?;
        top.interrupt()?;
        ensure!(top.output().await?.status.code() == Some(130));
        let all = terminal.all();
        ensure!(all.contains("\x1b[2mNODE"), "no colour: {all:?}");

        let once = plain(&piped(node, &["top", "--interval=100ms"]).await?)?;
        ensure!(once.matches("DELIVER/s").count() == 1, "{once}");
        let json = piped(node, &["top", "--interval=100ms", "--count=2", "--json"]);
        let looks = lines(&plain(&json.await?)?)?;
        ensure!(looks.len() == 2, "{looks:?}");
        ensure!(looks[1]["nodes"][0]["state"] == "active", "{looks:?}");
        Ok(())
    })
}

#[test]
fn sessions_are_watched_on_a_terminal_and_listed_through_a_pipe() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        let begin = Begin::From("latest".to_owned());
        let mut reader = Session::open(Transport::Sse, node, &["seen"], &begin).await?;
        // Once the reader has received a message, its session exists.
        http::publish(&node.edge, "seen", "hello").await?;
        reader.message().await?;

        let command = fanfare(node, &["sessions", "--watch"])?;
        let (watch, terminal) = Running::in_terminal(command)?;
        let terminal = shown(terminal, REDRAWN, 2).await?;
        let terminal = shown(terminal, "1 session", 2).await?;
        watch.interrupt()?;
        ensure!(watch.output().await?.status.code() == Some(130));
        drop(terminal);

        let listed = plain(&piped(node, &["sessions"]).await?)?;
        ensure!(
            listed.contains("sse") && listed.contains("seen"),
            "{listed}"
        );
        let rows = lines(&plain(&piped(node, &["sessions", "--json"]).await?)?)?;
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
            plain(&piped(node, &["pub", "loud", line]).await?)?;
        }
        let begin = Begin::From("earliest".to_owned());
        let mut reader = Session::open(Transport::Sse, node, &["loud"], &begin).await?;
        reader.message().await?;

        let listed = plain(&piped(node, &["clients"]).await?)?;
        let first = listed.lines().nth(1).context("nobody")?;
        ensure!(
            first.contains("fanfare") && first.contains("127.0.0.1"),
            "{listed}"
        );
        let by_address = ["clients", "--by=address", "--json"];
        let rows = lines(&plain(&piped(node, &by_address).await?)?)?;
        ensure!(rows.len() == 1 && rows[0]["sessions"] == 1, "{rows:?}");
        ensure!(
            rows[0]["published_per_second"].as_f64() > Some(0.0),
            "{rows:?}"
        );

        // An unset script variable must match nobody, not everybody.
        let empty = ["disconnect", "--topic=loud", "--subject="];
        let nobody = piped(node, &empty).await?;
        ensure!(nobody.status.code() == Some(2), "{nobody:?}");
        let none = piped(node, &["disconnect", "--address=192.0.2.0/24"]).await?;
        ensure!(none.status.code() == Some(1), "{none:?}");
        let sent = plain(&piped(node, &["disconnect", "--address=127.0.0.0/8"]).await?)?;
        ensure!(sent == "closed 1 session\n", "{sent}");
        Ok(())
    })
}

#[test]
fn a_watched_cluster_is_printed_again_when_it_changes() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        let command = fanfare(node, &["cluster", "status", "--watch", "--json"])?;
        let (watch, terminal) = Running::in_terminal(command)?;
        let mut terminal = shown(terminal, "\n", 1).await?;
        http::publish(&node.edge, "watched.one", "hello").await?;
        let set = piped(node, &["topic", "set", "watched.>", "--retain-count=7"]).await?;
        ensure!(text(&set.stderr) == "applies to 1 topic\n", "{set:?}");
        // A new node also reports other changes, such as becoming ready.
        for looks in 2.. {
            terminal = shown(terminal, "\n", looks).await?;
            let told: Vec<&str> = terminal.so_far().lines().take(looks).collect();
            let told = lines(&told.join("\n"))?;
            let version = |look: &Value| look["version"].as_u64();
            if version(&told[looks - 1]) > version(&told[0]) {
                break;
            }
        }
        watch.interrupt()?;
        ensure!(watch.output().await?.status.code() == Some(130));

        let status = plain(&piped(node, &["cluster", "status"]).await?)?;
        ensure!(status.contains("4 of 4 shards have a leader"), "{status}");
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
        let code = doctor.output().await?.status.code();
        let all = tokio::task::spawn_blocking(|| terminal.all()).await?;
        ensure!(
            code == Some(0) && all.contains("\x1b[32m"),
            "{code:?}: {all:?}"
        );

        let report = plain(&piped(node, &args).await?)?;
        ensure!(report.contains("sse"), "{report}");
        let json = piped(node, &["doctor", &url, "--within=30s", "--json"]).await?;
        ensure!(lines(&plain(&json)?)?[0]["sound"] == true, "{json:?}");
        Ok(())
    })
}

#[test]
fn exit_codes_distinguish_the_causes_of_failure() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        let nobody = format!("127.0.0.1:{}", free_port()?);
        let nowhere = Node {
            edge: nobody.clone(),
            grpc: nobody.clone(),
        };
        let url = format!("http://{nobody}");
        for (asked, args, code, said) in [
            (node, &["disconnect", "s-9-9"][..], 1, "no such session"),
            (node, &["sessions", "--topic=a b"], 2, "--topic"),
            (node, &["sub", "a b"], 2, "TOPIC"),
            (
                node,
                &["topic", "show", "nobody.made.it"],
                4,
                "topic_not_found",
            ),
            (&nowhere, &["top"], 3, &nobody),
            (&nowhere, &["sessions"], 3, &nobody),
            (&nowhere, &["cluster", "status"], 3, &nobody),
            (&nowhere, &["doctor", &url], 3, &nobody),
            (&nowhere, &["sub", "news"], 3, &nobody),
            (
                &nowhere,
                &["pub", "news", "hello"],
                3,
                "cannot reach a node",
            ),
        ] {
            let output = piped(asked, args).await?;
            ensure!(output.status.code() == Some(code), "{args:?}: {output:?}");
            let why = text(&output.stdout) + &text(&output.stderr);
            ensure!(
                why.contains(said) && !why.contains(ESCAPE),
                "{args:?}: {why}"
            );
        }
        Ok(())
    })
}
