//! A node loses its disk and is replaced by another, with the commands an operator would type; then
//! a node under the old name comes back as a new one.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::operator::fanfare;
use fanfare_tests::process::Processes;
use fanfare_tests::wire::grpc::pb::cluster_admin_client::ClusterAdminClient;
use fanfare_tests::wire::grpc::{self, pb};
use fanfare_tests::wire::http;

const TIMEOUT: Duration = Duration::from_secs(120);
const TEST_TIMEOUT: Duration = Duration::from_secs(600);

/// Returns the gRPC endpoints of the nodes at these indices.
fn endpoints(cluster: &Processes, at: &[usize]) -> Vec<String> {
    let endpoint = |at: &usize| cluster.nodes[*at].node.grpc.clone();
    at.iter().map(endpoint).collect()
}

async fn view(endpoint: &str) -> Result<pb::ClusterView> {
    let mut admin = ClusterAdminClient::new(grpc::channel(endpoint).await?);
    Ok(admin.get_view(pb::GetViewRequest {}).await?.into_inner())
}

#[test]
fn a_lost_node_is_replaced_and_its_name_used_again() -> Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    let story = async {
        let dir = tempfile::tempdir()?;
        let mut cluster = Processes::start(3, dir.path(), 4).await?;
        let edge = cluster.nodes[0].node.edge.clone();
        for n in 1..=20 {
            http::publish(&edge, "kept", &n.to_string()).await?;
        }

        cluster.nodes[1].kill()?;
        let others = endpoints(&cluster, &[0, 2]);
        // Try the names in the wrong order, before the dead node has been detected.
        let reversed = fanfare(&["cluster", "replace", "n1", "n2"], &others, TIMEOUT).await?;
        ensure!(reversed.code == Some(4), "{reversed}");
        ensure!(
            reversed.stderr.contains("n2 does not respond"),
            "{reversed}"
        );

        let node = &mut cluster.nodes[1];
        std::fs::remove_dir_all(node.data())?;
        node.start()?;
        let code = node.exited(TIMEOUT).await?;
        ensure!(code.is_some_and(|code| code != 0), "{code:?}");
        let log_tail = node.tail();
        ensure!(
            log_tail.contains("fanfare cluster replace n2"),
            "{log_tail}"
        );

        let early = fanfare(&["cluster", "replace", "n2", "n4"], &others, TIMEOUT).await?;
        ensure!(early.code == Some(4), "{early}");
        ensure!(
            early.stderr.contains("there is no node named n4"),
            "{early}"
        );

        let new = cluster.add("n4")?;
        cluster.nodes[new].ready().await?;
        let args = ["cluster", "replace", "n2", "n4", "--timeout", "60s"];
        let done = fanfare(&args, &others, TIMEOUT).await?.done()?;
        ensure!(done.stdout.contains("n2 is removed for good"), "{done}");

        let now = view(&others[0]).await?;
        let id = |name: &str| now.nodes.iter().find(|n| n.name == name).map(|n| n.id);
        let (old, successor) = (id("n2").context("n2")?, id("n4").context("n4")?);
        for row in &now.shards {
            let on: Vec<u64> = row.replicas.iter().map(|r| r.node).collect();
            ensure!(on.contains(&successor) && !on.contains(&old), "{row:?}");
        }
        for (args, tells) in [
            (&["cluster", "status"][..], false),
            (&["cluster", "status", "--all"][..], true),
        ] {
            let shown = fanfare(args, &others, TIMEOUT).await?.done()?;
            ensure!(shown.stdout.contains(" gone ") == tells, "{shown}");
        }
        let again = fanfare(&args, &others, TIMEOUT).await?;
        ensure!(again.code == Some(4), "{again}");
        ensure!(again.stderr.contains("already removed"), "{again}");

        // The same machine, with its empty disk: from now on it is another node.
        cluster.nodes[1].start()?;
        cluster.nodes[1].ready().await?;
        let now = view(&others[0]).await?;
        let alive = now.nodes.iter().filter(|node| node.name == "n2");
        let ids: Vec<u64> = alive.map(|node| node.id).collect();
        ensure!(ids.len() == 2 && ids[1] > successor, "{:?}", now.nodes);
        let edge = cluster.nodes[new].node.edge.clone();
        let kept = http::get(&edge, "/v1/poll?topic=kept&from=earliest&limit=100").await?;
        ensure!(kept.text().contains("20"), "{}", kept.text());
        Ok(())
    };
    runtime.block_on(async { tokio::time::timeout(TEST_TIMEOUT, story).await })?
}
