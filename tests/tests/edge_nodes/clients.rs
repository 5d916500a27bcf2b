//! Clients of edge nodes: every transport, credentials, and load while nodes are killed.

use std::num::NonZeroU64;
use std::path::Path;

use ::http::Method;
use anyhow::{Context as _, Result, ensure};
use fanfare_tests::load::{Plan, Traffic, run};
use fanfare_tests::process::{Process, Processes};
use fanfare_tests::wait::{until, within};
use fanfare_tests::wire::http;
use fanfare_tests::wire::session::TRANSPORTS;
use fanfare_tests::wire::ws::Ws;
use serde_json::{Value, json};

use super::with_edges;
use crate::support::{
    SECRET, TIMEOUT, expect_status, hello, in_temp_dir, issued_at, load_plan, next_attached, now,
    piped_with, read_numbers, round_trip, send_as, subscribe, token, with_processes,
};

#[test]
fn what_is_published_at_one_edge_node_is_read_at_another_on_every_transport() -> Result<()> {
    with_edges(2, async |_, edges| {
        for n in 1..=3 {
            http::publish(&edges[0].node.edge, "news", &n.to_string()).await?;
        }
        for transport in TRANSPORTS {
            let mut session = subscribe(transport, &edges[1].node, "news", "earliest").await?;
            read_numbers(&mut session, 1..=3).await?;
        }
        let mut ws = Ws::open(&edges[1].node.edge, "").await?;
        let welcome = round_trip(&mut ws, json!({"type": "hello"})).await?;
        ensure!(welcome["node"] == "e2", "{welcome}");
        Ok(())
    })
}

#[test]
fn an_edge_node_deletes_messages_and_topics_and_writes_the_audit_log() -> Result<()> {
    with_edges(1, async |_, edges| {
        let edge = &edges[0].node.edge;
        let position = http::publish(edge, "news", "1").await?;
        let message = format!("/v1/messages?topic=news&position={position}");
        for path in [message.as_str(), "/v1/topics?topic=news"] {
            let response = send_as(edge, Method::DELETE, path, None, &[], "").await?;
            expect_status(&response, 200)?;
        }
        until("the audit log", TIMEOUT, || async {
            let log = std::fs::read_to_string(edges[0].log())?;
            let lines = ["messages deleted", &position, "topic deleted"];
            ensure!(lines.iter().all(|line| log.contains(line)), "{log}");
            Ok(())
        })
        .await
    })
}

#[test]
fn an_edge_node_accepts_the_payloads_that_a_rule_allows() -> Result<()> {
    with_edges(2, async |_, edges| {
        let args = ["topic", "set", "files", "--max-payload=1MiB"];
        piped_with(&edges[0].node, &args, &[]).await?.done()?;
        let text = "x".repeat(1 << 20);
        http::publish(&edges[0].node.edge, "files", &text).await?;
        let mut session = subscribe(TRANSPORTS[0], &edges[1].node, "files", "earliest").await?;
        let message = crate::support::next_message(&mut session).await?;
        ensure!(message.text() == text, "another payload");
        Ok(())
    })
}

#[test]
fn a_leader_sends_a_message_once_to_each_edge_node_with_subscribers() -> Result<()> {
    with_edges(3, async |cluster, edges| {
        let (leader, mut sessions) = (&cluster.nodes[0], Vec::new());
        http::publish(&edges[2].node.edge, "news", "0").await?;
        for at in [0, 0, 0, 1, 1] {
            let mut session = subscribe(TRANSPORTS[0], &edges[at].node, "news", "latest").await?;
            next_attached(&mut session).await?;
            sessions.push(session);
        }
        // The first message shows that both edge nodes follow the topic.
        http::publish(&edges[2].node.edge, "news", "1").await?;
        for session in &mut sessions {
            read_numbers(session, 1..=1).await?;
        }
        let before = leader.metric("fanfare_run_messages_total").await?;
        for n in 2..=11 {
            http::publish(&edges[2].node.edge, "news", &n.to_string()).await?;
        }
        for session in &mut sessions {
            read_numbers(session, 2..=11).await?;
        }
        // A message is counted after it is sent, so `before` may lack the first one.
        until("two deliveries of each message", TIMEOUT, || async {
            let sent = leader.metric("fanfare_run_messages_total").await? - before;
            ensure!((20.0..=22.0).contains(&sent), "{sent}");
            Ok(())
        })
        .await
    })
}

fn require_tokens(node: &mut Process) {
    node.open_to_all(false);
    node.env("FANFARE_AUTH__SECRET", Path::new(SECRET));
}

/// Waits until a publish with this credential gets this status.
async fn publish_gets(node: &Process, credential: &str, status: u16) -> Result<()> {
    until("the status of a publish", TIMEOUT, || async {
        let (edge, path) = (&node.node.edge, "/v1/publish?topic=orders.1");
        let headers = [("content-type", "text/plain")];
        let response = send_as(edge, Method::POST, path, Some(credential), &headers, "x").await?;
        expect_status(&response, status)
    })
    .await
}

#[test]
fn keys_and_revocations_made_at_one_edge_node_apply_at_all_nodes() -> Result<()> {
    in_temp_dir(async |dir| {
        let cluster = Processes::prepared(1, dir, require_tokens)?;
        cluster.init(2).await?;
        let mut edges = [cluster.edge("e1")?, cluster.edge("e2")?];
        for edge in &mut edges {
            require_tokens(edge);
            edge.start()?;
            edge.ready().await?;
        }
        let [first, second] = &mut edges;
        let admin = token("me", json!({ "admin": true }));
        let operate = async |command: &str| {
            let args: Vec<&str> = command.split(' ').collect();
            let output = piped_with(&first.node, &args, &[("FANFARE_TOKEN", &admin)]).await?;
            anyhow::Ok(output.done()?.stdout)
        };
        let created = operate("token key create billing --publish orders.> --json").await?;
        let created: Value = serde_json::from_str(&created)?;
        let key = created["key"].as_str().context("no key")?;
        publish_gets(second, key, 200).await?;
        operate("token key revoke billing").await?;
        publish_gets(second, key, 401).await?;

        let anna = issued_at("anna", now(), json!({ "publish": ["orders.>"] }));
        let mut ws = hello(&second.node.edge, Some(&anna)).await?;
        operate("token revoke anna").await?;
        let last = within("the end of the session", TIMEOUT, ws.frame()).await??;
        ensure!(last["code"] == "unauthenticated", "{last}");
        publish_gets(&cluster.nodes[0], &anna, 401).await?;

        // A restarted node knows the revocation before it serves anybody.
        second.kill()?;
        second.start()?;
        let first_response = until("a response", TIMEOUT, || async {
            let path = "/v1/poll?topic=orders.1";
            let response =
                send_as(&second.node.edge, Method::GET, path, Some(&anna), &[], "").await?;
            ensure!(response.status != 503);
            Ok(response)
        });
        expect_status(&first_response.await?, 401)
    })
}

#[test]
fn clients_of_edge_nodes_have_no_gap_while_the_storage_nodes_restart_in_turn() -> Result<()> {
    with_processes(async |cluster| {
        let edges = cluster.start_edges(2).await?;
        let endpoints: Vec<_> = edges.iter().map(|edge| edge.node.clone()).collect();
        let plan = Plan {
            edges: 2,
            pattern_readers: 2,
            ..load_plan(60, 6, 12, 2)
        };
        let traffic = Traffic::start(&plan, &endpoints).await?;
        for at in 0..3 {
            traffic.acks(30, TIMEOUT).await?;
            traffic.fault("restart", &cluster.nodes[at].name);
            cluster.nodes[at].stop(TIMEOUT).await?;
            cluster.nodes[at].start()?;
            cluster.ready().await?;
        }
        traffic.acks(30, TIMEOUT).await?;
        let (outcome, _) = traffic.finish().await?;
        ensure!(outcome.is_clean(), "{outcome}");
        Ok(())
    })
}

#[test]
fn killing_edge_nodes_and_a_storage_node_under_load_loses_nothing() -> Result<()> {
    in_temp_dir(async |dir| {
        let plan = Plan {
            seconds: 13,
            edges: 3,
            kill_edges_every: NonZeroU64::new(4),
            kill_at: Some(5),
            start_at: Some(9),
            dir: Some(dir.to_owned()),
            ..load_plan(60, 6, 12, 3)
        };
        let outcome = run(&plan).await?;
        ensure!(outcome.is_clean(), "{outcome}");
        Ok(())
    })
}
