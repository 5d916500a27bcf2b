//! Behind each of the three proxies, other clients are still served while one client sends uploads
//! that are rejected, one disconnects during each upload, one waits for a position that never
//! comes, and a node is killed.

use anyhow::{Context as _, Result, bail, ensure};
use fanfare_tests::process::Processes;
use fanfare_tests::wait;
use fanfare_tests::wire::http::{self, HttpResponse};
use fanfare_tests::wire::plain::Plain;
use fanfare_tests::wire::session::Node;

use super::others::Proxy;
use super::{nginx, with_cluster};
use crate::support::{TIMEOUT, get_with, open_stream, publish_keyed};

/// Rounds of publishing and connecting that must all be served.
const ROUNDS: usize = 60;

fn story(program: &str, start: impl AsyncFnOnce(&[Node]) -> Result<Proxy>) -> Result<()> {
    with_cluster(program, 3, async |cluster| {
        let proxy = start(&cluster.endpoints()).await?;
        let survived = Box::pin(survive(cluster, &proxy, program)).await;
        survived.with_context(|| format!("{program}:\n{}", proxy.log()))
    })
}

async fn survive(cluster: &mut Processes, proxy: &Proxy, program: &str) -> Result<()> {
    let edge = proxy.endpoint.edge.as_str();
    let position = http::publish(edge, "others", "first").await?;
    long_request(edge).await?;
    let (epoch, _) = position.split_once('-').context("no position")?;
    let never = format!("/v1/poll?topic=others&min_position={epoch}-999999");
    tokio::select! { biased;
        wrong = async { tokio::try_join!(send_rejected_uploads(edge, true), waits(edge, &never, true), abort_uploads(edge)) } => {
            wrong?;
        }
        served = others(edge, ROUNDS) => served.context("while all nodes are up")?,
    }
    cluster.nodes.last_mut().context("no node")?.kill()?;
    tokio::select! { biased;
        wrong = async { tokio::try_join!(send_rejected_uploads(edge, false), waits(edge, &never, false), abort_uploads(edge)) } => {
            wrong?;
        }
        served = async {
            let has_left = || async {
                // Until its health checks fail, HAProxy tries the node first, and it then aborts
                // the requests that are doing so.
                ensure!(program != "haproxy" || proxy.log().contains("n3 is DOWN"), "n3 is up");
                others(edge, 5).await
            };
            wait::until("the proxy to leave the dead node", TIMEOUT, has_left).await?;
            others(edge, ROUNDS).await
        } => served.context("with a dead node")?,
    }
    Ok(())
}

/// A poll of 100 topics with long names passes, with a header as large as the largest token. (These nodes are open,
/// and would refuse a real one.)
async fn long_request(edge: &str) -> Result<()> {
    let topics = (0..100).map(|n| format!("topic=org.{n:036}.doc.{n:036}.comments.{n:036}"));
    let path = format!("/v1/poll?{}", topics.collect::<Vec<_>>().join("&"));
    let token = "x".repeat(16 << 10);
    let headers = [("x-token", token.as_str())];
    let polled = get_with(edge, &path, &headers).await?;
    ensure!(polled.status == 200, "{}: {}", polled.status, polled.text());
    Ok(())
}

/// Keeps sending photos to a topic that only accepts text. All are rejected.
async fn send_rejected_uploads(edge: &str, all_live: bool) -> Result<()> {
    let photo = vec![b'x'; 1_000_000];
    loop {
        let mut client = Plain::open(edge).await?;
        let refused = client
            .request("POST /v1/publish?topic=photos", "", &photo)
            .await;
        if all_live {
            let refused = refused.context("a photo")?;
            ensure!(refused.status == 413, "{}{}", refused.head, refused.body);
        }
    }
}

/// Polls for a position that is far away.
async fn waits(edge: &str, never: &str, all_live: bool) -> Result<()> {
    loop {
        let response = http::get(edge, never).await;
        if all_live {
            let response = response?;
            ensure!(
                response.status == 503,
                "{}: {}",
                response.status,
                response.text()
            );
        }
    }
}

/// Disconnects in the middle of each upload.
async fn abort_uploads(edge: &str) -> Result<()> {
    loop {
        let cut = async {
            let mut client = Plain::open(edge).await?;
            let publish = "POST /v1/publish?topic=cut";
            client.begin(publish, "", 60_000).await?;
            client.send(&[b'x'; 20_000]).await
        };
        // The proxy's reaction does not matter.
        drop::<Result<()>>(cut.await);
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
}

/// Runs the well-behaved clients for `rounds` rounds. Every response must come from a node.
async fn others(edge: &str, rounds: usize) -> Result<()> {
    for round in 0..rounds {
        let key = format!("{round}");
        let response = publish_keyed(edge, "others", &key, &key).await?;
        verify_from_node(&response)?;
        let path = "/v1/sse?topic=others&from=earliest";
        let stream = open_stream(edge, path, &[]).await?;
        ensure!(stream.status() == 200, "a stream: {}", stream.status());
    }
    Ok(())
}

/// Verifies that a response is from a node, which may report a missing leader, and not from the
/// proxy.
fn verify_from_node(response: &HttpResponse) -> Result<()> {
    if response.header("fanfare-request-id").is_empty() {
        bail!(
            "the proxy returned {}: {}",
            response.status,
            response.text()
        );
    }
    Ok(())
}

#[test]
fn behind_nginx_an_error_of_one_client_affects_no_other() -> Result<()> {
    story("nginx", async |nodes| {
        Ok(nginx::start(nodes, |shipped| shipped).await?.0)
    })
}

#[test]
fn behind_caddy_an_error_of_one_client_affects_no_other() -> Result<()> {
    story("caddy", Proxy::caddy)
}

#[test]
fn behind_haproxy_an_error_of_one_client_affects_no_other() -> Result<()> {
    story("haproxy", Proxy::haproxy)
}
