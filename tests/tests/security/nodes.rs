//! Mutual TLS between nodes, and other callers on the peer port.

use std::sync::Arc;

use anyhow::{Result, bail, ensure};
use fanfare_host::{Connector as _, Stream, TcpConnector};
use fanfare_server::dev::Act;
use fanfare_tests::certificates::Certificates;
use fanfare_tests::cluster::Cluster;
use fanfare_tests::process::{Process, Processes};
use fanfare_tests::wait::until;
use fanfare_tests::wire::grpc;
use fanfare_tests::wire::http;
use serde_json::json;
use tonic::Code;

use crate::support::{
    SECRET, TIMEOUT, contains, grpc_message, in_temp_dir, piped, piped_with, post_http2,
    status_with, token, unready_because, with_node, with_secret,
};

/// The names of the nodes that a cluster knows.
async fn known(node: &Process) -> Result<Vec<String>> {
    let view = grpc::view(&node.node.grpc).await?;
    Ok(view.nodes.into_iter().map(|node| node.name).collect())
}

/// Makes a call over HTTP/2 and returns its gRPC status, or `None` if the response is not gRPC.
async fn call(stream: Stream, path: &str, message: &[u8]) -> Result<Option<Code>> {
    let headers = [("content-type", "application/grpc")];
    Ok(post_http2(stream, path, &headers, grpc_message(message))
        .await?
        .1)
}

async fn call_without_tls(at: &str, path: &str, message: &[u8]) -> Result<Option<Code>> {
    call(TcpConnector.connect(at).await?, path, message).await
}

#[test]
fn nodes_with_certificates_form_a_cluster_and_admit_any_node_that_has_one() -> Result<()> {
    in_temp_dir(async |dir| {
        let names = ["n1", "n2", "n3", "n4"];
        let certificates = Certificates::make(&dir.join("certs"), &names)?;
        let present = |node: &mut Process| node.envs(certificates.peer(&node.name));
        let mut cluster = Processes::start_with(3, dir, 4, present).await?;
        http::publish(&cluster.nodes[0].node.edge, "news", "hello").await?;
        let at = cluster.add_prepared("n4", present)?;
        cluster.nodes[at].ready().await?;
        until("n4 in the view of n1", TIMEOUT, || async {
            let names = known(&cluster.nodes[0]).await?;
            ensure!(names.len() == 4, "{names:?}");
            Ok(())
        })
        .await?;
        // A certificate from another CA is rejected, even if it names this cluster.
        let foreign_certificates = Certificates::make(&dir.join("strangers"), &["n5", "n6"])?;
        let at = cluster.add_prepared("n5", |node| node.envs(foreign_certificates.peer("n5")))?;
        let log = alone(&cluster.nodes[at]).await?;
        ensure!(log.contains("TLS: "), "{log}");
        // A cleartext node cannot connect at all.
        let at = cluster.add("n6")?;
        alone(&cluster.nodes[at]).await?;
        ensure!(known(&cluster.nodes[0]).await?.len() == 4);
        Ok(())
    })
}

/// Waits until a node reports that it finds no cluster, and returns its log.
async fn alone(node: &Process) -> Result<String> {
    let log = node
        .wait_for_log(&["does not belong to a cluster yet"])
        .await?;
    unready_because(&node.ops, &[]).await.map(|()| log)
}

#[test]
fn s61_a_node_with_the_certificate_of_another_does_not_start() -> Result<()> {
    in_temp_dir(async |dir| {
        let certificates = Certificates::make(&dir.join("certs"), &["n1", "n2"])?;
        let mut node = Process::alone(dir)?;
        node.envs(certificates.peer("n2"));
        node.start()?;
        let code = node.exited(TIMEOUT).await?;
        let why = node.tail();
        ensure!(
            code == Some(2) && why.contains("`peer.tls`") && why.contains("refuse"),
            "{code:?}: {why}"
        );
        Ok(())
    })
}

#[test]
fn s62_a_caller_without_node_credentials_is_refused_whatever_its_token() -> Result<()> {
    in_temp_dir(async |dir| {
        let certificates = Certificates::make(&dir.join("certs"), &["n1"])?;
        let mut node = Process::alone(dir)?;
        node.envs(certificates.peer("n1"));
        node.start_ready().await?;
        let identify = "/fanfare.peer.v1.Members/Identify";
        let refused = call_without_tls(&node.peer, identify, b"").await;
        ensure!(refused.is_err(), "in cleartext: {refused:?}");
        let ca = std::fs::read_to_string(certificates.ca())?;
        let connector = fanfare_host::TlsConnector::trusting(Arc::new(TcpConnector), &ca)?;
        let called = async {
            let stream = connector.connect(&format!("h2s://{}", node.peer)).await?;
            call(stream, identify, b"").await
        };
        let refused = called.await;
        ensure!(refused.is_err(), "without a certificate: {refused:?}");
        Ok(())
    })
}

#[test]
fn s64_peer_calls_are_served_only_to_nodes() -> Result<()> {
    with_node(&[], async |node| {
        let identify = "/fanfare.peer.v1.Members/Identify";
        ensure!(
            call_without_tls(&node.peer, identify, b"").await? == Some(Code::Ok),
            "nodes get a response"
        );
        for path in [
            identify,
            "/fanfare.peer.v1.Raft/Call",
            "/fanfare.peer.v1.Peer/Publish",
        ] {
            let status = call_without_tls(&node.node.grpc, path, b"").await?;
            ensure!(
                status == Some(Code::Unimplemented),
                "{path} for backends: {status:?}"
            );
            let status = call_without_tls(&node.node.edge, path, b"").await?;
            ensure!(status != Some(Code::Ok), "{path} for browsers: {status:?}");
        }
        for path in grpc::METHODS {
            let status = call_without_tls(&node.peer, path, b"").await?;
            ensure!(
                status == Some(Code::Unimplemented),
                "{path} for nodes: {status:?}"
            );
        }
        // A cluster can be initialized only once.
        let again = http::post(&node.ops, "/cluster/init?shards=4", "text/plain", "").await?;
        ensure!(again.status == 409, "{again:?}");
        ensure!(known(node).await? == ["n1"]);
        Ok(())
    })
}

#[test]
fn s65_a_message_that_is_too_large_for_nodes_changes_nothing() -> Result<()> {
    with_node(&[], async |node| {
        let large = vec![0; 33 << 20];
        let status = call_without_tls(&node.peer, "/fanfare.peer.v1.Members/Adopt", &large).await;
        ensure!(!matches!(status, Ok(Some(Code::Ok))), "{status:?}");
        http::publish(&node.node.edge, "news", "as before").await?;
        ensure!(known(node).await? == ["n1"]);
        Ok(())
    })
}

#[test]
fn a_secured_node_that_is_left_alone_can_repair_its_cluster() -> Result<()> {
    Cluster::run_with(with_secret(3), async |cluster| {
        // Its own disk is all that is left.
        cluster.act_on_all(Act::Kill).await?;
        cluster.configure(2, |config| config.insecure_open = false)?;
        let last = cluster.node(2);
        let repair = async |token: &str| {
            let args = ["cluster", "repair", "metadata"];
            piped_with(last, &args, &[("FANFARE_TOKEN", token)]).await
        };
        let story = async {
            until("the admin service", TIMEOUT, || cluster.view_of(2)).await?;
            let admin = token("me", json!({ "admin": true }));
            until("what is left", TIMEOUT, || async {
                contains(&repair(&admin).await?.stdout, &["--lost n1,n2"])
            })
            .await?;
            let stranger = repair(&token("anna", json!(null))).await?;
            ensure!(stranger.stderr.contains("forbidden"), "{stranger}");
            let publish = http::post(&last.edge, "/v1/publish?topic=a", "text/plain", "x");
            ensure!(publish.await?.json()?["code"] == "not_ready");
            Ok(())
        };
        tokio::select! {
            started = cluster.start_node(2) => bail!("its start has ended: {started:?}"),
            done = Box::pin(story) => done,
        }
    })
}

#[test]
fn a_node_with_another_secret_is_named() -> Result<()> {
    Cluster::run_with(with_secret(2), async |cluster| {
        let restart_with = async |secret: &str| {
            cluster.kill(1).await?;
            cluster.configure(1, |config| secret.clone_into(&mut config.auth.secret.0))?;
            cluster.start_node(1).await
        };
        restart_with("the secret of a node that was forgotten in a change").await?;
        status_with(cluster.node(0), &["n1: accepts different clients than n2"]).await?;
        restart_with(SECRET).await?;
        until("no warning", TIMEOUT, || async {
            let output = piped(cluster.node(0), &["cluster", "status"]).await?;
            ensure!(!output.stdout.contains("different clients"), "{output}");
            Ok(())
        })
        .await
    })
}
