//! The rolling upgrade under load: nodes switch to the new binary one at a time, the feature level
//! is raised, and the old binary then refuses to start. Also checks backward compatibility.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::gate::Refusals;
use super::operate::Operator;
use super::operation::Operation;
use super::plan::Plan;
use super::promises::{PublicNames, Release};
use super::{print_progress, status};
use crate::process::{Process, binary};
use crate::wait;
use crate::wire::grpc::pb::cluster_admin_client::ClusterAdminClient;
use crate::wire::grpc::{self, pb};
use crate::wire::http;

impl Operator<'_> {
    /// Runs all steps of the upgrade. No topic may change its epoch.
    pub(super) async fn upgrade(&mut self) -> Result<()> {
        let old = self.plan.old_binary.clone();
        let old = old.context("`upgrade` needs --old-binary")?;
        let before = self.epochs().await?;
        let old_names = match self.plan.keeps_programs {
            true => Some(self.release(&old).public_names().await?),
            false => None,
        };
        let refusals = Refusals::of(&self.cluster.nodes[0].node).await?;
        let mut edge = self.cluster.edge("e1")?;
        for at in 0..self.cluster.nodes.len() {
            if at + 1 == self.cluster.nodes.len() {
                self.start_early_edge(&mut edge, &old).await?;
            }
            self.cluster.nodes[at].runs(None);
            self.restart_node(Operation::Upgrade, at).await?;
            if let Some(old) = &refusals {
                self.verify_no_presence(old, at + 1).await?;
            }
        }
        edge.ready().await?;
        let raised = self.raise().await?;
        let poll = format!("/v1/poll?topic={}&from=earliest", Plan::topic(0));
        wait::until("a poll at the edge node", self.limit(), || async {
            let page = http::get(&edge.node.edge, &poll).await?.json()?;
            ensure!(page["items"][0].is_object(), "{page}");
            Ok(())
        })
        .await?;
        edge.stop(self.limit()).await?;
        // Each shard adopts the level through its own log entry, under load.
        self.until_stable().await?;
        self.verify_presence().await?;
        let after = self.epochs().await?;
        ensure!(before == after, "epochs {before:?} became {after:?}");
        if let Some(old_names) = old_names {
            self.verify_compatible(&old_names, &old).await?;
        }
        let last = self.cluster.nodes.len() - 1;
        self.cluster.nodes[last].runs(Some(old));
        if raised > 0 {
            self.down(&self.cluster.nodes[last].node, false);
            self.verify_start_fails(last).await?;
            self.cluster.nodes[last].runs(None);
            self.cluster.nodes[last].start()?;
            self.cluster.nodes[last].ready().await?;
            self.down(&self.cluster.nodes[last].node, true);
            self.until_stable().await?;
        } else {
            // Both binaries know the same levels, so a rollback is possible.
            self.restart_node(Operation::Upgrade, last).await?;
            self.cluster.nodes[last].runs(None);
            self.restart_node(Operation::Upgrade, last).await?;
        }
        let end = self.epochs().await?;
        ensure!(before == end, "epochs {before:?} became {end:?}");
        Ok(())
    }

    /// Starts an edge node while one storage node still runs `old`. If that release has no edge
    /// nodes, the edge node must say that it waits for it.
    async fn start_early_edge(&self, edge: &mut Process, old: &Path) -> Result<()> {
        edge.start()?;
        let help = std::process::Command::new(old)
            .args(["serve", "--help"])
            .output()?;
        if String::from_utf8_lossy(&help.stdout).contains("--role") {
            return Ok(());
        }
        wait::until(
            "the edge node to name the old node",
            self.limit(),
            || async {
                let why = http::get(&edge.ops, "/readyz").await?.text();
                ensure!(why.contains("runs an older release"), "{why}");
                Ok(())
            },
        )
        .await
    }

    /// Verifies that nothing of the older release is missing, and that its CLI works with these
    /// nodes.
    async fn verify_compatible(&self, old_names: &PublicNames, old: &Path) -> Result<()> {
        self.release(old).verify_cli().await?;
        // Some metrics appear only after their first event.
        let binary = binary()?;
        let every = Duration::from_secs(5);
        wait::until_every("the old release's names", self.limit(), every, || async {
            let public_names = self.release(&binary).public_names().await?;
            let missing = old_names.missing_from(&public_names);
            ensure!(missing.is_empty(), "missing: {missing:#?}");
            Ok(())
        })
        .await?;
        self.release(&binary).clean_up().await
    }

    fn release<'b>(&'b self, binary: &'b Path) -> Release<'b> {
        Release {
            binary,
            cluster: self.cluster,
            limit: self.limit(),
        }
    }

    /// Raises the level as far as the binary supports, and returns the number of steps.
    async fn raise(&self) -> Result<u32> {
        let mut raised = 0;
        loop {
            let output = self.command(&["cluster", "upgrade", "--json"]).await?;
            let json: serde_json::Value = serde_json::from_str(&output.stdout)?;
            if json["raised"] != true {
                ensure!(json["level"] == json["known"], "{output}");
                break;
            }
            raised += 1;
        }
        print_progress(format!("the feature level was raised by {raised}"));
        Ok(raised)
    }

    /// Stops a node gracefully and verifies that it exits with an error when it is started again.
    async fn verify_start_fails(&mut self, at: usize) -> Result<()> {
        let limit = self.limit();
        let node = &mut self.cluster.nodes[at];
        node.signal("TERM")?;
        node.exited(limit).await?;
        node.start()?;
        let code = node.exited(limit).await?;
        ensure!(
            code.is_some_and(|code| code != 0),
            "the older binary exited with {code:?}:\n{}",
            node.tail()
        );
        let why = node.tail();
        let why = why.lines().last().unwrap_or_default();
        print_progress(format!("the older binary does not start: {why}"));
        Ok(())
    }

    /// The epoch of each topic of the load.
    async fn epochs(&self) -> Result<BTreeMap<String, u64>> {
        let endpoint = status::endpoints(self.cluster);
        let endpoint = endpoint.first().context("no node is running")?;
        // Older binaries have short election timeouts, so a shard may briefly have no leader.
        let sample = wait::until("a sample of all topics", self.limit(), || async {
            let mut admin = ClusterAdminClient::new(grpc::channel(endpoint).await?);
            let topics = (0..self.plan.topics).map(Plan::topic).collect();
            anyhow::Ok(admin.sample(pb::SampleRequest { topics }).await?)
        })
        .await?;
        let samples = sample.into_inner().samples.into_iter();
        Ok(samples.map(|row| (row.topic, row.epoch)).collect())
    }
}
