//! `message delete` and `topic delete` with a pattern, and backups of topics with deleted messages.

use std::fs;

use ::http::Method;
use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::until;
use fanfare_tests::wire::http;
use fanfare_tests::wire::seen::Seen;
use fanfare_tests::wire::session::{Node, Transport};
use serde_json::{Value, json};

use crate::support::{
    Running, TIMEOUT, contains, expect_status, fanfare, next_attached, next_gap, piped, post_batch,
    post_text, put_rules, read_numbers, send_as, subscribe, succeeds, token, with_secret,
};

/// Returns the payloads in a backup of these topics, and the reasons of its gaps.
async fn items(node: &Node, pattern: &str) -> Result<Value> {
    let mut items = Vec::new();
    for line in succeeds(node, &["backup", pattern]).await?.lines() {
        let line: Value = serde_json::from_str(line)?;
        items.extend(line.get("data").or(line.get("reason")).cloned());
    }
    Ok(Value::Array(items))
}

#[test]
fn the_messages_of_one_author_are_counted_and_then_deleted() -> Result<()> {
    Cluster::run_with(with_secret(1), async |cluster| {
        let node = cluster.node(0);
        for (topic, author) in [
            ("chat.1", "ben"),
            ("chat.1", "anna"),
            ("chat.1", "anna"),
            ("chat.1", "ben"),
            ("chat.1", "anna"),
            ("chat.2", "ben"),
            ("chat.2", "anna"),
            ("news", "anna"),
        ] {
            let token = token(author, json!({ "publish": [">"] }));
            let path = format!("/v1/publish?topic={topic}&timeout=30");
            let headers = [("content-type", "text/plain")];
            let sent = send_as(
                &node.edge,
                Method::POST,
                &path,
                Some(&token),
                &headers,
                author,
            );
            expect_status(&sent.await?, 200)?;
        }
        // An earlier run was interrupted after this message.
        let position = cluster.position("chat.1", 2).await?;
        let one = succeeds(node, &["message", "delete", "chat.1", &position]).await?;
        assert_eq!(one, format!("chat.1 {position} deleted\n"));

        let args = ["message", "delete", "--by", "anna", "chat.*"];
        let script = piped(node, &args).await?.exits(2)?;
        contains(&script.stderr, &["3 messages in 2 topics", "--yes"])?;
        succeeds(node, &["topic", "set", "chat.*", "--retain-count", "6"]).await?;
        until("a warning about the full topic", TIMEOUT, || async {
            let announced = piped(node, &[&args[..], &["--announce"]].concat()).await?;
            contains(&announced.exits(2)?.stderr, &["trim 1 old message"])
        })
        .await?;
        let (running, mut terminal) = Running::at_terminal(fanfare(node, &args)?)?;
        terminal.wait_for("by anna. Continue?", 1).await?;
        terminal.type_in("y")?;
        terminal.wait_for("deleted 3 messages", 1).await?;
        running.output().await?.done()?;

        let gone = "deleted";
        let left = json!(["ben", gone, gone, "ben", gone, "ben", gone, "anna"]);
        assert_eq!(items(node, ">").await?, left);
        let again = succeeds(node, &[&args[..], &["--yes", "--json"]].concat()).await?;
        let again: Value = serde_json::from_str(&again)?;
        assert_eq!(again["deleted"], json!({ "topics": 0, "messages": 0 }));
        Ok(())
    })
}

#[test]
fn topics_that_match_a_pattern_are_deleted_only_with_consent() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        // These do not fit into one page of a list.
        for first in [0, 505] {
            let line = |n| format!("{{\"topic\":\"inbox.{n}\",\"data\":1}}\n");
            let lines: String = (first..first + 505).map(line).collect();
            expect_status(&post_batch(&node.edge, None, &lines).await?, 200)?;
        }
        cluster.publish(0, "news", 1..=1).await?;

        let args = ["topic", "delete", "inbox.*"];
        let script = piped(node, &args).await?.exits(2)?;
        contains(&script.stderr, &["1010 topics with 1010 messages", "--yes"])?;
        let (running, mut terminal) = Running::at_terminal(fanfare(node, &args)?)?;
        terminal.wait_for("Continue?", 1).await?;
        terminal.type_in("n")?;
        running.output().await?.exits(1)?;

        let done = succeeds(node, &[&args[..], &["--yes", "--json"]].concat()).await?;
        assert_eq!(serde_json::from_str::<Value>(&done)?["topics"], 1_010);
        assert_eq!(items(node, ">").await?, json!(["1"]));
        let again = succeeds(node, &args).await?;
        assert_eq!(again, "deleted 0 topics with 0 messages\n");
        Ok(())
    })
}

#[test]
fn a_deleted_message_is_neither_exported_nor_restored() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        cluster.publish(0, "chat", 1..=3).await?;
        let position = cluster.position("chat", 2).await?;
        succeeds(
            node,
            &["message", "delete", "chat", &position, "--announce"],
        )
        .await?;
        cluster.publish(0, "chat", 4..=4).await?;
        let exported = json!(["1", "deleted", "3", { "position": position }, "4"]);
        assert_eq!(items(node, "chat").await?, exported);
        let sub = ["sub", "chat", "--from", "earliest", "--until-head"];
        contains(&succeeds(node, &sub).await?, &["deleted", "chat 4"])?;

        let backup = piped(node, &["backup"]).await?.done()?;
        ensure!(!backup.stderr.contains("expired"), "{backup:?}");
        let dir = tempfile::tempdir()?;
        let path = dir.path().join("all.jsonl");
        fs::write(&path, backup.stdout)?;
        let restore = ["restore", path.to_str().context("a path")?];
        cluster.delete_topic("chat").await?;
        let restored = piped(node, &restore).await?.done()?;
        let notes = [
            "3 messages of 1 topic restored",
            "1 message had been deleted",
        ];
        contains(&restored.stderr, &notes)?;

        // Repeating the restore does not undo a later deletion.
        let position = cluster.position("chat", 2).await?;
        succeeds(node, &["message", "delete", "chat", &position]).await?;
        succeeds(node, &restore).await?;
        assert_eq!(items(node, "chat").await?, json!(["1", "deleted", "4"]));
        Ok(())
    })
}

#[test]
fn after_an_erasure_no_node_serves_a_trimmed_message_from_its_caches() -> Result<()> {
    Cluster::run(3, async |cluster| {
        let first = cluster.node(0);
        succeeds(first, &["topic", "set", "chat.*", "--retain-count", "2"]).await?;
        cluster.publish(0, "chat.1", 1..=1).await?;
        let before = cluster.position("chat.1", 1).await?;
        let mut pages = Vec::new();
        for node in cluster.nodes() {
            let mut page = subscribe(Transport::Sse, node, "chat.1", &before).await?;
            next_attached(&mut page).await?;
            let poll = until("a cursor of the pattern", TIMEOUT, || async {
                let poll = http::get(&node.edge, "/v1/poll?pattern=chat.*").await?;
                expect_status(&poll, 200)?;
                poll.json()
            });
            pages.push((node, page, poll.await?));
        }
        cluster.publish(0, "chat.1", 2..=5).await?;
        for (_, page, _) in &mut pages {
            read_numbers(page, 2..=5).await?;
        }

        succeeds(first, &["erase", "anna", "--yes", "--no-scrub"]).await?;
        for (node, _, poll) in &pages {
            next_gap(&mut subscribe(Transport::Sse, node, "chat.1", &before).await?).await?;
            let cursor = poll["cursor"].as_str().context("no cursor")?;
            let path = format!("/v1/poll?pattern=chat.*&wait=10&cursor={cursor}");
            let poll: Value = http::get(&node.edge, &path).await?.json()?;
            ensure!(poll["items"][0]["type"] == "gap", "{poll}");
        }
        cluster.publish(0, "chat.1", 6..=6).await?;
        for (_, page, _) in &mut pages {
            read_numbers(page, 6..=6).await?;
        }
        Ok(())
    })
}

#[test]
fn deleting_a_tenant_or_a_pattern_leaves_nothing_of_its_forgotten_topics() -> Result<()> {
    for command in [
        "erase --tenant t.a --yes --no-scrub",
        "topic delete t.a.> --yes",
    ] {
        Cluster::run(3, async |cluster| {
            let (first, other) = (cluster.node(0), cluster.node(1));
            succeeds(first, &["quota", "set", "t.*.>", "--topics", "9"]).await?;
            put_rules(
                &first.edge,
                None,
                "t.a.run",
                json!({ "end_after": "1h", "inherit": true }),
            )
            .await?;
            cluster.publish(0, "t.a.chat", 1..=1).await?;
            expect_status(
                &post_text(&first.edge, "topic=t.a.run&end=done", "").await?,
                200,
            )?;
            let before = cluster.position("t.a.chat", 1).await?;
            let mut staff = subscribe(Transport::Sse, other, "t.a.chat", &before).await?;
            next_attached(&mut staff).await?;
            cluster.publish(0, "t.a.chat", 2..=2).await?;
            read_numbers(&mut staff, 2..=2).await?;
            let brief = json!({ "retain_age": "1s", "dedup_age": "1s", "forget_after": "1s" });
            put_rules(&first.edge, None, "t.a.*", brief).await?;
            until("the topics to be forgotten", TIMEOUT, || async {
                let page: Value = http::get(&first.edge, "/v1/topics").await?.json()?;
                ensure!(page["topics"] == json!([]), "{page}");
                Ok(())
            })
            .await?;

            succeeds(first, &Vec::from_iter(command.split(' '))).await?;
            next_gap(&mut subscribe(Transport::Sse, other, "t.a.chat", &before).await?).await?;
            ensure!(matches!(staff.next().await?, Some(Seen::Gap(_))));
            cluster.publish(0, "t.a.run", 1..=1).await.map(drop)
        })?;
    }
    Ok(())
}
