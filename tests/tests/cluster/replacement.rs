//! A node loses its disk and is replaced by another, with the commands an operator would type; then
//! a node under the old name comes back as a new one.

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::operator::fanfare;
use fanfare_tests::wait::until;
use fanfare_tests::wire::grpc;
use fanfare_tests::wire::http;

use crate::support::{TIMEOUT, contains, with_processes};

#[test]
fn a_lost_node_is_replaced_and_its_name_used_again() -> Result<()> {
    with_processes(async |cluster| {
        let edge = cluster.nodes[0].node.edge.clone();
        for n in 1..=20 {
            http::publish(&edge, "kept", &n.to_string()).await?;
        }

        cluster.nodes[1].kill()?;
        let others = [0, 2].map(|at| cluster.nodes[at].node.grpc.clone());
        let refused = async |args: &[&str], why: &str| {
            let output = fanfare(args, &others, TIMEOUT).await?.exits(4)?;
            contains(&output.stderr, &[why])
        };
        // Try the names in the wrong order, before the dead node has been detected.
        refused(&["cluster", "replace", "n1", "n2"], "n2 does not respond").await?;

        let node = &mut cluster.nodes[1];
        std::fs::remove_dir_all(node.data())?;
        node.start()?;
        let code = node.exited(TIMEOUT).await?;
        ensure!(code.is_some_and(|code| code != 0), "{code:?}");
        contains(
            &node.logged(),
            &["lost its data", "fanfare cluster replace n2"],
        )?;

        refused(
            &["cluster", "replace", "n2", "n4"],
            "there is no node named n4",
        )
        .await?;

        let new = cluster.add("n4")?;
        cluster.nodes[new].ready().await?;
        let args = ["cluster", "replace", "n2", "n4", "--timeout", "60s"];
        let done = fanfare(&args, &others, TIMEOUT).await?.done()?;
        ensure!(done.stdout.contains("n2 is removed for good"), "{done}");

        let now = grpc::view(&others[0]).await?;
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
        refused(&args, "already removed").await?;

        // The same machine, with its empty disk: from now on it is another node.
        cluster.nodes[1].start()?;
        cluster.nodes[1].ready().await?;
        until("n1 to know the new n2", TIMEOUT, || async {
            let now = grpc::view(&others[0]).await?;
            let alive = now.nodes.iter().filter(|node| node.name == "n2");
            let ids: Vec<u64> = alive.map(|node| node.id).collect();
            ensure!(ids.len() == 2 && ids[1] > successor, "{:?}", now.nodes);
            Ok(())
        })
        .await?;
        let edge = cluster.nodes[new].node.edge.clone();
        let kept = http::get(&edge, "/v1/poll?topic=kept&from=earliest&limit=100").await?;
        ensure!(kept.text().contains("20"), "{}", kept.text());
        Ok(())
    })
}
