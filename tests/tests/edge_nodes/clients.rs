//! Clients of edge nodes: every transport, credentials, and load while nodes are killed.

use ::http::Method;
use anyhow::{Context as _, Result, ensure};
use fanfare_server::dev::Act;
use fanfare_tests::cluster::{Cluster, Partition, Setup};
use fanfare_tests::load::{Plan, Traffic};
use fanfare_tests::process::{Process, Processes};
use fanfare_tests::wait::{until, within};
use fanfare_tests::wire::http;
use fanfare_tests::wire::session::{Node, TRANSPORTS};
use fanfare_tests::wire::ws::Ws;
use serde_json::{Value, json};

use super::with_edges;
use crate::support::{
    SECRET, TIMEOUT, expect_status, hello, in_temp_dir, issued_at, load_plan, metric,
    next_attached, next_message, now, piped_with, read_numbers, requiring_tokens, round_trip,
    send_as, subscribe, succeeds, token, verify_contract,
};

#[test]
fn what_is_published_at_one_edge_node_is_read_at_another_on_every_transport() -> Result<()> {
    with_edges(2, async |cluster| {
        cluster.publish(1, "news", 1..=3).await?;
        for transport in TRANSPORTS {
            let mut session = subscribe(transport, cluster.node(2), "news", "earliest").await?;
            read_numbers(&mut session, 1..=3).await?;
        }
        let mut ws = Ws::open(&cluster.node(2).edge, "").await?;
        let welcome = round_trip(&mut ws, json!({"type": "hello"})).await?;
        ensure!(welcome["node"] == "e2", "{welcome}");
        Ok(())
    })
}

#[test]
fn an_edge_node_deletes_and_disconnects_and_writes_the_audit_log() -> Result<()> {
    in_temp_dir(async |dir| {
        let with_secret = |node: &mut Process| node.env("FANFARE_AUTH__SECRET", SECRET);
        let cluster = Processes::prepared(1, dir, with_secret)?;
        cluster.init(2).await?;
        let mut node = cluster.edge("e1")?;
        with_secret(&mut node);
        node.start_ready().await?;
        let edge = &node.node.edge;
        let position = http::publish(edge, "news", "1").await?;
        let _session = hello(edge, Some(&token("anna", Value::Null))).await?;
        let message = format!("/v1/messages?topic=news&position={position}");
        let trim = message.replace("position", "through");
        for (method, path, body) in [
            (Method::DELETE, message.as_str(), ""),
            (Method::DELETE, trim.as_str(), ""),
            (Method::DELETE, "/v1/topics?topic=news", ""),
            (Method::POST, "/v1/disconnect", r#"{"subject":"anna"}"#),
        ] {
            expect_status(&send_as(edge, method, path, None, &[], body).await?, 200)?;
        }
        let deleted = [
            "messages deleted",
            &position,
            "topic trimmed",
            "topic deleted",
        ];
        node.wait_for_log(&deleted).await?;
        let disconnected = ["disconnected", "subject anna", "from=\"127.0.0.1\""];
        node.wait_for_log(&disconnected).await.map(drop)
    })
}

#[test]
fn an_edge_node_accepts_the_payloads_that_a_rule_allows() -> Result<()> {
    with_edges(2, async |cluster| {
        let args = ["topic", "set", "files", "--max-payload=1MiB"];
        succeeds(cluster.node(1), &args).await?;
        let text = "x".repeat(1 << 20);
        http::publish(&cluster.node(1).edge, "files", &text).await?;
        let mut session = subscribe(TRANSPORTS[0], cluster.node(2), "files", "earliest").await?;
        let message = next_message(&mut session).await?;
        ensure!(message.text() == text, "another payload");
        Ok(())
    })
}

#[test]
fn a_leader_sends_a_message_once_to_each_edge_node_with_subscribers() -> Result<()> {
    with_edges(3, async |cluster| {
        let mut sessions = Vec::new();
        cluster.publish(3, "news", 0..=0).await?;
        for at in [1, 1, 1, 2, 2] {
            let mut session = subscribe(TRANSPORTS[0], cluster.node(at), "news", "latest").await?;
            next_attached(&mut session).await?;
            sessions.push(session);
        }
        // The first message shows that both edge nodes follow the topic.
        cluster.publish(3, "news", 1..=1).await?;
        for session in &mut sessions {
            read_numbers(session, 1..=1).await?;
        }
        let before = metric(cluster.ops(0), "fanfare_run_messages_total").await?;
        cluster.publish(3, "news", 2..=11).await?;
        for session in &mut sessions {
            read_numbers(session, 2..=11).await?;
        }
        // A message is counted after it is sent, so `before` may lack the first one.
        until("two deliveries of each message", TIMEOUT, || async {
            let sent = metric(cluster.ops(0), "fanfare_run_messages_total").await? - before;
            ensure!((20.0..=22.0).contains(&sent), "{sent}");
            Ok(())
        })
        .await
    })
}

/// Waits until a publish with this credential gets this status.
async fn publish_gets(node: &Node, credential: &str, status: u16) -> Result<()> {
    until("the status of a publish", TIMEOUT, || async {
        let (edge, path) = (&node.edge, "/v1/publish?topic=orders.1");
        let headers = [("content-type", "text/plain")];
        let response = send_as(edge, Method::POST, path, Some(credential), &headers, "x").await?;
        expect_status(&response, status)
    })
    .await
}

#[test]
fn keys_and_revocations_made_at_one_edge_node_apply_at_all_nodes() -> Result<()> {
    let network = Partition::default();
    let setup = Setup {
        edges: 2,
        partition: Some(network.clone()),
        ..requiring_tokens(1)
    };
    Cluster::run_with(setup, async |cluster| {
        let (first, second) = (cluster.node(1), cluster.node(2));
        let admin = token("me", json!({ "admin": true }));
        let operate = async |command: &str| {
            let args: Vec<&str> = command.split(' ').collect();
            let output = piped_with(first, &args, &[("FANFARE_TOKEN", &admin)]).await?;
            anyhow::Ok(output.done()?.stdout)
        };
        let created = operate("token key create billing --publish orders.> --json").await?;
        let created: Value = serde_json::from_str(&created)?;
        let key = created["key"].as_str().context("no key")?;
        publish_gets(second, key, 200).await?;
        operate("token key revoke billing").await?;
        publish_gets(second, key, 401).await?;

        let anna = issued_at("anna", now(), json!({ "publish": ["orders.>"] }));
        let mut ws = hello(&second.edge, Some(&anna)).await?;
        operate("token revoke anna").await?;
        let last = within("the end of the session", TIMEOUT, ws.frame()).await??;
        ensure!(last["code"] == "unauthenticated", "{last}");
        publish_gets(cluster.node(0), &anna, 401).await?;

        // A restarted node knows the revocation before it serves anybody.
        cluster.kill(2).await?;
        network.isolate(2);
        let path = "/v1/poll?topic=orders.1";
        let poll = || send_as(&second.edge, Method::GET, path, Some(&anna), &[], "");
        let first_response = async {
            let isolated = until("a response", TIMEOUT, poll).await?;
            expect_status(&isolated, 503)?;
            // Unlike a poll, a hello could succeed without a storage node.
            ensure!(hello(&second.edge, Some(&anna)).await.is_err());
            network.heal();
            until("the node to serve", TIMEOUT, || async {
                let response = poll().await?;
                ensure!(response.status != 503);
                Ok(response)
            })
            .await
        };
        let (response, ()) = tokio::try_join!(first_response, cluster.start_node(2))?;
        expect_status(&response, 401)
    })
}

/// Runs a test with three storage nodes, and with load on the three edge nodes that follow them.
fn under_load(story: impl AsyncFnOnce(&Cluster, &Traffic) -> Result<()>) -> Result<()> {
    let setup = Setup {
        edges: 3,
        shards: 4,
        ..Setup::of(3)
    };
    let plan = Plan {
        edges: 3,
        pattern_readers: 2,
        ..load_plan(60, 6, 12, 3)
    };
    Cluster::run_with(setup, async |cluster| {
        let traffic = Traffic::start(&plan, &cluster.nodes()[3..]).await?;
        traffic.acks(30, TIMEOUT).await?;
        story(cluster, &traffic).await?;
        verify_contract(traffic).await
    })
}

#[test]
fn clients_of_edge_nodes_have_no_gap_while_the_storage_nodes_restart_in_turn() -> Result<()> {
    under_load(async |cluster, traffic| {
        for at in 0..3 {
            traffic.fault("restart", &format!("node {at}"));
            cluster.act(at, Act::Stop).await?;
            cluster.start_node(at).await?;
            cluster.ready(at).await?;
            traffic.acks(30, TIMEOUT).await?;
        }
        Ok(())
    })
}

#[test]
fn killing_edge_nodes_and_a_storage_node_under_load_loses_nothing() -> Result<()> {
    under_load(async |cluster, traffic| {
        let restart = async |at: usize| {
            traffic.fault("kill", &format!("node {at}"));
            cluster.kill(at).await?;
            cluster.start_node(at).await?;
            traffic.acks(100, TIMEOUT).await
        };
        restart(3).await?;
        let leader = cluster.leader_of("load.0").await?;
        traffic.fault("kill", "leader");
        cluster.kill(leader).await?;
        cluster.configure(4, |config| config.name.push_str("-renamed"))?;
        restart(4).await?;
        cluster.start_node(leader).await?;
        restart(5).await?;
        cluster.ready(leader).await
    })
}
