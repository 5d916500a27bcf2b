//! How edge nodes join, are refused, restart and are forgotten.

use anyhow::{Result, ensure};
use fanfare_tests::certificates::Certificates;
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::process::{Process, Processes};
use fanfare_tests::wait::within;
use fanfare_tests::wire::http;
use serde_json::Value;

use super::{wait_for_status, with_edges};
use crate::support::{
    TIMEOUT, command, contains, expect_status, hello, in_temp_dir, piped_with, run_to_end, token,
    unready_because, wait_for_metric, with_secret,
};

#[test]
fn an_edge_node_waits_for_its_cluster_and_writes_no_file() -> Result<()> {
    in_temp_dir(async |dir| {
        let mut cluster = Processes::laid_out(1, dir)?;
        let mut edge = cluster.edge("e1")?;
        edge.env("FANFARE_DATA", edge.data());
        edge.start()?;
        unready_because(&edge.ops, &[&cluster.nodes[0].peer, "cannot reach"]).await?;
        cluster.nodes[0].start()?;
        unready_because(&edge.ops, &["fanfare cluster init"]).await?;
        let init = http::post(&edge.ops, "/cluster/init?shards=2", "text/plain", "").await?;
        contains(&init.text(), &["this is an edge node"])?;

        cluster.init(2).await?;
        edge.ready().await?;
        http::publish(&edge.node.edge, "news", "1").await?;

        // It outlasts its storage node, and registers with the next start of it.
        cluster.nodes[0].kill()?;
        unready_because(&edge.ops, &["n1 at", "cannot be reached"]).await?;
        cluster.nodes[0].start()?;
        edge.ready().await?;
        wait_for_metric(&cluster.nodes[0].ops, "fanfare_edge_nodes", 1.0).await?;
        http::publish(&edge.node.edge, "news", "2").await?;
        edge.stop(TIMEOUT).await?;
        ensure!(!edge.data().exists());
        Ok(())
    })
}

#[test]
fn a_killed_edge_node_returns_under_the_same_or_another_name() -> Result<()> {
    with_edges(2, async |cluster| {
        tokio::try_join!(cluster.kill(1), cluster.kill(2))?;
        cluster.configure(2, |config| "e3".clone_into(&mut config.name))?;
        for at in [1, 2] {
            cluster.start_node(at).await?;
            cluster.publish(at, "news", 1..=1).await?;
        }
        let remaining = ["e1 edge active", "e3 edge active", "n1 storage active"];
        wait_for_status(cluster.node(0), &remaining).await
    })
}

#[test]
fn a_refused_edge_node_says_why_and_joins_once_it_can() -> Result<()> {
    in_temp_dir(async |dir| {
        let limit = |node: &mut Process| node.env("FANFARE_PEER__MAX_EDGES", "1");
        let cluster = Processes::prepared(1, dir, limit)?;
        cluster.init(2).await?;
        let mut first = cluster.start_edges(1).await?.remove(0);
        let mut other = cluster.edge("e2")?;
        for (name, why) in [
            ("n1", "n1 is the name of a storage node"),
            ("e1", "another edge node named e1 is running"),
            ("e2", "the limit of 1 edge nodes is reached"),
        ] {
            other.kill()?;
            other.rename(name);
            other.start()?;
            unready_because(&other.ops, &[why]).await?;
        }
        ensure!(cluster.nodes[0].metric("fanfare_edge_nodes").await? <= 1.0);
        first.stop(TIMEOUT).await?;
        other.ready().await
    })
}

#[test]
fn an_open_edge_node_does_not_join_a_cluster_that_requires_credentials() -> Result<()> {
    in_temp_dir(async |dir| {
        let secure = |node: &mut Process| {
            node.open_to_all(false);
            node.env("FANFARE_AUTH__SECRET", "5e".repeat(32));
        };
        let cluster = Processes::prepared(1, dir, secure)?;
        cluster.init(2).await?;
        let mut edge = cluster.edge("e1")?;
        edge.start()?;
        unready_because(&edge.ops, &["it has `insecure_open`", "than n1"]).await?;
        edge.kill()?;
        secure(&mut edge);
        edge.start_ready().await
    })
}

#[test]
fn a_running_open_edge_node_requires_credentials_once_its_cluster_does() -> Result<()> {
    let setup = Setup {
        edges: 1,
        ..with_secret(1)
    };
    Cluster::run_with(setup, async |cluster| {
        let address = &cluster.node(1).edge;
        let mut anonymous = hello(address, None).await?;
        expect_status(&http::get(address, "/v1/rules").await?, 200)?;

        cluster.kill(0).await?;
        cluster.configure(0, |config| config.insecure_open = false)?;
        cluster.start_node(0).await?;
        let last = within("the end of the session", TIMEOUT, anonymous.frame()).await??;
        ensure!(last["code"] == "unauthenticated", "{last}");
        hello(address, Some(&token("anna", Value::Null))).await?;
        // Losing the cluster does not open the node again.
        cluster.kill(0).await?;
        unready_because(cluster.ops(1), &["although it has `insecure_open`"]).await?;
        for path in ["/v1/rules", "/v1/poll?topic=payroll"] {
            expect_status(&http::get(address, path).await?, 401)?;
        }
        let key = ["token", "key", "create", "mine", "--admin"];
        ensure!(piped_with(cluster.node(1), &key, &[]).await?.code == Some(4));
        Ok(())
    })
}

#[test]
fn an_edge_node_needs_its_own_certificate_or_the_shared_one() -> Result<()> {
    in_temp_dir(async |dir| {
        let trusted = Certificates::make(&dir.join("trusted"), &["n1", "e1", "edge"])?;
        let foreign = Certificates::make(&dir.join("foreign"), &["edge"])?;
        let cluster = Processes::prepared(1, dir, |node| node.envs(trusted.peer("n1")))?;
        cluster.init(2).await?;
        let start = |name: &str, certificates: &Certificates, certified: &str| {
            let mut edge = cluster.edge(name)?;
            edge.envs(certificates.peer(certified));
            edge.start()?;
            anyhow::Ok(edge)
        };
        for (name, certified) in [("e1", "e1"), ("pod-7", "edge")] {
            let edge = start(name, &trusted, certified)?;
            edge.ready().await?;
            http::publish(&edge.node.edge, "news", name).await?;
        }
        let stranger = start("e3", &foreign, "edge")?;
        unready_because(&stranger.ops, &["TLS"]).await?;
        let mut misnamed = start("e4", &trusted, "e1")?;
        ensure!(
            misnamed.exited(TIMEOUT).await? == Some(2),
            "{}",
            misnamed.tail()
        );
        ensure!(cluster.nodes[0].metric("fanfare_impostors_total").await? == 0.0);
        Ok(())
    })
}

#[test]
fn an_edge_node_with_a_wrong_configuration_exits_and_says_what_to_correct() -> Result<()> {
    in_temp_dir(async |dir| {
        let cluster = Processes::start(1, dir, 2).await?;
        let mut edge = cluster.edge("e1")?;
        edge.env("FANFARE_CLUSTER", "other");
        edge.start()?;
        ensure!(edge.exited(TIMEOUT).await? == Some(1), "{}", edge.tail());
        contains(&edge.logged(), &["correct `seeds` or `cluster`"])?;

        let serve = "serve --role edge --cluster tests --name e1 --insecure-open";
        for (more, why) in [
            ("", "`seeds`: required"),
            (" --single-node", "stores nothing"),
        ] {
            let line = format!("{serve}{more}");
            let args: Vec<&str> = line.split(' ').collect();
            contains(
                &run_to_end(&mut command(&args)?).await?.exits(2)?.stderr,
                &[why],
            )?;
        }
        Ok(())
    })
}
