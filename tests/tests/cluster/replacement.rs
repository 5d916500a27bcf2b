//! A node loses its disk and is replaced by another, with the commands an operator would type; then
//! a node under the old name comes back as a new one.

use anyhow::{Result, ensure};
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::wire::session::Transport;

use super::disks::refused_start;
use super::membership::{holds, id, until};
use crate::support::{contains, piped, read_numbers, subscribe, succeeds};

#[test]
fn a_lost_node_is_replaced_and_its_name_used_again() -> Result<()> {
    let setup = Setup {
        spare: 1,
        shards: 4,
        ..Setup::of(3)
    };
    Cluster::run_with(setup, async |cluster| {
        let node = cluster.node(0);
        let refused = async |old: &str, new: &str, why: &str| {
            let output = piped(node, &["cluster", "replace", old, new]).await?;
            contains(&output.exits(4)?.stderr, &[why])
        };
        cluster.publish(0, "kept", 1..=20).await?;
        cluster.kill(1).await?;
        // Try the names in the wrong order, before the dead node has been detected.
        refused("n1", "n2", "n2 does not respond").await?;

        std::fs::remove_dir_all(cluster.data(1))?;
        let why = refused_start(cluster, 1).await?;
        contains(&why, &["has lost its data", "fanfare cluster replace n2"])?;
        cluster.kill(1).await?;
        cluster.publish(0, "kept", 21..=25).await?;
        refused("n2", "n4", "there is no node named n4").await?;

        cluster.start_node(3).await?;
        cluster.ready(3).await?;
        let done = succeeds(node, &["cluster", "replace", "n2", "n4", "--timeout", "5m"]).await?;
        contains(&done, &["n2 is removed for good"])?;
        let view = cluster.view_of(0).await?;
        let (old, successor) = (id(&view, "n2")?, id(&view, "n4")?);
        for row in &view.shards {
            ensure!(holds(row, successor) && !holds(row, old), "{row:?}");
        }
        let shown = succeeds(node, &["cluster", "status"]).await?;
        ensure!(!shown.contains(" gone "), "{shown}");
        let all = succeeds(node, &["cluster", "status", "--all"]).await?;
        contains(&all, &[" gone "])?;
        refused("n2", "n4", "already removed").await?;

        // The same machine, with its empty disk: from now on it is another node.
        cluster.start_node(1).await?;
        until(cluster, 0, "n1 to know the new n2", |view| {
            let named = view.nodes.iter().filter(|node| node.name == "n2");
            let ids: Vec<u64> = named.map(|node| node.id).collect();
            ensure!(ids.len() == 2 && ids[1] > successor, "{:?}", view.nodes);
            Ok(())
        })
        .await?;
        let mut session = subscribe(Transport::Sse, cluster.node(3), "kept", "earliest").await?;
        read_numbers(&mut session, 1..=25).await.map(drop)
    })
}
