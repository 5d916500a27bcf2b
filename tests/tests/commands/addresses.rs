//! Which port of a node each command uses, and the error for a wrong one.

use anyhow::{Result, ensure};
use fanfare_tests::cluster::Cluster;

use crate::support::{contains, fanfare, piped, run_to_end};

#[test]
fn a_message_is_published_over_http_if_only_the_edge_is_configured() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let mut command = fanfare(cluster.node(0), &["pub", "news", "hello"])?;
        let output = run_to_end(command.env_remove("FANFARE_GRPC")).await?;
        ensure!(output.done()?.stdout.ends_with("-1\n"));
        Ok(())
    })
}

#[test]
fn an_edge_address_used_as_a_grpc_endpoint_is_reported() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        let edge = format!("--grpc=http://{}", node.edge);
        for command in [
            ["pub", "news", "hello", &edge].as_slice(),
            &["topic", "list", &edge],
        ] {
            let output = piped(node, command).await?;
            ensure!(output.code != Some(0), "{output}");
            contains(&output.stderr, &["gRPC address"])?;
        }
        Ok(())
    })
}
