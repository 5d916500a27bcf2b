//! Topics and rules over HTTP and from a file, and the create policy.

use anyhow::{Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::operator::CommandOutput;
use fanfare_tests::wait::until;
use fanfare_tests::wire::session::Node;
use serde_json::json;

use super::{call, column};
use crate::support::{TIMEOUT, contains, piped, post_batch, succeeds};

pub(super) async fn apply(node: &Node, text: &str, flags: &[&str]) -> Result<CommandOutput> {
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, text)?;
    let path = file.path().to_string_lossy();
    piped(node, &[&["topic", "apply", &path], flags].concat()).await
}

#[test]
fn topics_are_listed_by_prefix_in_pages() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        let names = ["a", "a-1", "a.1", "a.2", "ab", "b"]
            .map(str::to_owned)
            .into_iter();
        let names = names.chain((0..1_000).map(|n| format!("u.{n}")));
        let lines: Vec<_> = names
            .map(|topic| json!({ "topic": topic, "data": 1, "key": "k" }).to_string())
            .collect();
        for batch in lines.chunks(600) {
            until("the topics", TIMEOUT, || async {
                let acks = post_batch(&node.edge, None, &batch.join("\n"))
                    .await?
                    .text();
                ensure!(acks.matches("\"ack\"").count() == batch.len());
                Ok(())
            })
            .await?;
        }
        for (query, expected, more) in [
            ("prefix=&after=&limit=2", &["a", "a-1"][..], true),
            ("prefix=a&limit=5", &["a", "a-1", "a.1", "a.2", "ab"], false),
            ("prefix=a.&limit=1", &["a.1"], true),
            ("prefix=a.&after=a.1", &["a.2"], false),
            ("prefix=b&after=a", &["b"], false),
            ("prefix=a&after=b", &[], false),
            ("prefix=%C3%A9+", &[], false),
        ] {
            let page = call(node, &format!("GET /v1/topics?{query}"), "").await?;
            ensure!(
                column(&page["topics"], "topic") == expected && page["more"] == more,
                "{query}: {page}"
            );
        }
        for (prefix, more) in [("u", false), ("", true)] {
            let page = call(
                node,
                &format!("GET /v1/topics?limit=1000&prefix={prefix}"),
                "",
            )
            .await?;
            ensure!(column(&page["topics"], "topic").len() == 1_000 && page["more"] == more);
        }
        Ok(())
    })
}

#[test]
fn a_backend_sets_lists_and_deletes_rules() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let (node, put) = (cluster.node(0), "PUT /v1/rules?pattern=chat.%3E");
        for class in ["durable", "ephemeral"] {
            call(node, put, &json!({ "class": class }).to_string()).await?;
            let ack = call(node, &format!("POST /v1/publish?topic=chat.{class}"), "hi").await?;
            ensure!(ack["class"] == class, "the rule applies at once: {ack}");
        }
        ensure!(
            call(node, put, "{}").await?["dropped"] == 1,
            "the ephemeral message"
        );
        let rule = call(node, put, r#"{"retain_age":"30d","retain_bytes":"2MiB"}"#).await?;
        ensure!(
            rule == json!({ "pattern": "chat.>", "retain_age": "30d", "retain_bytes": 2 << 20 })
        );
        ensure!(call(node, put, &rule.to_string()).await? == rule);
        for (request, body, field) in [
            (put, "", "body"),
            (put, r#"{"retain_age":30}"#, "retain_age"),
            (put, r#"{"retain_count":0}"#, "retain_count"),
            (put, r#"{"retainAge":"1d"}"#, "retainAge"),
            (put, r#"{"pattern":"other"}"#, "pattern"),
            ("DELETE /v1/rules?pattern=", "", "pattern"),
            ("GET /v1/topics?prefix=chat.*", "", "prefix"),
            ("GET /v1/sessions?subject=", "", "subject"),
            ("GET /v1/trace?subject=anna&after=7", "", "after"),
            ("POST /v1/disconnect", "{}", "body"),
            (
                "POST /v1/disconnect",
                r#"{"subject":"","topic":"a"}"#,
                "subject",
            ),
        ] {
            let error = call(node, request, body).await?;
            ensure!(
                error["status"] == 400 && error["field"] == field,
                "{request}: {error}"
            );
        }
        ensure!(call(node, "GET /v1/rules", "").await?["rules"] == json!([rule]));
        for existed in [true, false] {
            let deleted = call(node, "DELETE /v1/rules?pattern=chat.%3E", "").await?;
            ensure!(deleted["deleted"] == existed, "{deleted}");
        }
        ensure!(call(node, "GET /v1/rules", "").await?["rules"] == json!([]));
        Ok(())
    })
}

#[test]
fn a_rules_file_is_applied_once_and_not_at_all_if_it_has_a_mistake() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        let apply = async |text: &str, flags: &[&str]| apply(node, text, flags).await;
        succeeds(node, &["pub", "chat.1", "hi", "--count", "5"]).await?;
        succeeds(node, &["topic", "set", "old", "--retain-count", "9"]).await?;
        let before = call(node, "GET /v1/rules", "").await?;
        let text =
            "[defaults]\nretain_age = '30d'\n[[rule]]\npattern = 'chat.>'\nretain_count = 2\n";

        let preview = apply(text, &["--dry-run"]).await?.done()?.stdout;
        contains(
            &preview,
            &[
                "+ chat.>: retain_count 2",
                "drops 3 messages",
                "retain_age 7d -> 30d",
            ],
        )?;
        // Only the cluster knows that its disks are too small for this.
        let too_large = format!("{text}[[rule]]\npattern = '>'\nretain_bytes = '60TiB'");
        contains(
            &apply(&too_large, &[]).await?.exits(2)?.stderr,
            &["line 8", "history.disk"],
        )?;
        apply("", &["--prune"]).await?.exits(2)?;
        let unconfirmed = apply(text, &[]).await?.exits(2)?;
        contains(&unconfirmed.stderr, &["drops 3 messages", "--yes"])?;
        ensure!(call(node, "GET /v1/rules", "").await? == before);

        contains(
            &apply(text, &["--yes"]).await?.done()?.text(),
            &["applied 2 changes", "--prune"],
        )?;
        let version = cluster.local_view(0)?.rules.version;
        contains(&apply(text, &[]).await?.done()?.stdout, &["no changes"])?;
        ensure!(cluster.local_view(0)?.rules.version == version);
        contains(&apply(text, &["--prune"]).await?.done()?.stdout, &["- old"])?;
        let after = call(node, "GET /v1/rules", "").await?;
        ensure!(after["rules"] == json!([{ "pattern": "chat.>", "retain_count": 2 }]));
        Ok(())
    })
}

#[test]
fn a_script_needs_yes_only_if_the_changes_together_drop_messages() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        succeeds(node, &["pub", "chat.1", "hi", "--count", "5"]).await?;
        // The defaults would drop messages by themselves, but the patterns retain them.
        let harmless = "defaults = { retain_count = 1, retain_age = '1d' }
            rule = [{ pattern = 'chat.>', retain_count = 5 }, { pattern = 'chat.*', retain_count = 5 }]";
        let applied = apply(node, harmless, &[]).await?.done()?;
        contains(&applied.text(), &["drop no messages", "applied 3 changes"])?;

        // Deleting either of two nested rules drops nothing, because the other one still applies.
        for (flags, code) in [(&["--prune"][..], 2), (&["--prune", "--dry-run"], 0)] {
            let output = apply(node, "[[rule]]\npattern = 'other'", flags).await?;
            contains(
                &output.exits(code)?.stderr,
                &["drops 4 messages of 1 topic"],
            )?;
        }
        ensure!(call(node, "GET /v1/topics", "").await?["topics"][0]["messages"] == 5);
        Ok(())
    })
}

#[test]
fn the_explicit_policy_refuses_a_misspelled_topic() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        call(node, "PUT /v1/topics?topic=news", "").await?;
        for (policy, code) in [
            ("explicit", json!("topic_not_found")),
            ("on_use", json!(null)),
        ] {
            succeeds(node, &["topic", "policy", policy]).await?;
            ensure!(call(node, "GET /v1/rules", "").await?["create"] == policy);
            until("the policy at the shard", TIMEOUT, || async {
                let poll = call(node, "GET /v1/poll?topic=nwes", "").await?;
                ensure!(poll["code"] == code, "{poll}");
                Ok(())
            })
            .await?;
            ensure!(call(node, "POST /v1/publish?topic=nwes", "hi").await?["code"] == code);
            ensure!(call(node, "POST /v1/publish?topic=news", "hi").await?["position"].is_string());
            ensure!(call(node, "GET /v1/poll?topic=$members.news", "").await?["items"].is_array());
        }
        Ok(())
    })
}
