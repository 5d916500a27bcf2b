//! A cluster with TLS on every port except `ops`, and tunnels for cleartext clients.

use std::path::Path;

use anyhow::Result;

use crate::certificates::Certificates;
use crate::process::Processes;
use crate::tunnel::{InnerProtocol, Tunnel};
use crate::wire::session::Node;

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
        let edge = Tunnel::open(&node.node.edge, InnerProtocol::Http1, &ca).await?;
        let grpc = Tunnel::open(&node.node.grpc, InnerProtocol::Http2, &ca).await?;
        let name = node.name.clone();
        let ports = ["EDGE", "GRPC"].map(|port| certificates.port(port, &name));
        let files = ports.into_iter().flatten().chain(certificates.peer(&name));
        files.for_each(|(key, value)| node.env(&key, &value));
        for (port, way) in [("EDGE", &edge), ("GRPC", &grpc)] {
            way.speak_tls(true);
            node.env(
                &format!("FANFARE_{port}__ADVERTISE"),
                way.address().as_ref(),
            );
        }
        node.node = Node {
            edge: edge.address(),
            grpc: grpc.address(),
        };
        ways.extend([edge, grpc]);
        node.start()?;
    }
    cluster.init(shards).await?;
    cluster.ready().await?;
    Ok((cluster, ways))
}
