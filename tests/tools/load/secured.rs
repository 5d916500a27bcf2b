//! A cluster with TLS on every port except `ops`, and tunnels for cleartext clients.

use std::path::Path;

use anyhow::Result;
use fanfare_tests::certificates::Certificates;
use fanfare_tests::process::Processes;
use fanfare_tests::tunnel::Tunnel;

/// Starts the cluster. The nodes' addresses are those of the tunnels, which work until dropped.
pub async fn start(count: usize, dir: &Path, shards: u32) -> Result<(Processes, Vec<Tunnel>)> {
    let mut cluster = Processes::laid_out(count, dir)?;
    let names: Vec<&str> = cluster
        .nodes
        .iter()
        .map(|node| node.name.as_str())
        .collect();
    let certificates = Certificates::make(&dir.join("certificates"), &names)?;
    let ca = std::fs::read_to_string(certificates.ca())?;
    let mut ways = Vec::new();
    for node in &mut cluster.nodes {
        let (addresses, tunnels) = Tunnel::to_node(&node.node, &ca).await?;
        certificates.secure(node);
        for (port, way) in ["EDGE", "GRPC"].into_iter().zip(&tunnels) {
            way.speak_tls(true);
            node.env(format!("FANFARE_{port}__ADVERTISE"), way.address());
        }
        node.node = addresses;
        ways.extend(tunnels);
        node.start()?;
    }
    Ok((cluster.initialized(shards).await?, ways))
}
