//! Migrates an open cleartext cluster to authentication and TLS everywhere, and back, while its
//! clients keep running.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use fanfare_tests::certificates::Certificates;
use fanfare_tests::load::{Plan, Traffic};
use fanfare_tests::operator::run_with_timeout;
use fanfare_tests::process::{Process, Processes, binary};
use fanfare_tests::tunnel::{InnerProtocol, Tunnel};
use fanfare_tests::wait::{until, within};
use fanfare_tests::wire::session::Node;

use super::SECRET;

const TIMEOUT: Duration = Duration::from_secs(300);
const TEST_TIMEOUT: Duration = Duration::from_secs(1_800);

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
    dir: PathBuf,
    certificates: Certificates,
    cluster: Processes,
    /// The binary for the open stage, or `None` for the current one.
    old: Option<PathBuf>,
}

impl World {
    fn settle(node: &mut Process, certificates: &Certificates, step: Step) {
        let name = node.name.clone();
        let ports = ["EDGE", "GRPC"].map(|port| certificates.port(port, &name));
        let files = ports.into_iter().flatten().chain(certificates.peer(&name));
        let secret = ("FANFARE_AUTH__SECRET".to_owned(), SECRET.into());
        // Everything that these clients do is allowed with or without a token.
        let all = ["SUBSCRIBE", "PUBLISH", "HISTORY"];
        let all = all.map(|right| (format!("FANFARE_AUTH__ANONYMOUS__{right}"), ">".into()));
        node.clear_env();
        node.open_to_all(step != Step::Closed);
        if step == Step::Open {
            return;
        }
        for (key, value) in files.chain([secret]).chain(all) {
            node.env(&key, &value);
        }
        let both = if step == Step::Both { "true" } else { "false" };
        for port in ["EDGE", "GRPC", "PEER"] {
            node.env(&format!("FANFARE_{port}__CLEARTEXT"), Path::new(both));
        }
    }

    /// Restarts the nodes one at a time, each once the cluster can tolerate it. `closed` means that
    /// some nodes require authentication before or after this step.
    async fn go(&mut self, traffic: &Traffic, step: Step, closed: bool) -> Result<()> {
        for at in 0..self.cluster.nodes.len() {
            self.calm(traffic, closed).await?;
            let node = &mut self.cluster.nodes[at];
            node.signal("TERM")?;
            let code = node.exited(TIMEOUT).await?;
            ensure!(
                code == Some(0),
                "{} ended with {code:?}:\n{}",
                node.name,
                node.tail()
            );
            Self::settle(node, &self.certificates, step);
            node.runs(self.old.clone().filter(|_| step == Step::Open));
            node.start()?;
            node.ready().await?;
        }
        self.calm(traffic, closed).await
    }

    /// Waits until the cluster can lose any one node. Once some are closed, uses the operator's
    /// command.
    async fn calm(&self, traffic: &Traffic, closed: bool) -> Result<()> {
        if !closed {
            // An older release may not report everything that the command needs.
            return until("calm", TIMEOUT, || traffic.ensure_stable()).await;
        }
        let node = &self.cluster.nodes[0];
        let mut command = std::process::Command::new(binary()?);
        command.args(["cluster", "status", "--wait", "5m"]);
        command.env("FANFARE_GRPC", format!("https://{}", node.node.grpc));
        command.env("FANFARE_CA", self.certificates.ca());
        let token = super::token("operator", serde_json::json!({ "admin": true }));
        command.env("FANFARE_TOKEN", token);
        let output = run_with_timeout(
            command,
            "fanfare cluster status --wait 5m",
            TIMEOUT + TIMEOUT,
        )
        .await?;
        output.done().map(drop)
    }
}

#[test]
fn s80_a_cluster_is_closed_and_opened_again_under_load_and_no_client_is_refused() -> Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async { within("the story", TEST_TIMEOUT, story()).await? })
}

async fn story() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let certificates = Certificates::make(&dir.path().join("certs"), &["n1", "n2", "n3"])?;
    // An older release, if given, can migrate and roll back too, because no feature level is
    // raised.
    let old = std::env::var_os("OLDER_RELEASE").map(PathBuf::from);
    let cluster = Processes::start_with(3, dir.path(), 4, old.clone()).await?;
    let ca = std::fs::read_to_string(certificates.ca())?;
    let mut world = World {
        dir: dir.path().to_owned(),
        certificates,
        cluster,
        old,
    };
    let (mut nodes, mut ways) = (Vec::new(), Vec::new());
    for Process { node, .. } in &world.cluster.nodes {
        let edge = Tunnel::open(&node.edge, InnerProtocol::Http1, &ca).await?;
        let grpc = Tunnel::open(&node.grpc, InnerProtocol::Http2, &ca).await?;
        nodes.push(Node {
            edge: edge.address(),
            grpc: grpc.address(),
        });
        ways.extend([edge, grpc]);
    }
    let mut plan = Plan::story();
    (plan.topics, plan.streams) = (12, 3);
    (plan.rate, plan.subscribers) = (100, 24);
    let traffic = Traffic::start(&plan, &nodes).await?;
    traffic.acks(200, TIMEOUT).await?;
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
        traffic.acks(200, TIMEOUT).await?;
    }
    let (outcome, _) = traffic.finish().await?;
    ensure!(
        outcome.is_clean(),
        "{outcome}\nlogs: {}",
        world.dir.display()
    );
    Ok(())
}
