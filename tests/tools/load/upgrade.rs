//! The rolling upgrade under load: nodes switch to the new binary one at a time, the feature level
//! is raised, and the old binary then refuses to start. Also checks backward compatibility.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_core::level::VALUE_AGES;
use fanfare_tests::load::{Operation, Operator, Plan, print_progress, status};
use fanfare_tests::process::{Process, binary};
use fanfare_tests::wait;
use fanfare_tests::wire::grpc::{self, pb};
use fanfare_tests::wire::http;

use super::actions;
use super::args::Args;
use super::gate::{ADVICE, Refusals, verify_no_presence, verify_presence};
use super::promises::{PublicNames, Release};

/// Runs all steps of the upgrade. No topic may change its epoch.
pub(super) async fn upgrade(operator: &mut Operator<'_>, args: &Args) -> Result<()> {
    let old = args.old_binary.clone();
    let old = old.context("`upgrade` needs --old-binary")?;
    let before = epochs(operator).await?;
    let old_names = match args.keeps_programs {
        true => Some(release(operator, &old).public_names().await?),
        false => None,
    };
    let refusals = Refusals::of(&operator.cluster.nodes[0].node).await?;
    verify_dry_run(operator).await?;
    let mut edge = operator.cluster.edge("e1")?;
    for at in 0..operator.cluster.nodes.len() {
        if at + 1 == operator.cluster.nodes.len() {
            start_early_edge(operator, &mut edge, &old).await?;
        }
        operator.cluster.nodes[at].runs(None);
        operator.restart_node(Operation::Upgrade, at).await?;
        actions::verify_refused(operator, &operator.cluster.nodes[at].node).await?;
        if let Some(old) = &refusals {
            verify_no_presence(operator, old, at + 1).await?;
        }
    }
    edge.ready().await?;
    let raised = raise(operator).await?;
    let poll = format!("/v1/poll?topic={}&from=earliest", Plan::topic(0));
    wait::until("a poll at the edge node", operator.limit(), || async {
        let page = http::get(&edge.node.edge, &poll).await?.json()?;
        ensure!(page["items"][0].is_object(), "{page}");
        Ok(())
    })
    .await?;
    edge.stop(operator.limit()).await?;
    // Each shard adopts the level through its own log entry, under load.
    operator.until_stable().await?;
    verify_presence(operator).await?;
    let after = epochs(operator).await?;
    ensure!(before == after, "epochs {before:?} became {after:?}");
    if let Some(old_names) = old_names {
        verify_compatible(operator, &old_names, &old).await?;
    }
    let last = operator.cluster.nodes.len() - 1;
    operator.cluster.nodes[last].runs(Some(old));
    if raised > 0 {
        operator.down(&operator.cluster.nodes[last].node, false);
        verify_start_fails(operator, last).await?;
        operator.cluster.nodes[last].runs(None);
        operator.cluster.nodes[last].start_ready().await?;
        operator.down(&operator.cluster.nodes[last].node, true);
        operator.until_stable().await?;
    } else {
        // Both binaries know the same levels, so a rollback is possible.
        operator.restart_node(Operation::Upgrade, last).await?;
        operator.cluster.nodes[last].runs(None);
        operator.restart_node(Operation::Upgrade, last).await?;
    }
    // This comes last, because a binary that merely knows the same level may lack them.
    Box::pin(actions::exercise(operator)).await?;
    let end = epochs(operator).await?;
    ensure!(before == end, "epochs {before:?} became {end:?}");
    Ok(())
}

/// Verifies that a dry run fails if the old nodes would ignore one of its rules.
async fn verify_dry_run(operator: &Operator<'_>) -> Result<()> {
    let status = operator.command(&["cluster", "status", "--json"]).await?;
    let status: serde_json::Value = serde_json::from_str(&status.stdout)?;
    let level = status["feature_level"].as_u64();
    if level.is_none_or(|level| level >= u64::from(VALUE_AGES)) {
        return Ok(());
    }
    let file = tempfile::NamedTempFile::new()?;
    let rules = "[[rule]]\npattern = 'locks.*'\nstate = 'own'\nvalue_age = '10s'";
    std::fs::write(&file, rules)?;
    let path = file.path().to_string_lossy();
    let args = ["topic", "apply", &path, "--dry-run"];
    let failure = operator.command(&args).await.err();
    let failure = format!("{:#}", failure.context("the dry run has passed")?);
    ensure!(failure.contains(ADVICE), "{failure}");
    print_progress("a dry run names the rule that the old nodes lack");
    Ok(())
}

/// Starts an edge node while one storage node still runs `old`. If that release has no edge
/// nodes, the edge node must say that it waits for it.
async fn start_early_edge(operator: &Operator<'_>, edge: &mut Process, old: &Path) -> Result<()> {
    edge.start()?;
    let help = std::process::Command::new(old)
        .args(["serve", "--help"])
        .output()?;
    if String::from_utf8_lossy(&help.stdout).contains("--role") {
        return Ok(());
    }
    let limit = operator.limit();
    wait::until("the edge node to name the old node", limit, || async {
        let why = http::get(&edge.ops, "/readyz").await?.text();
        ensure!(why.contains("runs an older release"), "{why}");
        Ok(())
    })
    .await
}

/// Verifies that nothing of the older release is missing, and that its CLI works with these
/// nodes.
async fn verify_compatible(
    operator: &Operator<'_>,
    old_names: &PublicNames,
    old: &Path,
) -> Result<()> {
    release(operator, old).verify_cli().await?;
    // Some metrics appear only after their first event.
    let binary = binary()?;
    let (limit, every) = (operator.limit(), Duration::from_secs(5));
    wait::until_every("the old release's names", limit, every, || async {
        let public_names = release(operator, &binary).public_names().await?;
        let missing = old_names.missing_from(&public_names);
        ensure!(missing.is_empty(), "missing: {missing:#?}");
        Ok(())
    })
    .await?;
    release(operator, &binary).clean_up().await
}

fn release<'b>(operator: &'b Operator<'_>, binary: &'b Path) -> Release<'b> {
    Release {
        binary,
        cluster: operator.cluster,
        limit: operator.limit(),
    }
}

/// Raises the level as far as the binary supports, and returns the number of steps.
async fn raise(operator: &Operator<'_>) -> Result<u32> {
    let mut raised = 0;
    loop {
        let output = operator.command(&["cluster", "upgrade", "--json"]).await?;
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
async fn verify_start_fails(operator: &mut Operator<'_>, at: usize) -> Result<()> {
    let limit = operator.limit();
    let node = &mut operator.cluster.nodes[at];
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
async fn epochs(operator: &Operator<'_>) -> Result<BTreeMap<String, u64>> {
    let endpoint = status::endpoints(operator.cluster);
    let endpoint = endpoint.first().context("no node is running")?;
    // Older binaries have short election timeouts, so a shard may briefly have no leader.
    let sample = wait::until("a sample of all topics", operator.limit(), || async {
        let mut admin = grpc::cluster_admin(endpoint).await?;
        let topics = (0..operator.plan.topics).map(Plan::topic).collect();
        anyhow::Ok(admin.sample(pb::SampleRequest { topics }).await?)
    })
    .await?;
    let samples = sample.into_inner().samples.into_iter();
    Ok(samples.map(|row| (row.topic, row.epoch)).collect())
}
