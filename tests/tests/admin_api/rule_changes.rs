//! Rule changes with permanent effects: dry runs, `may_drop` and `inherit`.

use anyhow::{Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wire::session::Node;
use serde_json::{Value, json};

use super::call;
use crate::support::{contains, piped, succeeds};

const BIG: &str = "PUT /v1/rules?pattern=t.big.%3E";
const LONGER: &str = r#"{"retain_age":"3650d"}"#;

/// Stores five messages, of which the defaults would keep two.
async fn start_chat(node: &Node) -> Result<()> {
    succeeds(node, &["topic", "defaults", "--retain-count", "2"]).await?;
    call(
        node,
        "PUT /v1/rules?pattern=t.*.chat",
        r#"{"retain_count":9}"#,
    )
    .await?;
    call(
        node,
        "PUT /v1/rules?pattern=t.*.typing",
        r#"{"class":"ephemeral"}"#,
    )
    .await?;
    succeeds(node, &["pub", "t.big.chat", "hi", "--count", "5"]).await?;
    Ok(())
}

async fn chat(node: &Node) -> Result<Value> {
    let page = call(node, "GET /v1/topics?prefix=t.big.chat", "").await?;
    Ok(page["topics"][0].clone())
}

#[test]
fn a_change_that_drops_messages_can_be_tried_out_or_forbidden() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        start_chat(node).await?;
        let before = call(node, "GET /v1/rules", "").await?;
        let delete = "DELETE /v1/rules?pattern=t.*.chat";
        for (request, body) in [(BIG, LONGER), (delete, "")] {
            let send = async |query: &str| call(node, &format!("{request}&{query}"), body).await;
            ensure!(send("dry_run=true").await?["dropped"] == 3);
            for query in ["may_drop=false", "may_drop=false&dry_run=true"] {
                ensure!(
                    send(query).await?["code"] == "expectation_failed",
                    "{query}"
                );
            }
            for query in [
                "dry_run=",
                "dry_run=1",
                "may_drop=",
                "may_drop=False",
                "dryRun=true",
            ] {
                ensure!(send(query).await?["status"] == 400, "{query}");
            }
        }
        let absent = call(node, "DELETE /v1/rules?pattern=x&dry_run=true", "").await?;
        ensure!(absent == json!({ "pattern": "x", "deleted": false }));
        ensure!(call(node, "GET /v1/rules", "").await? == before);
        ensure!(chat(node).await?["messages"] == 5);

        let tried = call(node, &format!("{BIG}&dry_run=true"), LONGER).await?;
        ensure!(call(node, BIG, &tried.to_string()).await? == tried);
        ensure!(chat(node).await?["messages"] == 2);
        let repeated = call(node, &format!("{BIG}&may_drop=false"), LONGER).await?;
        ensure!(repeated == json!({ "pattern": "t.big.>", "retain_age": "3650d" }));
        Ok(())
    })
}

#[test]
fn a_longer_retention_for_one_tenant_keeps_its_messages_and_its_classes() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        start_chat(node).await?;
        succeeds(node, &["topic", "set", "t.big.>", "--retain-age", "3650d"]).await?;
        let row = json!({ "pattern": "t.big.>", "retain_age": "3650d", "inherit": true });
        ensure!(call(node, "GET /v1/rules", "").await?["rules"][2] == row);
        ensure!(call(node, &format!("{BIG}&may_drop=false"), &row.to_string()).await? == row);
        let chat = chat(node).await?;
        ensure!(
            chat["messages"] == 5 && chat["rules"]["retain_age"] == "3650d",
            "{chat}"
        );
        let ack = call(node, "POST /v1/publish?topic=t.big.typing", "hi").await?;
        ensure!(ack["class"] == "ephemeral", "{ack}");

        let backup = piped(node, &["backup", "t.big.chat"]).await?.done()?.stdout;
        contains(&backup, &["t.*.chat", r#""inherit":true"#])?;
        let lower = "PUT /v1/rules?pattern=t.*.chat&dry_run=true";
        ensure!(call(node, lower, r#"{"retain_count":4}"#).await?["dropped"] == 1);
        Ok(())
    })
}

#[test]
fn every_permanent_effect_is_reported_and_can_be_forbidden() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        for (pattern, rules) in [
            ("t.*", r#"{"state":"shared"}"#),
            ("t.votes", r#"{"state":"own"}"#),
            ("t.run", r#"{"end_after":"1h"}"#),
            ("t.lot", r#"{"state":"shared","end_after":"1h"}"#),
        ] {
            call(node, &format!("PUT /v1/rules?pattern={pattern}"), rules).await?;
        }
        for query in [
            "t.board&set=a",
            "t.votes&set=a",
            "t.run",
            "t.lot&set=a",
            "t.lot&end=done",
        ] {
            call(node, &format!("POST /v1/publish?topic={query}"), "hi").await?;
        }
        for (method, pattern, rules, effects) in [
            (
                "PUT",
                "t.*",
                r#"{"state":"shared","end_after":"1h"}"#,
                json!({ "gains_end_after": 1, "expires_values": 1 }),
            ),
            ("PUT", "t.run", LONGER, json!({ "loses_end_after": 1 })),
            (
                "PUT",
                "t.run",
                r#"{"end_after":"1s"}"#,
                json!({ "shortens_end_after": 1 }),
            ),
            ("DELETE", "t.votes", "", json!({ "shares_values": 1 })),
            (
                "PUT",
                "t.lot",
                r#"{"state":"shared","end_after":"1h","forget_after":"1m","retain_age":"30m"}"#,
                json!({ "expires_values": 1 }),
            ),
            ("PUT", "t.run", r#"{"end_after":"2h"}"#, Value::Null),
            ("DELETE", "t.lot", "", Value::Null),
        ] {
            let request = format!("{method} /v1/rules?pattern={pattern}");
            let tried = call(node, &format!("{request}&dry_run=true"), rules).await?;
            ensure!(tried["effects"] == effects, "{request}: {tried}");
            let guarded = call(node, &format!("{request}&may_drop=false"), rules).await?;
            ensure!(guarded["code"].is_null() == effects.is_null(), "{guarded}");
        }
        Ok(())
    })
}

#[test]
fn the_messages_of_an_ephemeral_topic_that_becomes_durable_count_as_dropped() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        start_chat(node).await?;
        call(node, "POST /v1/publish?topic=t.big.typing", "hi").await?;
        let tried = call(node, "DELETE /v1/rules?pattern=t.*.typing&dry_run=true", "").await?;
        ensure!(tried["dropped"] == 1, "{tried}");
        Ok(())
    })
}

#[test]
fn a_file_needs_confirmation_if_its_rules_together_let_a_chat_end() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let (node, file) = (cluster.node(0), tempfile::NamedTempFile::new()?);
        cluster.publish(0, "t.big.chat", 1..=1).await?;
        let apply = async |exception: &str| {
            let wide = "{ pattern = 't.*.>', end_after = '30s' }";
            std::fs::write(
                &file,
                format!("rule = [{wide}, {{ pattern = '{exception}' }}]"),
            )?;
            piped(node, &["topic", "apply", &file.path().to_string_lossy()]).await
        };
        let refusal = apply("t.*.talk").await?.stderr;
        contains(&refusal, &["gives `end_after` to 1 topic", "add --yes"])?;
        apply("t.*.chat").await?.done().map(drop)
    })
}
