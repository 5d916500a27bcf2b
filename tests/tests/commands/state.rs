//! `fanfare state`, and what the other commands do with values and with named authors.

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wire::session::Node;
use serde_json::{Value, json};

use super::exports::restore;
use crate::support::{contains, fanfare, piped, piped_with, run_to_end, succeeds, with_secret};

async fn set_rule(node: &Node, state: &str) -> Result<()> {
    let rule = [
        "topic",
        "set",
        "board",
        "--retain-count=2",
        "--state",
        state,
    ];
    succeeds(node, &rule).await.map(drop)
}

/// Sets a value, and returns its position.
async fn set(node: &Node, name: &str, data: &str, author: &str) -> Result<String> {
    let publish = ["pub", "board", data, "--set", name, "--author", author];
    Ok(succeeds(node, &publish).await?.trim().to_owned())
}

/// Returns the name, the payload and the author of each value.
async fn values(node: &Node) -> Result<Value> {
    let state = succeeds(node, &["state", "board", "--json"]).await?;
    let state: Value = state.parse()?;
    let items = state["items"].as_array().context("no items")?;
    let short = |item: &Value| json!([item["set"], item["data"], item["by"]]);
    Ok(items.iter().map(short).collect())
}

#[test]
fn values_are_set_on_a_condition_and_outlast_a_trim() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        set_rule(node, "shared").await?;
        let misspelled = piped(node, &["state", "bord"]).await?.done()?;
        contains(&misspelled.stderr, &["0 values", "lacks the rule `state`"])?;
        let empty = piped(node, &["state", "board"]).await?.done()?;
        ensure!(!empty.stderr.contains("lacks"), "{empty}");
        let b = set(node, "b", "9007199254740993", "ben").await?;
        let a = set(node, "a", "first", "anna").await?;
        let late = ["pub", "board", "second", "--set=a", "--expect-value=0-0"];
        let refused = piped(node, &late).await?.exits(4)?;
        contains(&refused.stderr, &["expectation_failed", &a])?;

        let trimmed = succeeds(node, &["topic", "trim", "board", &a, "--json"]).await?;
        let expected = json!({ "topic": "board", "through": a, "deleted": true });
        assert_eq!(trimmed.parse::<Value>()?, expected);
        let history = succeeds(node, &["sub", "board", "--from=first", "--until-head"]).await?;
        ensure!(
            history.contains("trimmed") && !history.contains("first"),
            "{history}"
        );
        let listed = piped(node, &["state", "board"]).await?.done()?;
        assert_eq!(
            listed.stdout,
            format!("{a} a first\n{b} b 9007199254740993\n")
        );
        contains(&listed.stderr, &[&format!("2 values as of {a}")])?;
        contains(
            &succeeds(node, &["topic", "show", "board"]).await?,
            &["values 2"],
        )?;
        let topics = succeeds(node, &["topic", "list"]).await?;
        contains(&topics, &["board [2 values]"])?;

        let mut over_http = fanfare(node, &["state", "board", "--name=b", "--json"])?;
        let one = run_to_end(over_http.env_remove("FANFARE_GRPC"))
            .await?
            .done()?;
        let items = &one.stdout.parse::<Value>()?["items"];
        assert_eq!(items[0]["data"], 9_007_199_254_740_993_u64);

        succeeds(node, &["pub", "board", "--unset=b", "--expect-value", &b]).await?;
        assert_eq!(values(node).await?, json!([["a", "first", "anna"]]));
        Ok(())
    })
}

#[test]
fn an_export_keeps_the_current_values_with_their_authors_and_no_others() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        set_rule(node, "shared").await?;
        for name in ["c", "a", "b"] {
            set(node, name, "on", "anna").await?;
        }
        set(node, "d", "replaced", "ben").await?;
        let deleted = set(node, "d", "deleted", "ben").await?;
        succeeds(node, &["topic", "set", "board", "--retain-count=3"]).await?;
        succeeds(node, &["message", "delete", "board", &deleted]).await?;
        let expected = Value::from_iter(["a", "b", "c"].map(|name| json!([name, "on", "anna"])));
        let export = succeeds(node, &["backup"]).await?;
        contains(&export, &["replaced"])?;

        cluster.delete_topic("board").await?;
        set_rule(node, "off").await?;
        let refused = restore(node, &export, &[]).await?.exits(1)?;
        contains(&refused.stderr, &["4 messages skipped", "--state"])?;

        set_rule(node, "own").await?;
        for note in ["5 messages of 1 topic restored", "5 already there"] {
            let restored = restore(node, &export, &[]).await?.done()?;
            contains(&restored.stderr, &[note])?;
            ensure!(!restored.stderr.contains("warning"), "{restored}");
            assert_eq!(values(node).await?, expected);
        }
        Ok(())
    })
}

#[test]
fn appending_an_export_adds_the_missing_values_to_a_full_topic_and_keeps_newer_ones() -> Result<()>
{
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        set_rule(node, "shared").await?;
        for name in ["a", "b"] {
            set(node, name, "old", "anna").await?;
        }
        let export = succeeds(node, &["backup"]).await?;
        cluster.delete_topic("board").await?;
        set(node, "b", "new", "ben").await?;
        cluster.publish(0, "board", 1..=5).await?;

        let expected = json!([["a", "old", "anna"], ["b", "new", "ben"]]);
        for note in [
            "1 message of 1 topic restored",
            "0 messages of 1 topic restored",
        ] {
            let restored = restore(node, &export, &["--append"]).await?.done()?;
            contains(&restored.stderr, &[note])?;
            assert_eq!(values(node).await?, expected);
        }
        Ok(())
    })
}

#[test]
fn deleting_by_author_finds_the_values_that_a_backend_has_set_for_them() -> Result<()> {
    Cluster::run_with(with_secret(1), async |cluster| {
        let node = cluster.node(0);
        set_rule(node, "shared").await?;
        let create = "token key create shop --publish board --author board";
        let key = succeeds(node, &Vec::from_iter(create.split(' '))).await?;
        let keys = succeeds(node, &["token", "key", "list"]).await?;
        contains(&keys, &["publish board, author board"])?;
        // The first value is trimmed from the history, and the last one is in both.
        for (name, author) in [("a", "anna"), ("b", "ben"), ("c", "anna")] {
            let publish = ["pub", "board", "on", "--set", name, "--author", author];
            let env = [("FANFARE_TOKEN", key.trim())];
            piped_with(node, &publish, &env).await?.done()?;
        }

        let delete = ["message", "delete", "--by", "anna", "board"];
        let counted = piped(node, &delete).await?.exits(2)?;
        contains(&counted.stderr, &["2 messages in 1 topic by anna."])?;
        let deleted = succeeds(node, &[&delete[..], &["--yes"]].concat()).await?;
        contains(&deleted, &["deleted 2 messages in 1 topic"])?;
        assert_eq!(values(node).await?, json!([["b", "on", "ben"]]));
        Ok(())
    })
}
