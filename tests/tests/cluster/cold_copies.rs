//! A cluster starts again from copies of its data directories. It is held until an operator resumes
//! it, and its readers are told of the loss (R3).

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use ::http::Method;
use anyhow::{Context as _, Result, ensure};
use fanfare_server::dev::Act;
use fanfare_tests::cluster::{Cluster, Logs, Setup, authorized};
use fanfare_tests::operator::CommandOutput;
use fanfare_tests::wait::until;
use fanfare_tests::wire::grpc::{self, pb};
use fanfare_tests::wire::http::HttpResponse;
use fanfare_tests::wire::session::{Begin, Node, Session, Transport};
use fanfare_tests::wire::ws::Ws;
use futures_util::future::try_join_all;
use serde_json::{Value, json};

use crate::support::{
    SECRET, TIMEOUT, contains, ending, expect_status, gaps_and_texts, hello, metric, nowhere,
    piped, piped_with, read_numbers, requiring_tokens, send_as, subscribe, succeeds, token,
    wait_for_ack,
};

const RESUME: &[&str] = &["cluster", "resume", "--yes"];
const HELD: &str = "fanfare_cluster_held";

/// Returns the setup of three nodes whose directories are quick to copy.
fn small_logs() -> Setup {
    let logs = Some(Logs {
        segment: 1 << 20,
        snapshot_after: 16 << 20,
        budget: 64 << 20,
    });
    Setup {
        logs,
        ..Setup::of(3)
    }
}

fn copy_dir(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if from.is_dir() {
            copy_dir(&from, &to)?;
        } else {
            fs::copy(from, to)?;
        }
    }
    Ok(())
}

fn copy_of(cluster: &Cluster, at: usize) -> PathBuf {
    cluster.data(at).with_extension("copy")
}

async fn adopt(dir: &Path) -> Result<CommandOutput> {
    let dir = dir.to_str().context("the path is not text")?;
    piped(&nowhere()?, &["snapshot", "adopt", "--data", dir]).await
}

async fn start(cluster: &Cluster, nodes: Range<usize>) -> Result<()> {
    try_join_all(nodes.map(|at| cluster.start_node(at))).await?;
    cluster.settle().await
}

async fn is_held(node: &Node) -> Result<bool> {
    let status = succeeds(node, &["cluster", "status", "--json"]).await?;
    let held = serde_json::from_str::<Value>(&status)?["held"].as_bool();
    held.context("the status has no `held`")
}

async fn publish_as(node: &Node, token: Option<&str>) -> Result<HttpResponse> {
    let (path, headers) = ("/v1/publish?topic=news", [("content-type", "text/plain")]);
    send_as(&node.edge, Method::POST, path, token, &headers, "x").await
}

#[test]
fn a_reader_that_was_ahead_of_the_copies_gets_a_gap_and_every_new_message() -> Result<()> {
    Cluster::run_with(small_logs(), async |cluster| {
        let node = cluster.node(0);
        cluster.publish(0, "news", 1..=1).await?;
        cluster.act_on_all(Act::Stop).await?;
        for at in 0..3 {
            copy_dir(&cluster.data(at), &copy_of(cluster, at))?;
        }
        start(cluster, 0..3).await?;
        cluster.publish(0, "news", 2..=4).await?;
        let mut session = subscribe(Transport::Sse, node, "news", "earliest").await?;
        let cursor = Begin::Cursor(read_numbers(&mut session, 1..=4).await?);
        drop(session);

        cluster.act_on_all(Act::Kill).await?;
        for at in 0..3 {
            fs::remove_dir_all(cluster.data(at))?;
            fs::rename(copy_of(cluster, at), cluster.data(at))?;
            adopt(&cluster.data(at)).await?.done()?;
        }
        start(cluster, 0..2).await?;
        let unasked = piped(node, &RESUME[..2]).await?.exits(2)?;
        contains(&unasked.stderr, &["Stop the old cluster", "--yes"])?;
        ensure!(is_held(node).await?);
        succeeds(node, RESUME).await?;

        cluster.publish(0, "news", 5..=8).await?;
        let mut session = Session::open(Transport::Sse, node, &["news"], &cursor).await?;
        assert_eq!(
            gaps_and_texts(&mut session, "8").await?,
            ["data_loss", "5", "6", "7", "8"]
        );

        // The marker of a node that starts late belongs to the hold that has ended.
        start(cluster, 2..3).await?;
        ensure!(!is_held(cluster.node(2)).await?);
        wait_for_ack(&node.edge, "news", "9", "9").await?;
        assert_eq!(gaps_and_texts(&mut session, "9").await?, ["9"]);
        contains(&succeeds(node, RESUME).await?, &["not held"])
    })
}

#[test]
fn a_held_cluster_serves_only_administrators_on_every_node_until_it_is_resumed() -> Result<()> {
    let setup = Setup {
        edges: 1,
        ..requiring_tokens(1)
    };
    Cluster::run_with(setup, async |cluster| {
        let operator = cluster.operator().context("no operator")?;
        let grants = json!({ "subscribe": [">"], "publish": [">"], "presence": [">"] });
        let anna = token("anna", grants);
        cluster.act(0, Act::Stop).await?;
        adopt(&cluster.data(0)).await?.done()?;
        cluster.start_node(0).await?;
        let ended = || async { cluster.ended().context("it runs") };
        let why = until("the old edge node to end", TIMEOUT, ended).await?;
        contains(&why, &["cold copies", "start this node again"])?;
        cluster.kill(1).await?;
        cluster.act(0, Act::Stop).await?;
        start(cluster, 0..2).await?;

        for (at, node) in cluster.nodes().iter().enumerate() {
            cluster.ready(at).await?;
            ensure!(metric(cluster.ops(at), HELD).await? == 1.0);
            let problem = publish_as(node, Some(&anna)).await?.json()?;
            ensure!(problem["code"] == "not_ready", "{problem}");
            ensure!(problem["outcome"] == "not_placed", "{problem}");
            for path in ["/v1/poll?topic=news", "/v1/members?topic=news"] {
                let response = send_as(&node.edge, Method::GET, path, Some(&anna), &[], "").await?;
                expect_status(&response, 503)?;
            }
            let mut ws = Ws::open(&node.edge, "").await?;
            ws.send(&json!({ "type": "hello", "token": anna })).await?;
            ending(&mut ws, "not_ready", 4100).await?;
            let mut history =
                pb::history_client::HistoryClient::new(grpc::channel(&node.grpc).await?);
            let request = pb::PageRequest {
                topic: "news".to_owned(),
                ..pb::PageRequest::default()
            };
            let page = history.page(authorized(request, Some(&anna))?).await;
            ensure!(page.is_err_and(|status| status.code() == tonic::Code::Unavailable));

            expect_status(&publish_as(node, Some(operator)).await?, 200)?;
            hello(&node.edge, Some(operator)).await?;
        }

        let (edge, env) = (cluster.node(1), [("FANFARE_TOKEN", operator)]);
        let status = piped_with(edge, &["cluster", "status"], &env).await?;
        contains(&status.done()?.stdout, &["the cluster is held"])?;
        let nobody = piped(edge, RESUME).await?.exits(4)?;
        contains(&nobody.stderr, &["unauthenticated", "FANFARE_TOKEN"])?;
        let user = piped_with(edge, RESUME, &[("FANFARE_TOKEN", anna.as_str())]).await?;
        contains(&user.exits(4)?.stderr, &["forbidden"])?;
        // The command signs its own token only if the node asks for one.
        let secret = [("FANFARE_AUTH__SECRET", SECRET)];
        piped_with(edge, RESUME, &secret).await?.done()?;
        for (at, node) in cluster.nodes().iter().enumerate() {
            expect_status(&publish_as(node, Some(&anna)).await?, 200)?;
            ensure!(metric(cluster.ops(at), HELD).await? == 0.0);
        }
        Ok(())
    })
}

#[test]
fn one_adopted_directory_holds_a_cluster_whose_others_were_forgotten() -> Result<()> {
    Cluster::run(3, async |cluster| {
        let node = cluster.node(0);
        cluster.publish(0, "news", 1..=2).await?;
        let mut session = subscribe(Transport::Sse, node, "news", "earliest").await?;
        read_numbers(&mut session, 1..=2).await?;
        let running = adopt(&cluster.data(2)).await?.exits(2)?;
        contains(&running.stderr, &["in use by a running node"])?;
        let absent = adopt(&copy_of(cluster, 2)).await?.exits(2)?;
        contains(&absent.stderr, &["not the data directory"])?;

        cluster.act(2, Act::Stop).await?;
        contains(&adopt(&cluster.data(2)).await?.done()?.stderr, &["n1, n2"])?;
        start(cluster, 2..3).await?;
        ensure!(is_held(node).await?);
        succeeds(node, RESUME).await?;
        wait_for_ack(&node.edge, "news", "3", "3").await?;
        assert_eq!(gaps_and_texts(&mut session, "3").await?, ["data_loss", "3"]);
        Ok(())
    })
}
