//! A starting node behind nginx, which has no active health checks. Publishes skip the node. It
//! gets its share of streams but not all of them, although it holds no connections.

use anyhow::{Result, ensure};
use fanfare_tests::process::Processes;
use fanfare_tests::wait;
use fanfare_tests::wire::http;
use fanfare_tests::wire::seen::Seen;
use fanfare_tests::wire::session::{Begin, Session, Transport};

use crate::proxy::nginx::Nginx;
use crate::proxy::{TEST_TIMEOUT, TIMEOUT, installed};

const TRIES: usize = 60;

#[test]
fn a_starting_node_behind_nginx_blocks_no_client() -> Result<()> {
    if !installed("nginx")? {
        return Ok(());
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async { tokio::time::timeout(TEST_TIMEOUT, story()).await })?
}

async fn story() -> Result<()> {
    let (of_cluster, of_other) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let cluster = Processes::start(3, of_cluster.path(), 4).await?;
    // This node is never initialized.
    let starting = Processes::uninitialized(1, of_other.path(), None)?;
    let behind = [&cluster.nodes[1], &cluster.nodes[2], &starting.nodes[0]];
    let behind = behind.map(|node| node.node.clone());
    wait::until("a connection to its port", TIMEOUT, || {
        http::get(&behind[2].edge, "/v1/ready")
    })
    .await?;
    let nginx = Nginx::start(&behind, |shipped| shipped).await?;

    let mut served = Vec::new();
    let begin = Begin::From("latest".to_owned());
    for _ in 0..TRIES {
        let mut page = Session::open(Transport::Sse, &nginx.endpoint, &["news"], &begin).await?;
        if let Some(Seen::Attached(_)) = page.next().await? {
            served.push(page);
        }
    }
    // About one try in three should be served; the margin allows for chance.
    ensure!(served.len() > TRIES / 10, "{} streams", served.len());

    let mut placed = 0;
    for n in 0..TRIES {
        let path = "/v1/publish?topic=news";
        let answer = http::post(&nginx.endpoint.edge, path, "text/plain", n.to_string()).await?;
        placed += usize::from(answer.status == 200);
    }
    // An election may fail a few publishes.
    ensure!(placed > TRIES * 9 / 10, "{placed} of {TRIES} were placed");
    Ok(())
}
