//! The containers of the edge nodes, and their faults.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use fanfare_tests::wait;
use fanfare_tests::wire::http;
use fanfare_tests::wire::session::Node;

use super::docker::run;
use super::fault::Fault;

/// Among the targets of faults, edge nodes are numbered from here on.
pub(super) const FIRST_TARGET: usize = 100;
const TIMEOUT: Duration = Duration::from_secs(30);

/// One edge node.
#[derive(Clone, Debug)]
pub(super) struct EdgeContainer {
    pub(super) name: String,
    /// Its endpoints, on the clients' network.
    pub(super) node: Node,
    /// Its address on the peers' network.
    peer: String,
    /// Whether it has no fault.
    pub(super) healthy: bool,
}

impl EdgeContainer {
    /// Returns the edge nodes of the compose file.
    pub(super) fn all() -> Vec<Self> {
        let edge = |n| Self {
            name: format!("e{n}"),
            node: Node {
                edge: format!("172.31.0.2{n}:8080"),
                grpc: format!("172.31.0.2{n}:9090"),
            },
            peer: format!("172.30.0.2{n}"),
            healthy: true,
        };
        (1..=2).map(edge).collect()
    }

    /// Returns true if the node says that it is ready, and an error if it does not respond.
    pub(super) async fn is_ready(&self) -> Result<bool> {
        let request = http::get(&self.node.edge, "/v1/ready");
        let response = wait::within(&self.name, Duration::from_secs(2), request).await??;
        Ok(response.status.is_success())
    }

    /// Injects a fault, and waits until the node no longer says that it is ready.
    pub(super) async fn inject(&mut self, fault: Fault) -> Result<()> {
        self.healthy = false;
        let command: &[&str] = match fault {
            Fault::KillEdge => &["kill", "--signal", "KILL"],
            Fault::PauseEdge => &["pause"],
            Fault::PartEdge => &["network", "disconnect", "peers"],
            _ => bail!("{fault} is not a fault of an edge node"),
        };
        run("docker", &[command, &[&self.name]].concat()).await?;
        let every = Duration::from_millis(200);
        wait::until_every("the edge node to be unready", TIMEOUT, every, || async {
            ensure!(!self.is_ready().await.unwrap_or(false), "it is ready");
            Ok(())
        })
        .await
    }

    /// Reverts a fault.
    pub(super) async fn revert(&mut self, fault: Fault) -> Result<()> {
        let command: &[&str] = match fault {
            Fault::KillEdge => &["start"],
            Fault::PauseEdge => &["unpause"],
            Fault::PartEdge => &["network", "connect", "--ip", &self.peer, "peers"],
            _ => bail!("{fault} is not a fault of an edge node"),
        };
        run("docker", &[command, &[&self.name]].concat()).await?;
        self.healthy = true;
        Ok(())
    }
}
