//! Sessions, disconnects and traces across storage nodes and edge nodes.

use std::path::Path;

use anyhow::{Result, ensure};
use fanfare_tests::process::{Process, Processes};
use fanfare_tests::wait::until;
use serde_json::{Value, json};

use super::{call, column};
use crate::support::{
    Running, SECRET, TIMEOUT, contains, ending, fanfare, hello, in_temp_dir, piped, round_trip,
    token,
};

/// Repeats a query until exactly these nodes do not respond, because a busy one may be late.
async fn query(at: &Process, request: &str, missing: &[&str]) -> Result<Value> {
    until(request, TIMEOUT, || async {
        let response = call(&at.node, request, "").await?;
        ensure!(
            column(&response["unresponsive"], "node") == missing,
            "{response}"
        );
        Ok(response)
    })
    .await
}

/// Pages through a list, two rows at a time, and returns the sorted names of their nodes.
async fn page_nodes(at: &Process, route: &str, list: &str, start: &str) -> Result<Vec<String>> {
    let (mut nodes, mut after) = (Vec::new(), start.to_owned());
    loop {
        let page = query(
            at,
            &format!("GET /v1/{route}?subject=anna&limit=2&after={after}"),
            &[],
        )
        .await?;
        nodes.extend(column(&page[list], "node").into_iter().map(str::to_owned));
        if page["more"] == false {
            nodes.sort();
            return Ok(nodes);
        }
        let last = column(&page[list], "session")[1];
        after = page["cursor"].as_str().unwrap_or(last).to_owned();
    }
}

#[test]
fn any_node_lists_traces_and_disconnects_a_user_everywhere() -> Result<()> {
    in_temp_dir(async |dir| {
        let with_secret = |node: &mut Process| node.env("FANFARE_AUTH__SECRET", Path::new(SECRET));
        let mut cluster = Processes::prepared(3, dir, with_secret)?;
        cluster.init(2).await?;
        cluster.ready().await?;
        let mut edges = [cluster.edge("e1")?, cluster.edge("e2")?];
        for edge in &mut edges {
            with_secret(edge);
            edge.start()?;
            edge.ready().await?;
        }
        let [e1, e2] = &edges;
        let (anna, ben) = (
            token("anna", Value::Null),
            token("ben", json!({ "subscribe": ["news"] })),
        );
        let start = query(e1, "GET /v1/trace?subject=anna", &[]).await?;
        let mut tabs = Vec::new();
        for node in edges.iter().chain(&cluster.nodes) {
            tabs.push(hello(&node.node.edge, Some(&anna)).await?);
        }
        let all = ["e1", "e2", "n1", "n2", "n3"];
        for at in [&cluster.nodes[1], e1] {
            ensure!(page_nodes(at, "sessions", "sessions", "").await? == all);
            let cursor = start["cursor"].as_str().unwrap_or_default();
            ensure!(page_nodes(at, "trace", "events", cursor).await? == all);
        }
        let newest = query(e1, "GET /v1/trace?subject=anna&limit=1", &[]).await?;
        ensure!(
            column(&newest["events"], "node") == ["n3"] && newest["more"] == true,
            "{newest}"
        );

        let mut follower = Running::start(&mut fanfare(
            &e1.node,
            &["trace", "ben", "--follow", "--json"],
        )?)?;
        follower.wait_for_stderr("no events of `ben` since").await?;
        let mut reader = hello(&e2.node.edge, Some(&ben)).await?;
        let subscribed = round_trip(
            &mut reader,
            json!({ "type": "subscribe", "id": 1, "topic": "news" }),
        )
        .await?;
        let readers = query(e1, "GET /v1/sessions?topic=news", &[]).await?;
        ensure!(
            column(&readers["sessions"], "subject") == ["ben"],
            "{readers}"
        );

        cluster.nodes[2].kill()?;
        tabs.pop();
        follower.wait_for_stderr("no response from n3").await?;
        let partial = piped(&e1.node, &["trace", "anna"]).await?.exits(1)?;
        contains(&partial.text(), &["e1  connected", "no response from n3"])?;
        let closed = call(&e1.node, "POST /v1/disconnect", r#"{"subject":"anna"}"#).await?;
        let missing = column(&closed["unresponsive"], "node");
        ensure!(
            missing.contains(&"n3") && closed["closed"] == all.len() - missing.len(),
            "{closed}"
        );
        for tab in &mut tabs {
            ending(tab, "disconnected", 4607).await?;
        }
        let audit = ["disconnected", "subject anna", "from=\"127.0.0.1\""];
        until("the audit line", TIMEOUT, || async {
            contains(&std::fs::read_to_string(e1.log())?, &audit)
        })
        .await?;

        // The edge nodes listen again at a storage node that has restarted.
        let n3 = &mut cluster.nodes[2];
        n3.start()?;
        n3.ready().await?;
        query(n3, "GET /v1/sessions", &[]).await?;
        let session = &readers["sessions"][0]["session"];
        call(
            &n3.node,
            "POST /v1/disconnect",
            &json!({ "session": session }).to_string(),
        )
        .await?;
        ending(&mut reader, "disconnected", 4607).await?;
        let mut event = Value::Null;
        for kind in ["connected", "subscribed", "disconnected"] {
            event = follower.line().await?.parse()?;
            ensure!(
                event["kind"] == kind && event["session"] == *session && event["node"] == "e2",
                "{event}"
            );
        }
        ensure!(event["positions"]["news"] == subscribed["head"], "{event}");

        e2.signal("STOP")?;
        query(e1, "GET /v1/sessions", &["e2"]).await.map(drop)
    })
}
