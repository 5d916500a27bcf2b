//! Migrates an open cleartext cluster to authentication and TLS everywhere, and back, while its
//! clients keep running.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use fanfare_tests::certificates::Certificates;
use fanfare_tests::load::Traffic;
use fanfare_tests::process::{Process, Processes};
use fanfare_tests::tunnel::Tunnel;
use fanfare_tests::wait::until;
use serde_json::json;

use crate::support::{SECRET, command, in_temp_dir, load_plan, run_to_end, token, verify_contract};

const TIMEOUT: Duration = Duration::from_secs(300);
/// Messages a second. The load runs through twelve restarts, so its rate decides the CPU time.
const RATE: u64 = 30;

/// A node's stage in the migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// No tokens and no TLS, as in older releases.
    Open,
    /// Verifies tokens that are presented, and accepts both TLS and cleartext.
    Both,
    Closed,
}

struct World {
    certificates: Certificates,
    cluster: Processes,
    /// The binary for the open stage, or `None` for the current one.
    old: Option<PathBuf>,
}

impl World {
    fn settle(node: &mut Process, certificates: &Certificates, step: Step) {
        node.clear_env();
        node.env("FANFARE_SHUTDOWN__GRACE", "2s");
        node.open_to_all(step != Step::Closed);
        if step == Step::Open {
            return;
        }
        certificates.secure(node);
        node.env("FANFARE_AUTH__SECRET", SECRET);
        // Everything that these clients do is allowed with or without a token.
        for right in ["SUBSCRIBE", "PUBLISH", "HISTORY"] {
            node.env(format!("FANFARE_AUTH__ANONYMOUS__{right}"), ">");
        }
        let both = if step == Step::Both { "true" } else { "false" };
        for port in ["EDGE", "GRPC", "PEER"] {
            node.env(format!("FANFARE_{port}__CLEARTEXT"), both);
        }
    }

    /// Restarts the nodes one at a time, each once the cluster can tolerate it. `closed` means that
    /// some nodes require authentication before or after this step.
    async fn go(&mut self, traffic: &Traffic, step: Step, closed: bool) -> Result<()> {
        for at in 0..self.cluster.nodes.len() {
            self.wait_until_stable(traffic, closed).await?;
            let node = &mut self.cluster.nodes[at];
            node.stop(TIMEOUT).await?;
            Self::settle(node, &self.certificates, step);
            node.runs(self.old.clone().filter(|_| step == Step::Open));
            node.start_ready().await?;
        }
        self.wait_until_stable(traffic, closed).await
    }

    /// Waits until the cluster can lose any one node. Once some are closed, uses the operator's
    /// command.
    async fn wait_until_stable(&self, traffic: &Traffic, closed: bool) -> Result<()> {
        if !closed {
            // An older release may not report everything that the command needs.
            return until("a stable cluster", TIMEOUT, || traffic.ensure_stable()).await;
        }
        let node = &self.cluster.nodes[0];
        let mut command = command(&["cluster", "status", "--wait", "5m"])?;
        command.env("FANFARE_GRPC", format!("https://{}", node.node.grpc));
        command.env("FANFARE_CA", self.certificates.ca());
        let token = token("operator", json!({ "admin": true }));
        command.env("FANFARE_TOKEN", token);
        run_to_end(&mut command).await?.done().map(drop)
    }
}

#[test]
fn s80_a_cluster_is_closed_and_opened_again_under_load_and_no_client_is_refused() -> Result<()> {
    in_temp_dir(story)
}

async fn story(dir: &Path) -> Result<()> {
    let certificates = Certificates::make(&dir.join("certs"), &["n1", "n2", "n3"])?;
    // An older release, if given, can migrate and roll back too, because no feature level is
    // raised.
    let old = std::env::var_os("OLDER_RELEASE").map(PathBuf::from);
    let cluster = Processes::start_with(3, dir, 4, |node| node.runs(old.clone())).await?;
    let ca = std::fs::read_to_string(certificates.ca())?;
    let mut world = World {
        certificates,
        cluster,
        old,
    };
    let (mut nodes, mut ways) = (Vec::new(), Vec::new());
    for Process { node, .. } in &world.cluster.nodes {
        let (addresses, tunnels) = Tunnel::to_node(node, &ca).await?;
        nodes.push(addresses);
        ways.extend(tunnels);
    }
    let traffic = Traffic::start(&load_plan(RATE, 12, 12, 3), &nodes).await?;
    traffic.acks(100, TIMEOUT).await?;
    // Clients switch to TLS once all nodes accept both. Existing connections stay open.
    let steps = [
        (Step::Both, false, true),
        (Step::Closed, true, true),
        (Step::Both, true, false),
        (Step::Open, false, false),
    ];
    for (step, closed, tls) in steps {
        traffic.fault("restart", &format!("all, to be {step:?}"));
        world.go(&traffic, step, closed).await?;
        ways.iter().for_each(|way| way.speak_tls(tls));
        traffic.acks(100, TIMEOUT).await?;
    }
    verify_contract(traffic).await
}
