//! What an operator does in a hurry: changes one rule, deletes a topic, restores a backup twice,
//! pipes a log through an outage. No data is removed without prior notice.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::until;
use fanfare_tests::wire::session::Node;
use serde_json::Value;
use tempfile::TempDir;

use crate::support::{Running, TIMEOUT, contains, fanfare, piped, succeeds};

/// Runs a command that must succeed, and returns its output.
async fn done(node: &Node, args: &[&str]) -> Result<String> {
    Ok(piped(node, args).await?.done()?.text())
}

async fn topic(node: &Node, name: &str) -> Result<Value> {
    Ok(succeeds(node, &["topic", "show", name, "--json"])
        .await?
        .parse()?)
}

/// How many messages a topic retains.
async fn kept(node: &Node, name: &str) -> Result<u64> {
    let topic = topic(node, name).await?;
    let offset = |member: &str| -> Result<u64> {
        let position = topic[member].as_str().context("no position")?;
        Ok(position.split_once('-').context("no offset")?.1.parse()?)
    };
    Ok(offset("head")? + 1 - offset("start")?)
}

async fn keeps(node: &Node, name: &str, count: u64) -> Result<()> {
    let what = format!("{name} keeps {count}");
    until(&what, TIMEOUT, || async {
        let kept = kept(node, name).await?;
        ensure!(kept == count, "it keeps {kept}");
        Ok(())
    })
    .await
}

#[test]
fn changing_one_rule_leaves_the_others_and_what_they_keep() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        let set = async |args: &[&str]| done(node, &[&["topic", "set"], args].concat()).await;
        let printed = set(&["audit.>", "--retain-count", "5000"]).await?;
        ensure!(printed.contains("no topic matches"), "{printed}");
        done(node, &["pub", "audit.a", "entry", "--count", "1500"]).await?;
        let printed = set(&["audit.>", "--retain-age", "24h"]).await?;
        ensure!(
            printed.contains("audit.>: retain-count 5000, retain-age 1d")
                && printed.contains("applies to 1 topic")
                && !printed.contains("dropped"),
            "{printed}"
        );
        // A more specific pattern takes the place of the wider one, and begins with its rules.
        let printed = set(&["audit.a", "--retain-bytes", "9000000"]).await?;
        contains(&printed, &["the other rules are those of `audit.>`"])?;
        done(node, &["pub", "audit.a", "one more"]).await?;
        ensure!(kept(node, "audit.a").await? == 1_501);

        let printed = set(&["audit.a", "--retain-count", "1000"]).await?;
        contains(&printed, &["dropped 501 messages of 1 topic"])?;
        keeps(node, "audit.a", 1_000).await?;
        let args = &["topic", "set", "audit.a", "--retain-count=600", "--json"];
        let line: Value = succeeds(node, args).await?.parse()?;
        ensure!(line["dropped"]["messages"] == 400, "{line}");
        ensure!(line["rules"]["retain_age_ms"] == 86_400_000, "{line}");
        Ok(())
    })
}

#[test]
fn a_change_that_drops_messages_asks_for_confirmation() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        done(node, &["pub", "orders", "one", "--count", "3"]).await?;
        for (answer, code, left) in [("", 1, 3), ("n", 1, 3), ("yes", 0, 0)] {
            let command = fanfare(node, &["topic", "delete", "orders"])?;
            let (delete, mut terminal) = Running::at_terminal(command)?;
            terminal
                .wait_for("drops 3 messages of 1 topic. Continue?", 1)
                .await?;
            terminal.type_in(answer)?;
            delete.output().await?.exits(code).context(answer)?;
            if left > 0 {
                ensure!(kept(node, "orders").await? == left);
            }
        }
        ensure!(!cluster.topic_exists("orders").await?);

        done(node, &["pub", "orders", "one", "--count", "3"]).await?;
        let command = fanfare(node, &["topic", "delete", "orders", "--yes"])?;
        let (delete, terminal) = Running::at_terminal(command)?;
        delete.output().await?.done()?;
        let all = terminal.all().await;
        ensure!(all.contains("dropped 3 messages"), "{all}");
        Ok(())
    })
}

#[test]
fn the_rules_that_a_topic_was_created_with_can_be_changed() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        done(node, &["topic", "create", "own.x", "--retain-count", "5"]).await?;
        let printed = done(node, &["topic", "set", "own.*", "--retain-count", "9"]).await?;
        contains(&printed, &["Other rules take precedence for 1 topic"])?;
        let printed = done(node, &["topic", "set", "own.x", "--retain-count", "50"]).await?;
        ensure!(printed.contains("own.x: retain-count 50"), "{printed}");
        done(node, &["pub", "own.x", "one", "--count", "60"]).await?;
        ensure!(kept(node, "own.x").await? == 50);
        let printed = done(node, &["topic", "rules", "--forget", "own.x"]).await?;
        ensure!(printed.contains("dropped 41 messages"), "{printed}");
        ensure!(topic(node, "own.x").await?["rules"]["retain_count"] == 9);
        Ok(())
    })
}

#[test]
fn the_busiest_topic_is_listed_first() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        done(node, &["pub", "quiet", "one"]).await?;
        until("only the busy topic is listed", TIMEOUT, || async {
            let (listed, _) = tokio::try_join!(
                done(node, &["topic", "list", "--rates=1s", "--json"]),
                done(node, &["pub", "loud", "hello", "--count", "100"]),
            )?;
            let line: Value = serde_json::from_str(listed.trim())?;
            ensure!(line["name"] == "loud", "{line}");
            ensure!(line["messages_per_second"].as_f64() > Some(0.0), "{line}");
            Ok(())
        })
        .await
    })
}

#[test]
fn a_backup_is_restored_only_once() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        let dir = TempDir::new()?;
        let file = dir.path().join("all.jsonl");
        let path = file.to_str().context("a path")?;
        done(node, &["topic", "set", "bill.*", "--retain-count", "2000"]).await?;
        let sum = "{\"sum\": 10}";
        done(
            node,
            &["pub", "bill.1", sum, "--event=made", "--tag=lang:en"],
        )
        .await?;
        done(node, &["pub", "bill.1", "line", "--count", "1200"]).await?;
        done(node, &["pub", "bill.2", "plain text"]).await?;
        let read = async |topic: &str| -> Result<Vec<Value>> {
            let args = ["sub", topic, "--from=earliest", "--until-head", "--json"];
            let lines = succeeds(node, &args).await?;
            let what = |line: &str| -> Result<Value> {
                let line: Value = serde_json::from_str(line)?;
                Ok(Value::from_iter(
                    [&line["event"], &line["tags"], &line["data"]].map(Clone::clone),
                ))
            };
            lines.lines().map(what).collect()
        };
        let before = (read("bill.1").await?, read("bill.2").await?);
        ensure!(before.0.len() == 1_201);
        std::fs::write(&file, piped(node, &["backup", "bill.*"]).await?.stdout)?;

        done(node, &["topic", "delete", "bill.1"]).await?;
        done(node, &["topic", "rules", "--forget", "bill.*"]).await?;
        let printed = done(node, &["restore", path]).await?;
        contains(
            &printed,
            &["bill.1: 1201 messages, now ", "1 already there"],
        )?;
        ensure!((read("bill.1").await?, read("bill.2").await?) == before);
        let printed = done(node, &["restore", path]).await?;
        contains(&printed, &["0 messages of 2 topics restored"])?;
        let misspelt = piped(node, &["restore", path, "--topic", "bil.1"]).await?;
        contains(&misspelt.exits(1)?.stderr, &["bil.1"])?;

        // Simulate an interrupted restore, which has written only the first messages.
        done(node, &["topic", "delete", "bill.1"]).await?;
        let all = std::fs::read_to_string(&file)?;
        let half: Vec<&str> = all.lines().take(700).collect();
        let begun = dir.path().join("begun.jsonl");
        std::fs::write(&begun, half.join("\n"))?;
        let begun = ["restore", begun.to_str().context("a path")?];
        piped(node, &begun).await?.exits(1)?;
        done(node, &["restore", path]).await?;
        ensure!((read("bill.1").await?, read("bill.2").await?) == before);

        // A topic that has other messages by now keeps them.
        done(node, &["topic", "delete", "bill.2"]).await?;
        done(node, &["pub", "bill.2", "of today"]).await?;
        let output = piped(node, &["restore", path]).await?;
        contains(&output.exits(1)?.stderr, &["--append"])?;
        ensure!(read("bill.2").await?.len() == 1);

        // `--append` keeps both. Topics that are not named are not restored.
        done(node, &["topic", "delete", "bill.1"]).await?;
        let behind = ["restore", path, "--append", "--topic", "bill.2"];
        let printed = done(node, &behind).await?;
        contains(&printed, &["1 message of 1 topic restored"])?;
        let both: Vec<Value> = read("bill.2").await?;
        ensure!(both.len() == 2 && both[1] == before.1[0], "{both:?}");
        ensure!(!cluster.topic_exists("bill.1").await?);
        done(node, &behind).await?;
        ensure!(read("bill.2").await? == both);
        Ok(())
    })
}

#[test]
fn creating_an_existing_topic_is_reported() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        let create = ["topic", "create", "news", "--retain-count=5", "--json"];
        for created in [true, false] {
            let line: Value = serde_json::from_str(done(node, &create).await?.trim())?;
            ensure!(line["created"] == created, "{line}");
        }
        let printed = done(node, &create[..4]).await?;
        ensure!(printed.starts_with("news already exists, "), "{printed}");

        let ops = format!("--ops=http://{}", cluster.ops(0));
        let output = piped(node, &["cluster", "init", &ops, "--json"]).await?;
        let line: Value = output.stdout.parse()?;
        ensure!(
            output.code != Some(0) && line["made"] == false,
            "{output:?}"
        );
        let id = line["cluster"].as_str().context("which one?")?;
        ensure!(output.stderr.contains(id), "{output:?}");
        Ok(())
    })
}

/// A file with these lines, and its path.
fn file(lines: &str) -> Result<(TempDir, String)> {
    let dir = TempDir::new()?;
    let path = dir.path().join("backup.jsonl");
    std::fs::write(&path, lines)?;
    let path = path.to_str().context("a path")?.to_owned();
    Ok((dir, path))
}

#[test]
fn a_restore_keeps_existing_messages() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        done(node, &["pub", "bill.1", "line", "--count", "9"]).await?;
        let backup = succeeds(node, &["backup", "bill.1"]).await?;
        let rules = r#"{"type":"rules","pattern":"bill.>","rules":{"retain_count":2}}"#;
        let (_dir, path) = file(&format!("{rules}\n{backup}"))?;
        let printed = done(node, &["restore", &path]).await?;
        contains(
            &printed,
            &[
                "bill.>: its rules (retain-count 2) are not restored",
                "7 messages of 1 topic",
            ],
        )?;
        ensure!(kept(node, "bill.1").await? == 9);

        // Messages that an operator dropped by mistake must not be reported as present.
        done(node, &["topic", "set", "bill.>", "--retain-count", "2"]).await?;
        keeps(node, "bill.1", 2).await?;
        let printed = done(node, &["restore", &path]).await?;
        ensure!(printed.contains("7 of them have expired"), "{printed}");
        let json = piped(node, &["restore", &path, "--json"]).await?;
        let line: Value = json.stdout.parse()?;
        ensure!(line["there"] == 9 && line["gone"] == 7, "{line}");
        Ok(())
    })
}

#[test]
fn a_truncated_backup_reports_what_was_restored() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        done(node, &["pub", "bill.1", "line", "--count", "3"]).await?;
        let backup = succeeds(node, &["backup", "bill.1"]).await?;
        done(node, &["topic", "delete", "bill.1"]).await?;
        let last = backup.rfind(r#""data""#).context("no message")?;
        let (_dir, path) = file(&backup[..last])?;
        let output = piped(node, &["restore", &path]).await?;
        let printed = output.exits(2)?.text();
        contains(
            &printed,
            &["bill.1: 2 messages, now ", "line 4: ", "truncated"],
        )?;
        // A file name given in place of a topic would otherwise look like a successful backup.
        let output = piped(node, &["backup", "all.jsonl"]).await?;
        contains(&output.exits(1)?.stderr, &["fanfare export >all.jsonl"])
    })
}

#[test]
fn an_unavailable_topic_is_not_treated_as_lost() -> Result<()> {
    Cluster::run(3, async |cluster| {
        let node = cluster.node(0);
        done(node, &["pub", "bill.1", "line", "--count", "5"]).await?;
        let backup = succeeds(node, &["backup", "bill.1"]).await?;
        let (_dir, path) = file(&backup)?;
        cluster.kill(1).await?;
        cluster.kill(2).await?;
        let (restore, mut terminal) = Running::in_terminal(fanfare(node, &["restore", &path])?)?;
        terminal.wait_for("waiting", 1).await?;
        cluster.start_node(1).await?;
        cluster.start_node(2).await?;
        restore.output().await?.done()?;
        let all = terminal.all().await;
        ensure!(all.contains("5 already there"), "{all}");
        ensure!(kept(node, "bill.1").await? == 5);
        Ok(())
    })
}

#[test]
fn a_log_is_piped_through_an_outage() -> Result<()> {
    Cluster::run(3, async |cluster| {
        let node = cluster.node(0);
        let mut command = fanfare(node, &["pub", "log", "-"])?;
        command.stdin(Stdio::piped());
        let (mut publish, mut terminal) = Running::in_terminal(command)?;
        publish.feed("one").await?;
        cluster.head(0, "log", 1).await?;
        cluster.kill(1).await?;
        cluster.kill(2).await?;
        // A steady flow of input must not suppress the message about waiting.
        let mut fed = 1;
        let mut lines = tokio::time::interval(Duration::from_millis(300));
        let mut waiting = Box::pin(terminal.wait_for("still waiting after", 1));
        loop {
            tokio::select! {
                shown = &mut waiting => break shown?,
                _ = lines.tick() => {
                    publish.feed("more").await?;
                    fed += 1;
                }
            }
        }
        drop(waiting);
        cluster.start_node(1).await?;
        cluster.start_node(2).await?;
        terminal.wait_for("continuing", 1).await?;
        publish.feed("the last").await?;
        cluster.head(0, "log", fed + 1).await?;
        drop(terminal);
        publish.output().await?.done()?;
        Ok(())
    })
}
