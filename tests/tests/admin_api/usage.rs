//! What tenants use, as any node measures it.

use anyhow::{Result, ensure};
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::wait::until;
use serde_json::{Value, json};

use super::{call, column};
use crate::support::{TIMEOUT, contains, piped, succeeds};

const TENANTS: &str = "GET /v1/usage?pattern=t.*.%3E";

#[test]
fn usage_sums_the_listed_topics_of_each_tenant_also_after_a_failover() -> Result<()> {
    let setup = Setup {
        edges: 1,
        ..Setup::of(3)
    };
    Cluster::run_with(setup, async |cluster| {
        let (n1, e1) = (cluster.node(0), cluster.node(3));
        call(
            e1,
            "PUT /v1/quotas?pattern=t.a.%3E",
            r#"{"topics":9,"rate":"off"}"#,
        )
        .await?;
        call(
            n1,
            "PUT /v1/rules?pattern=t.*.short",
            r#"{"retain_count":2}"#,
        )
        .await?;
        call(
            n1,
            "PUT /v1/topics?topic=t.idle.typing",
            r#"{"class":"ephemeral"}"#,
        )
        .await?;
        for topic in ["t.a", "t.a.x", "t.a.y.z", "t.a-b.x", "t.b.x", "t.b.y"] {
            cluster.publish(0, topic, 1..=1).await?;
        }
        cluster.publish(0, "t.b.short", 1..=5).await?;

        let listed = call(n1, "GET /v1/topics?prefix=t.a.", "").await?;
        let sizes = listed["topics"].as_array().into_iter().flatten();
        let bytes: u64 = sizes.filter_map(|topic| topic["bytes"].as_u64()).sum();
        let first = json!({
            "tenant": "t.a", "bytes": bytes, "topics": 2, "published": 2, "quota": { "topics": 9 },
        });
        let page = call(e1, &format!("{TENANTS}&limit=1"), "").await?;
        ensure!(page == json!({ "usage": [first], "more": true }), "{page}");
        let rest = call(e1, &format!("{TENANTS}&after=t.a"), "").await?;
        ensure!(
            column(&rest["usage"], "tenant") == ["t.a-b", "t.b"],
            "{rest}"
        );
        let large = json!({ "tenant": "t.b", "bytes": 2 * bytes, "topics": 3, "published": 7 });
        ensure!(rest["usage"][1] == large && rest["more"] == false, "{rest}");

        let printed = succeeds(n1, &["usage", "t.*.>", "--json"]).await?;
        let rows = printed
            .lines()
            .map(str::parse)
            .collect::<Result<Vec<Value>, _>>()?;
        ensure!(column(&Value::from(rows), "tenant") == ["t.b", "t.a", "t.a-b"]);

        cluster.kill(cluster.leader_of("t.b.short").await?).await?;
        until("the new leader's figures", TIMEOUT, || async {
            let page = call(e1, &format!("{TENANTS}&after=t.a"), "").await?;
            assert!(
                page == rest || page["partial"] == true || page["code"].is_string(),
                "{page}"
            );
            ensure!(page == rest, "{page}");
            Ok(())
        })
        .await
    })
}

#[test]
fn the_commands_point_out_full_tenants_and_misleading_patterns() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        for topic in ["t.a.x", "t.a.y"] {
            cluster.publish(0, topic, 1..=1).await?;
        }
        let lower = ["quota", "set", "t.*.>", "--topics=1", "--bytes=1GB"];
        let set = piped(node, &lower).await?.done()?;
        contains(&set.stdout, &["bytes 1000000000, topics 1"])?;
        contains(&set.stderr, &["already over this quota: t.a."])?;
        let table = succeeds(node, &["usage", "t.*.>"]).await?;
        contains(&table, &["topics 1 (full)"])?;
        let default = piped(node, &["usage"]).await?.done()?;
        contains(&default.stdout, &["t.a", "(full)"])?;
        contains(&default.stderr, &["`fanfare usage 't.*.>'`"])?;
        let braces = piped(node, &["quota", "set", "t.{tenant}.>"]).await?;
        contains(&braces.done()?.stderr, &["write `*`"])
    })
}
