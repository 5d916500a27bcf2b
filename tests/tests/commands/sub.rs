//! `fanfare sub`: for people, for programs, and killed while messages flow.

use std::fs::{self, File};
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait;
use fanfare_tests::wire::http;
use fanfare_tests::wire::session::{Node, TRANSPORTS};
use serde_json::Value;

use crate::support::{Running, TIMEOUT, contains, fanfare, piped, succeeds};

/// The number of messages that may be repeated after a kill, according to docs/commands.md.
const MAX_REPEATED: u64 = 256;
/// Printed by each run before it is killed: more than one write of the cursor.
const MESSAGES_PER_RUN: u64 = 1_000;
/// Published for each run on top of those, so that messages still flow when it is killed.
const EXTRA_PER_RUN: u64 = 200;
const KILLS: u64 = 6;

#[test]
fn session_events_are_printed_on_a_terminal_only() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        http::publish(&node.edge, "news", "hello").await?;
        let args = ["sub", "news", "--from=earliest", "--count=1"];
        let (sub, terminal) = Running::in_terminal(fanfare(node, &args)?)?;
        sub.output().await?.done()?;
        let all = terminal.all().await;
        contains(&all, &["news: recovered", "-1 news hello"])?;

        let output = piped(node, &args).await?.done()?;
        ensure!(output.stderr.is_empty(), "{output}");
        ensure!(output.stdout.ends_with("-1 news hello\n"), "{output}");
        ensure!(output.stdout.lines().count() == 1, "{output}");
        let item: Value = succeeds(node, &[&args[..], &["--json"]].concat())
            .await?
            .parse()?;
        ensure!(item["data"] == "hello", "{item}");
        Ok(())
    })
}

/// The offsets that a run has printed, in whole lines `EPOCH-OFFSET TOPIC NUMBER`.
fn printed(file: &Path) -> Result<Vec<u64>> {
    let text = fs::read_to_string(file)?;
    let whole = text.rsplit_once('\n').map_or("", |(whole, _)| whole);
    let offset = |line: &str| {
        let offset = line
            .split_once(' ')
            .and_then(|(position, _)| position.split_once('-'));
        let (_, offset) = offset.with_context(|| line.to_owned())?;
        offset.parse().with_context(|| line.to_owned())
    };
    whole.lines().map(offset).collect()
}

/// Runs `fanfare sub --cursor-file` until it has printed `wanted`, or `MESSAGES_PER_RUN` lines, then kills it.
async fn run(node: &Node, dir: &Path, name: &str, wanted: Option<u64>) -> Result<Vec<u64>> {
    let (out, cursor) = (dir.join(name), dir.join("seen"));
    let cursor = format!("--cursor-file={}", cursor.display());
    let mut command = fanfare(node, &["sub", "flow", "--from=earliest", &cursor])?;
    command
        .stdout(File::create(&out)?)
        .stderr(File::create(dir.join("said"))?);
    let sub = Running::start(&mut command)?;
    let enough = wait::until("enough lines", TIMEOUT, || async {
        let offsets = printed(&out)?;
        let count = offsets.len() as u64;
        let enough = wanted.map_or(count >= MESSAGES_PER_RUN, |last| {
            offsets.last() == Some(&last)
        });
        ensure!(
            enough,
            "{count} lines, {}",
            fs::read_to_string(dir.join("said"))?
        );
        Ok(())
    });
    enough.await?;
    sub.kill().await?;
    printed(&out)
}

#[test]
fn a_killed_subscriber_misses_nothing_and_repeats_little() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        let dir = tempfile::tempdir()?;
        let kept = [
            "topic",
            "set",
            "flow",
            "--retain-count=1000000",
            "--retain-bytes=64000000",
        ];
        succeeds(node, &kept).await?;
        let acks = dir.path().join("acks");
        let mut publish = fanfare(node, &["pub", "flow", "-", "--rate=1000"])?;
        publish.stdin(Stdio::piped()).stdout(File::create(&acks)?);
        let mut publish = Running::start(&mut publish)?;

        let (mut had, mut last) = (0, 0_u64);
        for kill in 0..=KILLS {
            // Feed each run separately, so that a late kill leaves enough for the next run.
            while last < had + MESSAGES_PER_RUN + EXTRA_PER_RUN {
                last += 1;
                publish.feed(&last.to_string()).await?;
            }
            let wanted = (kill == KILLS).then_some(last);
            let offsets = run(node, dir.path(), &format!("run{kill}"), wanted).await?;
            let first = *offsets.first().context("nothing")?;
            ensure!(first <= had + 1, "{} to {} were missed", had + 1, first - 1);
            ensure!(
                had + 1 - first <= MAX_REPEATED,
                "{first} to {had} came again"
            );
            let whole = offsets
                .iter()
                .copied()
                .eq(first..first + offsets.len() as u64);
            ensure!(whole, "not consecutive: {offsets:?}");
            had = first + offsets.len() as u64 - 1;
        }
        ensure!(had == last, "{had} of {last}");
        publish.output().await?.done()?;
        let positions = fs::read_to_string(&acks)?.lines().count();
        ensure!(positions as u64 == last, "positions are missing");
        Ok(())
    })
}

/// The lines that `fanfare sub` prints of these topics, without their payloads.
async fn read(node: &Node, topics: &[&str], flags: &[&str]) -> Result<Vec<String>> {
    let args = [&["sub"], topics, flags].concat();
    let output = succeeds(node, &args).await?;
    let place = |line: &str| {
        let words: Vec<&str> = line.split(' ').take(2).collect();
        words.join(" ")
    };
    Ok(output.lines().map(place).collect())
}

#[test]
fn a_partial_read_resumes_over_every_transport() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        let dir = tempfile::tempdir()?;
        let mut all = Vec::new();
        for topic in ["news", "chat"] {
            for number in 1..=8 {
                let placed = http::publish(&node.edge, topic, &number.to_string()).await?;
                all.push(format!("{placed} {topic}"));
            }
        }
        for transport in TRANSPORTS.map(|transport| transport.to_string()) {
            for topics in [&["news"][..], &["news", "chat"]] {
                let cursor = dir.path().join(format!("{transport}-{}", topics.len()));
                let cursor = format!("--cursor-file={}", cursor.display());
                let flags = [&cursor, "--transport", &transport, "--count"];
                let begun = [&flags[..], &["3", "--from=earliest"]].concat();
                let mut had = read(node, topics, &begun).await?;
                // This run has no `--from`.
                let rest = (topics.len() * 8 - 3).to_string();
                had.extend(read(node, topics, &[&flags[..], &[&rest]].concat()).await?);
                had.sort();
                let mut wanted = all[..topics.len() * 8].to_vec();
                wanted.sort();
                ensure!(had == wanted, "{transport}: {had:?}");
            }
        }
        Ok(())
    })
}

#[test]
fn a_subscriber_killed_after_its_first_line_does_not_restart_at_the_latest() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        let dir = tempfile::tempdir()?;
        // More than a pipe takes, so that the command is stuck before it has printed all.
        let long = "x".repeat(4_000);
        let mut last = String::new();
        for _ in 0..40 {
            last = http::publish(&node.edge, "flow", &long).await?;
        }
        for transport in TRANSPORTS.map(|transport| transport.to_string()) {
            let cursor = dir.path().join(&transport);
            let cursor = format!("--cursor-file={}", cursor.display());
            let args = ["sub", "flow", &cursor, "--transport", &transport];
            let from = [&args[..], &["--from=earliest"]].concat();
            let mut begun = Running::start(&mut fanfare(node, &from)?)?;
            let first = begun.line().await?;
            ensure!(first.contains("-1 flow x"), "{transport}: {first}");
            begun.kill().await?;

            let mut again = Running::start(&mut fanfare(node, &args)?)?;
            let mut lines = vec![again.line().await?];
            while !lines.last().is_some_and(|line| line.starts_with(&last)) {
                lines.push(again.line().await?);
            }
            // A pipe holds 16 lines, which count as printed.
            ensure!(lines.len() >= 40 - 17, "{transport}: {} lines", lines.len());
        }
        Ok(())
    })
}

#[test]
fn patterns_and_a_topic_resume_from_one_cursor_file_on_every_transport() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let (node, dir) = (cluster.node(0), tempfile::tempdir()?);
        let file = format!("--cursor-file={}", dir.path().join("seen").display());
        let sub = async |flags: &[&str]| {
            let args = [&["sub", "orders.>", "users.*", "news", &file], flags].concat();
            anyhow::Ok(piped(node, &args).await?.done()?.stdout)
        };
        let (mut printed, mut sent) = (sub(&["--until-head"]).await?, Vec::new());
        for topic in ["news", "orders.1", "orders.2.paid", "users.7"] {
            for n in 0..6 {
                http::publish(&node.edge, topic, &n.to_string()).await?;
                sent.push(format!("{topic} {n}"));
            }
        }
        for transport in TRANSPORTS {
            printed += &sub(&["--count=3", &format!("--transport={transport}")]).await?;
        }
        printed += &sub(&["--until-head"]).await?;
        let mut lines: Vec<_> = printed
            .lines()
            .filter_map(|line| Some(line.split_once(' ')?.1))
            .collect();
        lines.sort_by_key(|line| line.split(' ').next());
        assert_eq!(lines, sent);

        let other = piped(node, &["sub", "orders.*", &file, "--until-head"]).await?;
        contains(&other.done()?.stderr, &["no cursor for `orders.*`"])
    })
}

#[test]
fn a_subscriber_that_is_stopped_cleanly_repeats_nothing() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let (node, dir) = (cluster.node(0), tempfile::tempdir()?);
        let file = format!("--cursor-file={}", dir.path().join("seen").display());
        let args = ["sub", "orders.>", &file, "--until-head"];
        succeeds(node, &args).await?;
        for round in 0..2 {
            let mut sub = Running::start(&mut fanfare(node, &args[..3])?)?;
            let publish = async {
                for _ in 0..50 {
                    http::publish(&node.edge, "orders.1", "paid").await?;
                }
                anyhow::Ok(())
            };
            let stop = async {
                let first = sub.line().await?;
                anyhow::Ok(first + "\n" + &sub.interrupt().await?.exits(130)?.stdout)
            };
            let ((), mut printed) = tokio::try_join!(publish, stop)?;
            printed += &succeeds(node, &args).await?;
            ensure!(printed.lines().count() == 50, "round {round}: {printed}");
        }
        Ok(())
    })
}

#[test]
fn a_deleted_topic_ends_alone_on_every_transport() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        succeeds(node, &["topic", "policy", "explicit"]).await?;
        for transport in TRANSPORTS {
            let (gone, kept) = (format!("gone.{transport}"), format!("kept.{transport}"));
            for topic in [&gone, &kept] {
                succeeds(node, &["topic", "create", topic]).await?;
            }
            http::publish(&node.edge, &gone, "before").await?;
            let via = format!("--transport={transport}");
            let args = ["sub", &gone, &kept, "--from=earliest", "--count=2", &via];
            let mut sub = Running::start(&mut fanfare(node, &args)?)?;
            sub.line().await?;
            succeeds(node, &["topic", "delete", &gone, "--yes"]).await?;
            sub.wait_for_stderr(&format!("`{gone}` ended")).await?;
            http::publish(&node.edge, &kept, "after").await?;
            contains(&sub.output().await?.done()?.stdout, &["after"])?;
        }
        Ok(())
    })
}
