//! `pub`, `sub`, `topic`, `backup` and `restore` with topics that end.

use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wire::http;
use fanfare_tests::wire::session::Node;
use serde_json::{Value, json};

use super::exports::restore;
use crate::support::{Running, contains, fanfare, piped, succeeds, wait_for_metric};

async fn set_rule(node: &Node, end_after: &str) -> Result<()> {
    let rule = [
        "topic",
        "set",
        "run.*",
        "--retain-count=9",
        "--end-after",
        end_after,
    ];
    succeeds(node, &rule).await.map(drop)
}

async fn end_of(node: &Node, topic: &str) -> Result<Value> {
    let shown = succeeds(node, &["topic", "show", topic, "--json"]).await?;
    Ok(shown.parse::<Value>()?["end"].clone())
}

#[test]
fn sub_prints_the_lines_of_a_run_and_exits_by_the_reason_for_its_end() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        set_rule(node, "30d").await?;
        succeeds(node, &["pub", "run.1", "", "--event", "fanfare.keepalive"]).await?;
        wait_for_metric(cluster.ops(0), "fanfare_open_topics", 1.0).await?;
        let mut live = Running::start(&mut fanfare(node, &["sub", "run.1", "--from=first"])?)?;
        let mut command = fanfare(node, &["pub", "run.1", "-", "--end", "done"])?;
        let mut writer = Running::start(command.stdin(Stdio::piped()))?;
        writer.feed("hello").await?;
        contains(&live.line().await?, &["-2 run.1 hello"])?;
        writer.output().await?.done()?;
        contains(&live.output().await?.done()?.stdout, &["[end done]"])?;

        let late = piped(node, &["pub", "run.1", "late"]).await?.exits(4)?;
        contains(&late.stderr, &["topic_ended", "done"])?;
        ensure!(!late.stderr.contains("a fanfare node?"), "{late}");

        succeeds(node, &["pub", "run.2", "sorry", "--end", "failed"]).await?;
        let topics = succeeds(node, &["topic", "list"]).await?;
        contains(&topics, &["run.1 [end done]", "run.2 [end failed]"])?;
        for transport in ["ws", "sse", "longpoll", "poll", "tail", "grpc"] {
            let sub = ["sub", "run.1", "run.2", "--transport", transport];
            let ended = piped(node, &sub).await?.exits(1)?;
            contains(
                &ended.stderr,
                &["`run.1` ended: done", "`run.2` ended: failed"],
            )?;
        }
        for flag in ["--until-head", "--count=1"] {
            let printed = succeeds(node, &["sub", "run.2", "--from=first", flag]).await?;
            contains(&printed, &["sorry"])?;
        }
        wait_for_metric(cluster.ops(0), "fanfare_open_topics", 0.0).await?;
        let failed = r#"fanfare_topics_ended_total{reason="failed"}"#;
        wait_for_metric(cluster.ops(0), failed, 1.0).await
    })
}

#[test]
fn sub_continues_with_its_pattern_after_its_topics_have_ended() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        set_rule(node, "30d").await?;
        succeeds(node, &["pub", "run.1", "--end", "stopped"]).await?;
        let command = fanfare(node, &["sub", "run.1", "news.*", "--count=1"])?;
        let (running, mut terminal) = Running::in_terminal(command)?;
        terminal.wait_for("`run.1` ended: stopped", 1).await?;
        terminal.wait_for("news.*: latest", 1).await?;
        cluster.publish(0, "news.1", 1..=1).await?;
        running.output().await?.done()?;
        contains(&terminal.all().await, &["-1 news.1 1"])
    })
}

#[test]
fn an_end_is_restored_although_its_message_is_gone_or_left_out() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        set_rule(node, "30d").await?;
        let last = succeeds(node, &["pub", "run.1", "private", "--end=abandoned"]).await?;
        succeeds(node, &["topic", "trim", "run.1", last.trim()]).await?;
        succeeds(node, &["pub", "run.2", "hello"]).await?;
        let by_anna = ["pub", "run.2", "private", "--end=done", "--author=anna"];
        succeeds(node, &by_anna).await?;
        let export = succeeds(node, &["backup"]).await?;
        let flags = ["--except-by", "anna"];
        let unchanged = restore(node, &export, &flags).await?.done()?;
        contains(&unchanged.stderr, &["0 messages of 2 topics restored"])?;

        succeeds(node, &["topic", "delete", "run.*", "--yes"]).await?;
        set_rule(node, "off").await?;
        let refused = restore(node, &export, &flags).await?.exits(1)?;
        contains(
            &refused.stderr,
            &["run.1: 1 message skipped", "--end-after"],
        )?;

        set_rule(node, "30d").await?;
        for note in ["2 messages of 2 topics restored", "3 already there"] {
            let restored = restore(node, &export, &flags).await?.done()?;
            contains(&restored.stderr, &[note])?;
        }
        assert_eq!(end_of(node, "run.1").await?, json!("abandoned"));
        assert_eq!(end_of(node, "run.2").await?, json!("done"));
        let copy = succeeds(node, &["backup"]).await?;
        ensure!(
            copy.contains("hello") && !copy.contains("private"),
            "{copy}"
        );
        Ok(())
    })
}

#[test]
fn an_ended_topic_is_restored_with_its_changes_and_no_replaced_value_returns() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        succeeds(
            node,
            &["topic", "set", "lot.*", "--state=shared", "--end-after=30d"],
        )
        .await?;
        let mut last = String::new();
        for (name, data, author) in [
            ("title", "draft", "ben"),
            ("title", "Lamp", "ben"),
            ("bid", "low", "ben"),
            ("bid", "high", "anna"),
            ("note", "old", "ben"),
            ("note", "spam", "ben"),
        ] {
            last = succeeds(
                node,
                &["pub", "lot.1", data, "--set", name, "--author", author],
            )
            .await?;
        }
        succeeds(node, &["message", "delete", "lot.1", last.trim()]).await?;
        succeeds(node, &["pub", "lot.1", "sold", "--end=done"]).await?;
        let export = succeeds(node, &["backup"]).await?;
        let (interrupted, _) = export.split_once(r#""unset""#).context("no unset")?;
        for (flags, values) in [
            (&[][..], &["high", "Lamp"][..]),
            (&["--except-by=anna"], &["Lamp"]),
        ] {
            succeeds(node, &["topic", "delete", "lot.1", "--yes"]).await?;
            restore(node, interrupted, flags).await?.exits(2)?;
            for note in [
                "2 messages of 1 topic restored",
                "0 messages of 1 topic restored",
            ] {
                contains(
                    &restore(node, &export, flags).await?.done()?.stderr,
                    &[note],
                )?;
            }
            let state = http::get(&node.edge, "/v1/state?topic=lot.1")
                .await?
                .json()?;
            let items = state["items"].as_array().context("no items")?;
            assert_eq!(
                Vec::from_iter(items.iter().map(|item| item["data"].clone())),
                values
            );
            assert_eq!(end_of(node, "lot.1").await?, json!("done"));
            let history = http::get(&node.edge, "/v1/poll?topic=lot.1&from=first")
                .await?
                .json()?;
            assert_eq!(history["items"][0]["set"], "title");
        }
        Ok(())
    })
}
