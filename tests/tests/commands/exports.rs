//! `backup` and `restore` with files that are truncated, filtered or joined, and with full topics.

use std::fs;

use anyhow::{Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::operator::CommandOutput;
use fanfare_tests::wire::http;
use fanfare_tests::wire::session::Node;
use serde_json::{Value, json};

use crate::support::{contains, piped, piped_with, succeeds, token, with_secret};

/// Restores a file with this text.
pub(super) async fn restore(node: &Node, text: &str, flags: &[&str]) -> Result<CommandOutput> {
    let file = tempfile::NamedTempFile::new()?;
    fs::write(&file, text)?;
    let path = file.path().to_string_lossy();
    piped(node, &[&["restore", &path], flags].concat()).await
}

/// Returns the payloads that a topic retains.
async fn payloads(node: &Node, topic: &str) -> Result<Value> {
    let sub = ["sub", topic, "--from=earliest", "--until-head", "--json"];
    let mut payloads = Vec::new();
    for line in succeeds(node, &sub).await?.lines() {
        payloads.extend(line.parse::<Value>()?.get("data").cloned());
    }
    Ok(Value::Array(payloads))
}

/// Returns the lines of an export that `keep` selects.
fn filtered(export: &str, keep: impl Fn(&str) -> bool) -> String {
    Vec::from_iter(export.lines().filter(|line| keep(line))).join("\n")
}

#[test]
fn a_truncated_export_is_noticed_and_a_complete_copy_adds_the_rest() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        let of_nothing = succeeds(node, &["backup"]).await?;
        restore(node, &of_nothing, &[]).await?.done()?;
        let nothing = restore(node, "", &[]).await?.done()?;
        contains(&nothing.stderr, &["warning: the input is empty"])?;

        cluster.publish(0, "news", 1..=3).await?;
        let export = succeeds(node, &["backup"]).await?;
        cluster.delete_topic("news").await?;
        let cut = Vec::from_iter(export.lines().take(3)).join("\n");
        let restored = restore(node, &cut, &[]).await?.exits(1)?;
        let notes = ["2 messages of 1 topic restored", "no end marker"];
        contains(&restored.stderr, &notes)?;
        let accept = ["--allow-incomplete"];
        restore(node, &cut, &accept).await?.done()?;
        restore(node, &cut[..cut.len() - 9], &accept)
            .await?
            .done()?;

        let restored = restore(node, &export, &[]).await?.done()?;
        ensure!(!restored.stderr.contains("warning"), "{restored}");
        assert_eq!(payloads(node, "news").await?, json!(["1", "2", "3"]));
        Ok(())
    })
}

#[test]
fn an_import_fails_if_the_cluster_refuses_a_quota() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        succeeds(node, &["quota", "set", "t.*.>", "--topics=5"]).await?;
        let line = json!({ "type": "quota", "pattern": "t.>", "limits": { "topics": 9 } });
        let imported = restore(node, &line.to_string(), &[]).await?.exits(1)?;
        contains(&imported.stderr, &["is not restored"])
    })
}

#[test]
fn an_export_stays_readable_for_older_releases_and_after_a_filter_of_messages() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        cluster.publish(0, "news", 1..=2).await?;
        let export = succeeds(node, &["backup"]).await?;
        // Older releases stop at any type that they do not know.
        let mut types = Vec::new();
        for line in export.lines() {
            types.push(line.parse::<Value>()?["type"].clone());
        }
        assert_eq!(types, ["topic", "message", "message", "topic"]);
        cluster.delete_topic("news").await?;

        let is_message = |line: &str| line.contains(r#""type":"message""#);
        let markers = filtered(&export, |line| !is_message(line));
        let restored = restore(node, &markers, &[]).await?.done()?;
        contains(&restored.stderr, &["lacks 2 messages"])?;
        ensure!(!cluster.topic_exists("news").await?, "a marker created it");

        let as_of_old = filtered(&export, is_message);
        let restored = restore(node, &as_of_old, &[]).await?.done()?;
        contains(&restored.stderr, &["no markers"])?;
        assert_eq!(payloads(node, "news").await?, json!(["1", "2"]));
        Ok(())
    })
}

#[test]
fn both_commands_say_what_an_export_lacks() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        cluster.publish(0, "news", 1..=1).await?;
        let export = piped(node, &["backup"]).await?.done()?;
        cluster.delete_topic("news").await?;
        let restored = restore(node, &export.stdout, &[]).await?.done()?;
        for notes in [&export.stderr, &restored.stderr] {
            contains(notes, &["API keys", "revocations", "hooks", "devices"])?;
        }
        contains(&export.stderr, &["fanfare snapshot create"])?;
        contains(&restored.stderr, &["accepts revoked tokens"])
    })
}

#[test]
fn a_full_topic_keeps_its_newest_messages_under_a_longer_author() -> Result<()> {
    Cluster::run_with(with_secret(1), async |cluster| {
        let (node, file) = (cluster.node(0), tempfile::NamedTempFile::new()?);
        succeeds(node, &["topic", "set", "log", "--retain-bytes", "64KiB"]).await?;
        // Four of these fit, with fewer bytes to spare than four authors take.
        let payload = |n: u64| format!("{n:016225}");
        for n in 1..=5 {
            http::publish(&node.edge, "log", &payload(n)).await?;
        }
        let export = piped(node, &["backup"]).await?.done()?;
        contains(&export.stderr, &["exported 4 messages"])?;
        fs::write(&file, export.stdout)?;
        cluster.delete_topic("log").await?;

        let grants = json!({ "admin": true, "publish": [">"], "history": [">"] });
        let operator = token("the-operator-who-is-on-call-this-weekend", grants);
        let path = file.path().to_string_lossy();
        for note in ["log: 1 old message trimmed", "4 already there"] {
            let env = [("FANFARE_TOKEN", operator.as_str())];
            let restored = piped_with(node, &["restore", &path], &env).await?;
            contains(&restored.done()?.stderr, &[note])?;
            let newest = Value::from_iter((3..=5).map(payload));
            ensure!(payloads(node, "log").await? == newest, "other messages");
        }
        Ok(())
    })
}

#[test]
fn rules_that_are_too_small_keep_the_newest_messages_and_fail_the_restore() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        cluster.publish(0, "news", 1..=5).await?;
        let export = succeeds(node, &["backup"]).await?;
        cluster.delete_topic("news").await?;
        succeeds(node, &["topic", "set", "news", "--retain-count", "2"]).await?;

        let restored = restore(node, &export, &["--json"]).await?.exits(1)?;
        assert_eq!(restored.stdout.parse::<Value>()?["trimmed"], 3);
        contains(&restored.stderr, &["too small for the export"])?;
        assert_eq!(payloads(node, "news").await?, json!(["4", "5"]));
        Ok(())
    })
}

#[test]
fn overlapping_exports_that_were_saved_on_windows_and_joined_are_restored_once() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        let mut exports = Vec::new();
        for numbers in [1..=2, 3..=3] {
            cluster.publish(0, "news", numbers).await?;
            let export = succeeds(node, &["backup"]).await?;
            exports.push(format!("\u{feff}{}", export.replace('\n', "\r\n")));
        }
        cluster.delete_topic("news").await?;
        let restored = restore(node, &exports.concat(), &[]).await?.done()?;
        contains(&restored.stderr, &["2 messages that the file repeats"])?;
        ensure!(!restored.stderr.contains("warning"), "{restored}");
        assert_eq!(payloads(node, "news").await?, json!(["1", "2", "3"]));

        cluster.delete_topic("news").await?;
        let reversed = filtered(&exports[1], |line| line.contains(r#""data""#));
        let reversed = Vec::from_iter(reversed.lines().rev()).join("\n");
        let restored = restore(node, &reversed, &[]).await?.done()?;
        contains(&restored.stderr, &["out of order"])
    })
}
