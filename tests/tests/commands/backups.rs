//! `backup` and `restore` with a history that is much larger than the node's memory budget, and
//! the list of topics that a backup follows.

use std::fs;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_client::TopicName;
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::wire::grpc::pb;
use fanfare_tests::wire::session::Node;
use serde_json::{Value, json};

use crate::support::{Running, contains, expect_status, fanfare, piped, post_batch, succeeds};

const BUDGET: u64 = 256 << 10;
/// Neither the messages of the large topic nor the small topics fit into one page.
const MESSAGES: usize = 1_700;
const INBOXES: usize = 1_100;

/// Returns the topics and payloads of a backup's messages.
fn messages(backup: &str) -> Result<Vec<Value>> {
    let mut messages = Vec::new();
    for line in backup.lines() {
        let line: Value = serde_json::from_str(line)?;
        if line["type"] == "message" {
            messages.push(json!({ "topic": line["topic"], "data": line["data"] }));
        }
    }
    Ok(messages)
}

async fn publish(node: &Node, messages: &[Value]) -> Result<()> {
    for batch in messages.chunks(100) {
        let lines = Vec::from_iter(batch.iter().map(Value::to_string)).join("\n");
        let response = post_batch(&node.edge, None, &lines).await?;
        expect_status(&response, 200)?;
        ensure!(!response.text().contains("error"), "{}", response.text());
    }
    Ok(())
}

#[test]
fn a_history_of_ten_times_the_budget_is_exported_and_restored() -> Result<()> {
    let setup = || Setup {
        history_budget: Some(BUDGET),
        shards: 4,
        ..Setup::of(1)
    };
    let message = |topic: &str, n| json!({ "topic": topic, "data": format!("{n:01000}") });
    let inboxes = (0..INBOXES).map(|n| message(&format!("inbox.{n:04}"), n));
    let mut all = Vec::from_iter(inboxes.chain((0..MESSAGES).map(|n| message("log", n))));
    let dir = tempfile::tempdir()?;
    let path = dir.path().join("all.jsonl");

    Cluster::run_with(setup(), async |cluster| {
        let node = cluster.node(0);
        let rules = ["--retain-count", "5000", "--retain-bytes", "4MiB"];
        succeeds(node, &[&["topic", "set", "log"], &rules[..]].concat()).await?;
        publish(node, &all).await?;
        let position = cluster.position("log", 5).await?;
        succeeds(node, &["message", "delete", "log", &position]).await?;
        all.remove(INBOXES + 4);

        let backup = piped(node, &["backup"]).await?.done()?;
        contains(&backup.stderr, &["exported 2799 messages of 1101 topics"])?;
        ensure!(backup.stdout.len() as u64 > 10 * BUDGET);
        ensure!(messages(&backup.stdout)? == all, "the backup differs");
        Ok(fs::write(&path, backup.stdout)?)
    })?;

    Cluster::run_with(setup(), async |cluster| {
        let node = cluster.node(0);
        let restored = piped(node, &["restore", path.to_str().context("a path")?]).await?;
        let notes = ["2799 messages of 1101 topics restored", "1 message had"];
        contains(&restored.done()?.stderr, &notes)?;
        let copy = succeeds(node, &["backup"]).await?;
        ensure!(messages(&copy)? == all, "the restored history differs");
        Ok(())
    })
}

#[test]
fn the_explicit_policy_is_restored_with_its_topics_unless_the_cluster_is_in_use() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let (node, file) = (cluster.node(0), tempfile::NamedTempFile::new()?);
        let restore = async |backup: &str| {
            fs::write(&file, backup)?;
            let path = file.path().to_string_lossy();
            piped(node, &["restore", &path]).await?.done()
        };
        cluster.publish(0, "news", 1..=2).await?;
        let without_policy = succeeds(node, &["backup"]).await?;
        ensure!(!without_policy.contains("policy"), "{without_policy}");
        succeeds(node, &["topic", "policy", "explicit"]).await?;
        succeeds(node, &["topic", "create", "empty"]).await?;
        let with_policy = succeeds(node, &["backup"]).await?;

        succeeds(node, &["topic", "delete", "news"]).await?;
        contains(
            &restore(&without_policy).await?.stdout,
            &["news: 2 messages"],
        )?;

        succeeds(node, &["topic", "policy", "on_use"]).await?;
        contains(&restore(&with_policy).await?.stderr, &["already in use"])?;
        contains(&succeeds(node, &["topic", "policy"]).await?, &["on_use"])?;

        succeeds(node, &["topic", "delete", ">", "--yes"]).await?;
        contains(&restore(&with_policy).await?.stdout, &["news: 2 messages"])?;
        contains(&succeeds(node, &["topic", "policy"]).await?, &["explicit"])?;
        succeeds(node, &["pub", "empty", "hi"]).await?;
        Ok(())
    })
}

#[test]
fn topics_that_span_batches_keep_their_rules_and_order_up_to_an_unreadable_line() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        cluster.publish(0, "news", 1..=3).await?;
        let sub = ["sub", "news", "--from=earliest", "--until-head", "--json"];
        let news = succeeds(node, &sub).await?;
        cluster.delete_topic("news").await?;
        let mut backup = String::new();
        for n in 0..300 {
            let topic = json!(format!("inbox.{n:03}"));
            let own = json!({ "type": "topic", "topic": topic, "own": { "retain_count": 77 } });
            let lines = news.replace("\"news\"", &topic.to_string());
            backup.push_str(&format!("{own}\n{}\n", lines.trim_end()));
        }
        let dir = tempfile::tempdir()?;
        let path = dir.path().join("cut.jsonl");
        fs::write(&path, format!("{backup}cut off"))?;

        for note in ["900 messages of 300 topics restored", "900 already there"] {
            let restored = piped(node, &["restore", path.to_str().context("a path")?]).await?;
            contains(&restored.stderr, &[note, "line 1201"])?;
        }
        let copy = succeeds(node, &["backup"]).await?;
        ensure!(messages(&copy)? == messages(&backup)?, "the copy differs");
        // The end marker repeats the line of the last topic.
        assert_eq!(copy.matches(r#""retain_count":77"#).count(), 301);
        Ok(())
    })
}

#[test]
fn a_restore_publishes_and_reports_progress_before_its_input_ends() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        cluster.publish(0, "news", 1..=1).await?;
        let line = succeeds(node, &["backup"]).await?;
        cluster.delete_topic("news").await?;

        let mut command = fanfare(node, &["restore"])?;
        command.stdin(Stdio::piped());
        let (mut running, mut terminal) = Running::in_terminal(command)?;
        running.feed(&line).await?;
        cluster.head(0, "news", 1).await?;
        // Progress is reported only when a line arrives. This one changes nothing.
        let rules = json!({ "type": "rules", "pattern": "news", "rules": { "retain_count": 9 } });
        let slow_input = async {
            while running.feed(&rules.to_string()).await.is_ok() {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        tokio::select! {
            shown = terminal.wait_for("so far: read 1 message of 1 topic", 1) => shown?,
            () = slow_input => {}
        }
        running.output().await?.done()?;
        contains(&terminal.all().await, &["so far", "1 topic restored"])
    })
}

#[test]
fn a_list_is_complete_although_one_shard_has_most_of_its_topics() -> Result<()> {
    let setup = Setup {
        shards: 4,
        ..Setup::of(1)
    };
    Cluster::run_with(setup, async |cluster| {
        let mut names = Vec::new();
        for n in 0..400 {
            let name: TopicName = format!("inbox.{n:03}").parse()?;
            if name.shard(4).0 == 0 || n % 40 == 0 {
                names.push(name.to_string());
            }
        }
        let message = |name| json!({ "topic": name, "data": 1 });
        publish(cluster.node(0), &Vec::from_iter(names.iter().map(message))).await?;

        let mut admin = cluster.topic_admin(0).await?;
        for page_size in [7, 40, 150] {
            let (mut listed, mut page_token) = (Vec::new(), String::new());
            loop {
                let request = pb::ListTopicsRequest {
                    page_size,
                    page_token,
                    ..pb::ListTopicsRequest::default()
                };
                let page = admin.list(request).await?.into_inner();
                listed.extend(page.topics.into_iter().map(|topic| topic.name));
                page_token = page.next_page_token;
                if page_token.is_empty() {
                    break;
                }
            }
            assert_eq!(listed, names, "pages of {page_size}");
        }
        Ok(())
    })
}

#[test]
fn a_restore_leaves_out_erased_authors_and_stops_at_a_line_that_is_not_utf_8() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let (node, file) = (cluster.node(0), tempfile::NamedTempFile::new()?);
        let path = file.path().to_string_lossy();
        let line = |offset: u64, by: &str, data: &str| {
            format!(
                r#"{{"type":"message","topic":"chat","position":"7-{offset}","time":"2026-01-01T00:00:00.000Z","by":"{by}","content_type":"application/json","data":{data}}}"#
            ) + "\n"
        };
        let backup = line(1, "anna", "1")
            + &line(2, "ben", "9007199254740993")
            + &line(3, "ben", r#""café""#);
        let args = ["restore", &path, "--except-by", "anna,nobody"];

        let windows_1252: Result<Vec<u8>, _> = backup.chars().map(u8::try_from).collect();
        fs::write(&file, windows_1252?)?;
        contains(
            &piped(node, &args).await?.exits(2)?.stderr,
            &["line 3", "0xE9"],
        )?;

        fs::write(&file, &backup)?;
        let notes = ["1 already there", "left out 1 message by anna"];
        contains(&piped(node, &args).await?.done()?.stderr, &notes)?;
        let restored = messages(&succeeds(node, &["backup"]).await?)?;
        let payloads = Value::from_iter(restored.iter().map(|one| one["data"].clone()));
        assert_eq!(payloads, json!([9_007_199_254_740_993_u64, "café"]));
        Ok(())
    })
}

#[test]
fn a_backup_of_a_pattern_has_the_overlapping_rules_even_without_their_topics() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        for pattern in ["t.*.typing", "t.beta.cursor"] {
            succeeds(node, &["topic", "set", pattern, "--class", "ephemeral"]).await?;
        }
        let backup = succeeds(node, &["backup", "t.acme.>"]).await?;
        contains(&backup, &["t.*.typing", "ephemeral"])?;
        ensure!(!backup.contains("t.beta"), "{backup}");
        Ok(())
    })
}
