//! Operator commands about edge nodes, and those that are sent to one.

use anyhow::{Context as _, Result, ensure};
use fanfare_server::dev::Act;
use fanfare_tests::certificates::Certificates;
use fanfare_tests::process::Processes;
use fanfare_tests::wait::{until, within};
use serde_json::Value;

use super::{wait_for_status, with_edges};
use crate::support::{
    TIMEOUT, contains, hello, in_temp_dir, piped, succeeds, unready_because, wait_for_metric,
};

const ALL: [&str; 3] = ["e1 edge active", "e2 edge active", "n1 storage active"];

#[test]
fn commands_sent_to_an_edge_node_see_all_nodes_or_say_where_to_go() -> Result<()> {
    with_edges(2, async |cluster| {
        let (storage, asked) = (cluster.node(0), cluster.node(1));
        wait_for_status(storage, &ALL).await?;
        wait_for_status(asked, &ALL).await?;
        wait_for_metric(cluster.ops(0), "fanfare_edge_nodes", 2.0).await?;
        wait_for_metric(cluster.ops(1), "fanfare_storage_links", 1.0).await?;
        succeeds(asked, &["topic", "set", "score.*", "--retain-count", "3"]).await?;

        let mut ws = hello(&cluster.node(2).edge, None).await?;
        // A node that responds slowly is left out, so each command may have to be repeated.
        let session = until("the session on the other node", TIMEOUT, || async {
            let top = succeeds(asked, &["top", "--interval", "100ms"]).await?;
            contains(&top, &["1 storage and 2 edge nodes"])?;
            let line = succeeds(asked, &["sessions", "--json"]).await?;
            let session: Value = serde_json::from_str(&line)?;
            ensure!(session["node"] == "e2", "{session}");
            Ok(session["session"].as_str().unwrap_or_default().to_owned())
        })
        .await?;
        succeeds(asked, &["disconnect", &session]).await?;
        let last = within("the end of the session", TIMEOUT, ws.frame()).await??;
        ensure!(last["code"] == "disconnected", "{last}");

        for change in [
            "cluster drain n1",
            "cluster upgrade --yes",
            "cluster remove n1 --yes",
        ] {
            let args: Vec<&str> = change.split(' ').collect();
            let refused = piped(asked, &args).await?;
            ensure!(refused.code != Some(0), "{refused}");
            contains(&refused.stderr, &["this is an edge node", &storage.grpc])?;
        }
        Ok(())
    })
}

#[test]
fn commands_reach_an_edge_node_at_an_address_that_the_shared_certificate_lacks() -> Result<()> {
    in_temp_dir(async |dir| {
        let certificates = Certificates::make(&dir.join("certificates"), &["n1", "edge"])?;
        let cluster =
            Processes::prepared(1, dir, |node| node.envs(certificates.port("GRPC", "n1")))?;
        cluster.init(2).await?;
        let mut edge = cluster.edge("e1")?;
        edge.envs(certificates.port("GRPC", "edge"));
        // This is the address of its listener, but certificates list it only in the IPv4 form.
        let (host, port) = edge.node.grpc.rsplit_once(':').context("no port")?;
        edge.env("FANFARE_GRPC__ADVERTISE", format!("[::ffff:{host}]:{port}"));
        edge.start_ready().await?;
        let (storage, ca) = (&cluster.nodes[0].node, certificates.ca());
        let grpc = format!("--grpc=https://{}", storage.grpc);
        let args = [
            "cluster",
            "status",
            "--json",
            &grpc,
            "--ca",
            ca.to_str().context("a path")?,
        ];
        until("the readiness of the edge node", TIMEOUT, || async {
            let status: Value = serde_json::from_str(&succeeds(storage, &args).await?)?;
            ensure!(status["nodes"][1]["ready"] == true, "{status}");
            Ok(())
        })
        .await
    })
}

#[test]
fn an_edge_node_is_drained_and_stopped_but_never_counts_for_safety() -> Result<()> {
    with_edges(2, async |cluster| {
        let storage = cluster.node(0);
        wait_for_status(storage, &ALL).await?;
        let refused = piped(storage, &["cluster", "remove", "e1", "--yes"]).await?;
        contains(&refused.stderr, &["e1 is an edge node: stop it"])?;
        // Two edge nodes do not make up for the only storage node.
        let refused = piped(storage, &["cluster", "remove", "n1", "--yes"]).await?;
        ensure!(refused.code != Some(0), "{refused}");

        let mut ws = hello(&cluster.node(1).edge, None).await?;
        until("the drain", TIMEOUT, || {
            succeeds(storage, &["cluster", "drain", "e1"])
        })
        .await?;
        let last = within("the end of the session", TIMEOUT, ws.frame()).await??;
        ensure!(last["type"] == "disconnect", "{last}");
        unready_because(cluster.ops(1), &["draining"]).await?;
        wait_for_status(
            storage,
            &["e1 edge draining", "e2 edge active", "n1 storage active"],
        )
        .await?;

        cluster.act(1, Act::Stop).await?;
        wait_for_status(storage, &["e2 edge active", "n1 storage active"]).await?;
        cluster.kill(2).await?;
        succeeds(storage, &["cluster", "status", "--wait", "2m"]).await?;
        Ok(())
    })
}
