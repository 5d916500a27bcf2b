//! A starting node behind nginx, which has no active health checks. Publishes skip the node. It
//! gets its share of streams but not all of them, although it holds no connections.

use anyhow::{Result, ensure};
use fanfare_tests::process::Processes;
use fanfare_tests::wait;
use fanfare_tests::wire::http;
use fanfare_tests::wire::seen::Seen;
use fanfare_tests::wire::session::Transport;

use super::{nginx, with_cluster};
use crate::support::{TIMEOUT, post_text, subscribe};

const TRIES: usize = 60;

#[test]
fn a_starting_node_behind_nginx_blocks_no_client() -> Result<()> {
    with_cluster("nginx", 3, story)
}

async fn story(cluster: &mut Processes) -> Result<()> {
    let of_other = tempfile::tempdir()?;
    // This node is never initialized.
    let starting = Processes::prepared(1, of_other.path(), |_| {})?;
    let behind = [&cluster.nodes[1], &cluster.nodes[2], &starting.nodes[0]];
    let behind = behind.map(|node| node.node.clone());
    wait::until("a connection to its port", TIMEOUT, || {
        http::get(&behind[2].edge, "/v1/ready")
    })
    .await?;
    let (nginx, _) = nginx::start(&behind, |shipped| shipped).await?;

    let mut served = Vec::new();
    for _ in 0..TRIES {
        let mut page = subscribe(Transport::Sse, &nginx.endpoint, "news", "latest").await?;
        if let Some(Seen::Attached(_)) = page.next().await? {
            served.push(page);
        }
    }
    // About one try in three should be served; the margin allows for chance.
    ensure!(served.len() > TRIES / 10, "{} streams", served.len());

    let mut placed = 0;
    for n in 0..TRIES {
        let response = post_text(&nginx.endpoint.edge, "topic=news", &n.to_string()).await?;
        placed += usize::from(response.status == 200);
    }
    // An election may fail a few publishes.
    ensure!(placed > TRIES * 9 / 10, "{placed} of {TRIES} were placed");
    Ok(())
}
