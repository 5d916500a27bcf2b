//! Quotas over HTTP, on the command line, in rules files and in backups.

use anyhow::{Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wire::session::Node;
use serde_json::{Value, json};

use super::rules::apply;
use super::{call, column};
use crate::support::{contains, piped, succeeds};

const ALL: &str = "/v1/quotas?pattern=t.*.%3E";

async fn quotas(node: &Node) -> Result<Value> {
    Ok(call(node, "GET /v1/quotas", "").await?["quotas"].take())
}

#[test]
fn a_put_replaces_a_quota_and_the_command_changes_only_what_it_names() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let (node, put) = (cluster.node(0), format!("PUT {ALL}"));
        let row = call(node, &put, r#"{"bytes":"1GiB","rate":"off"}"#).await?;
        ensure!(row == json!({ "pattern": "t.*.>", "bytes": 1 << 30, "rate": "off" }));
        ensure!(call(node, &put, &row.to_string()).await? == row);
        let set = succeeds(node, &["quota", "set", "t.*.>", "--topics", "9"]).await?;
        contains(&set, &["t.*.>: bytes 1 GiB, topics 9, rate off"])?;
        call(node, &put, r#"{"topics":5,"rate":null}"#).await?;
        let expected = json!([{ "pattern": "t.*.>", "topics": 5 }]);

        for (pattern, body, field) in [
            ("t.*", "{}", "pattern"),
            ("%3E", "{}", "pattern"),
            ("t.%3E", "{}", "pattern"),
            ("t.acme.*.%3E", "{}", "pattern"),
            ("t.*.%3E", "", "body"),
            ("t.*.%3E", r#"{"bytes":65535}"#, "bytes"),
            ("t.*.%3E", r#"{"rate":0}"#, "rate"),
            ("t.*.%3E", r#"{"topics":-1}"#, "topics"),
            ("t.*.%3E", r#"{"byte":"1GiB"}"#, "byte"),
        ] {
            let error = call(node, &format!("PUT /v1/quotas?pattern={pattern}"), body).await?;
            let is_named = error["code"] == "invalid_argument" && error["field"] == field;
            ensure!(is_named, "{pattern} {body}: {error}");
        }
        ensure!(quotas(node).await? == expected);
        for deleted in [true, false] {
            ensure!(call(node, &format!("DELETE {ALL}"), "").await?["deleted"] == deleted);
        }
        Ok(())
    })
}

#[test]
fn a_rules_file_prunes_only_the_kinds_of_tables_that_it_has() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        call(node, "PUT /v1/quotas?pattern=t.%3E", "{}").await?;
        let rule = "[[rule]]\npattern = 'chat.>'\nretain_count = 9\n";
        apply(node, rule, &["--prune"]).await?.done()?;
        let text = "[[quota]]\npattern = 't.*.>'\nbytes = '1GiB'";
        let nested = apply(node, text, &[]).await?.exits(2)?;
        contains(&nested.stderr, &["line 2", "overlaps `t.>`"])?;
        let tried = apply(node, text, &["--prune", "--dry-run"]).await?.done()?;
        contains(
            &tried.stdout,
            &["- quota t.>", "+ quota t.*.>: bytes 1 GiB"],
        )?;
        ensure!(column(&quotas(node).await?, "pattern") == ["t.>"]);

        for summary in ["applied 2 changes", "no changes"] {
            contains(
                &apply(node, text, &["--prune"]).await?.done()?.stdout,
                &[summary],
            )?;
        }
        ensure!(quotas(node).await? == json!([{ "pattern": "t.*.>", "bytes": 1 << 30 }]));
        let rules = call(node, "GET /v1/rules", "").await?;
        ensure!(column(&rules["rules"], "pattern") == ["chat.>"]);
        Ok(())
    })
}

#[test]
fn a_restore_adds_the_quotas_that_are_missing_and_keeps_the_others() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        for pattern in ["t.*.%3E", "t.big.%3E", "u.%3E"] {
            let put = format!("PUT /v1/quotas?pattern={pattern}");
            call(node, &put, r#"{"topics":7,"rate":"off"}"#).await?;
        }
        cluster.publish(0, "t.big.chat", 1..=1).await?;
        let backup = succeeds(node, &["backup", "t.>"]).await?;
        ensure!(backup.matches(r#""type":"quota""#).count() == 2, "{backup}");
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(&file, backup)?;

        succeeds(node, &["quota", "delete", "t.big.>"]).await?;
        call(node, &format!("PUT {ALL}"), r#"{"topics":8}"#).await?;
        let restored = piped(node, &["restore", &file.path().to_string_lossy()]).await?;
        contains(
            &restored.done()?.stderr,
            &[
                "t.*.>: keeps its current quota",
                "has quotas of bytes or topics",
            ],
        )?;
        let rows = quotas(node).await?;
        ensure!(rows[0] == json!({ "pattern": "t.*.>", "topics": 8 }));
        ensure!(rows[1] == json!({ "pattern": "t.big.>", "topics": 7, "rate": "off" }));
        Ok(())
    })
}
