//! Sessions, disconnects and traces across storage nodes and edge nodes.

use anyhow::{Result, ensure};
use fanfare_tests::cluster::{Cluster, Partition, Setup};
use fanfare_tests::wait::until;
use fanfare_tests::wire::session::Node;
use serde_json::{Value, json};

use super::{call, column};
use crate::support::{
    Running, TIMEOUT, contains, ending, fanfare, hello, piped, round_trip, token, with_secret,
};

/// Repeats a query until exactly these nodes do not respond, because an edge node listens
/// at a storage node only shortly after both are ready.
async fn query(at: &Node, request: &str, missing: &[&str]) -> Result<Value> {
    until(request, TIMEOUT, || async {
        let response = call(at, request, "").await?;
        ensure!(
            column(&response["unresponsive"], "node") == missing,
            "{response}"
        );
        Ok(response)
    })
    .await
}

/// Pages through a list, two rows at a time, and returns the sorted names of their nodes.
async fn page_nodes(at: &Node, route: &str, list: &str, start: &str) -> Result<Vec<String>> {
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
    let network = Partition::default();
    let setup = Setup {
        edges: 2,
        partition: Some(network.clone()),
        ..with_secret(3)
    };
    Cluster::run_with(setup, async |cluster| {
        let [n2, n3, e1, e2] = [1, 2, 3, 4].map(|at| cluster.node(at));
        let (anna, ben) = (
            token("anna", Value::Null),
            token("ben", json!({ "subscribe": ["news"] })),
        );
        let start = query(e1, "GET /v1/trace?subject=anna", &[]).await?;
        let mut tabs = Vec::new();
        for at in [3, 4, 0, 1, 2] {
            tabs.push(hello(&cluster.node(at).edge, Some(&anna)).await?);
        }
        let all = ["e1", "e2", "n1", "n2", "n3"];
        for at in [n2, e1] {
            ensure!(page_nodes(at, "sessions", "sessions", "").await? == all);
            let cursor = start["cursor"].as_str().unwrap_or_default();
            ensure!(page_nodes(at, "trace", "events", cursor).await? == all);
        }
        let newest = query(e1, "GET /v1/trace?subject=anna&limit=1", &[]).await?;
        ensure!(
            column(&newest["events"], "node") == ["n3"] && newest["more"] == true,
            "{newest}"
        );

        let mut follower =
            Running::start(&mut fanfare(e1, &["trace", "ben", "--follow", "--json"])?)?;
        follower.wait_for_stderr("no events of `ben` since").await?;
        let mut reader = hello(&e2.edge, Some(&ben)).await?;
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

        cluster.kill(2).await?;
        tabs.pop();
        follower.wait_for_stderr("no response from n3").await?;
        let partial = piped(e1, &["trace", "anna"]).await?.exits(1)?;
        contains(&partial.text(), &["e1  connected", "no response from n3"])?;
        let closed = call(e1, "POST /v1/disconnect", r#"{"subject":"anna"}"#).await?;
        let missing = column(&closed["unresponsive"], "node");
        ensure!(
            missing.contains(&"n3") && closed["closed"] == all.len() - missing.len(),
            "{closed}"
        );
        for tab in &mut tabs {
            ending(tab, "disconnected", 4607).await?;
        }

        // The edge nodes listen again at a storage node that has restarted.
        cluster.start_node(2).await?;
        cluster.ready(2).await?;
        query(n3, "GET /v1/sessions", &[]).await?;
        let session = &readers["sessions"][0]["session"];
        call(
            n3,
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

        drop(follower);
        network.isolate(4);
        query(e1, "GET /v1/sessions", &["e2"]).await.map(drop)
    })
}
