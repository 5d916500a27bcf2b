//! The default rules, and the rules that only patterns have, as an operator sets them.

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::until;
use fanfare_tests::wire::session::Node;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{Running, TIMEOUT, contains, fanfare, piped, succeeds};

const DAY_MS: u64 = 86_400_000;

/// Runs a command that must succeed, and returns all its output. Arguments are split at spaces.
async fn run(node: &Node, line: &str) -> Result<String> {
    let args: Vec<&str> = line.split(' ').collect();
    Ok(piped(node, &args).await?.done()?.text())
}

/// Returns the effective rules of a topic.
async fn rules_of(node: &Node, topic: &str) -> Result<Value> {
    let shown = succeeds(node, &["topic", "show", topic, "--json"]).await?;
    Ok(shown.parse::<Value>()?["rules"].take())
}

async fn wait_for_rule(node: &Node, topic: &str, rule: &str, value: u64) -> Result<()> {
    until(rule, TIMEOUT, || async {
        let rules = rules_of(node, topic).await?;
        ensure!(rules[rule] == value, "{topic}: {rules}");
        Ok(())
    })
    .await
}

#[test]
fn a_new_cluster_keeps_durable_topics_for_a_week_until_the_defaults_change() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        run(node, "pub news one --count 5").await?;
        ensure!(rules_of(node, "news").await?["retain_age_ms"] == 7 * DAY_MS);
        contains(&run(node, "topic defaults").await?, &["retain-age 7d"])?;
        run(node, "topic create typing --class ephemeral").await?;
        run(node, "topic create audit --retain-age 1d").await?;

        let printed = run(node, "topic defaults --retain-age 3650d").await?;
        contains(&printed, &["1 existing topic", "retain-age 3650d"])?;
        wait_for_rule(node, "news", "retain_age_ms", 3_650 * DAY_MS).await?;
        ensure!(rules_of(node, "audit").await?["retain_age_ms"] == DAY_MS);
        ensure!(rules_of(node, "typing").await?["retain_age_ms"] == 3_600_000);

        let command = fanfare(node, &["topic", "defaults", "--retain-count", "2"])?;
        let (change, mut terminal) = Running::at_terminal(command)?;
        let question = "drops 3 messages of 1 topic. Continue?";
        terminal.wait_for(question, 1).await?;
        terminal.type_in("n\n")?;
        change.output().await?.exits(1)?;
        contains(&run(node, "topic defaults").await?, &["retain-count 1000,"])?;

        let args = ["topic", "defaults", "--retain-count=2", "--yes", "--json"];
        let changed: Value = succeeds(node, &args).await?.parse()?;
        ensure!(changed["dropped"] == json!({ "topics": 1, "messages": 3 }));
        ensure!(changed["rules"]["retain_age_ms"] == 3_650 * DAY_MS);
        wait_for_rule(node, "news", "retain_count", 2).await?;

        for (flag, why) in [
            ("--class=ephemeral", "durable topics only"),
            ("--retain-age=3651d", "from 1 s to 3650 d"),
        ] {
            let refused = piped(node, &["topic", "defaults", flag]).await?;
            ensure!(refused.code != Some(0), "{flag}");
            contains(&refused.stderr, &[why])?;
        }
        Ok(())
    })
}

#[test]
fn retain_last_and_max_payload_can_be_set_for_a_topic_with_its_own_rules() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        run(node, "topic create report --retain-count 50").await?;
        let printed = run(node, "topic set report --max-payload 1MiB").await?;
        contains(&printed, &["fewer than 16", "--retain-bytes 16MiB"])?;
        let printed = run(
            node,
            "topic set report --retain-last 3 --retain-bytes 16MiB",
        )
        .await?;
        ensure!(!printed.contains("warning"), "{printed}");
        let rules = rules_of(node, "report").await?;
        let names = ["retain_count", "retain_bytes", "retain_last", "max_payload"];
        let found = Value::from_iter(names.map(|name| rules[name].clone()));
        ensure!(found == json!([50, 16 << 20, 3, 1 << 20]), "{rules}");
        let listed = run(node, "topic rules").await?;
        contains(&listed, &["report: retain-last 3, max-payload 1048576"])?;

        for (flag, why) in [
            ("--retain-last=1001", "from 0 to 1000"),
            ("--max-payload=2MiB", "from 64 KiB to 1 MiB"),
        ] {
            let refused = piped(node, &["topic", "set", "report", flag]).await?;
            ensure!(refused.code != Some(0), "{flag}");
            contains(&refused.stderr, &[why])?;
        }
        Ok(())
    })
}

#[test]
fn a_backup_restores_changed_defaults_and_large_messages_in_another_cluster() -> Result<()> {
    let dir = TempDir::new()?;
    let file = dir.path().join("all.jsonl");
    // JSON needs six bytes for each of these characters.
    let text = "\u{1}".repeat(1 << 20);
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        run(node, "topic defaults --retain-bytes 32MiB").await?;
        run(node, "topic set files.> --max-payload 1MiB").await?;
        for _ in 0..2 {
            fanfare_tests::wire::http::publish(&node.edge, "files.a", &text).await?;
        }
        Ok(std::fs::write(&file, succeeds(node, &["backup"]).await?)?)
    })?;
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        succeeds(node, &["restore", file.to_str().context("a path")?]).await?;
        ensure!(rules_of(node, "files.a").await?["retain_bytes"] == 32 << 20);
        let args = [
            "sub",
            "files.a",
            "--from=earliest",
            "--until-head",
            "--json",
        ];
        let lines = succeeds(node, &args).await?;
        ensure!(lines.lines().count() == 2);
        for line in lines.lines() {
            ensure!(line.parse::<Value>()?["data"] == *text, "another payload");
        }
        Ok(())
    })
}
