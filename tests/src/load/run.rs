//! A run on processes: starts the cluster, applies load and kills, waits for recovery, and checks.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use fanfare_checker::Trouble;

use super::clients::ENDLESS;
use super::operate::Operator;
use super::operation::Operations;
use super::pauses::pauses;
use super::plan::Plan;
use super::report::Outcome;
use super::traffic::Traffic;
use super::{print_progress, status};
use crate::process::{Process, Processes};
use crate::wait;
use crate::wire::session::Node;

/// Runs the plan on a new cluster and checks the result. Progress goes to stderr.
pub async fn run(plan: &Plan) -> Result<Outcome> {
    let own = tempfile::tempdir()?;
    let dir = plan.dir.as_deref().unwrap_or(own.path());
    let cluster = Processes::start(plan.nodes, dir, plan.shards).await?;
    let upgrade = async |_: &mut Operator<'_>| Err(anyhow!("only `fanfare-load` can upgrade"));
    run_on(plan, cluster, upgrade).await
}

/// Like [`run`], on a cluster that is ready. `upgrade` carries out the operation of that name.
pub async fn run_on(
    plan: &Plan,
    mut cluster: Processes,
    upgrade: impl AsyncFn(&mut Operator<'_>) -> Result<()>,
) -> Result<Outcome> {
    let mut edges = cluster.start_edges(plan.edges).await?;
    if plan.balanced {
        let limit = Duration::from_secs(plan.patience);
        wait::within(
            "balanced leaders",
            limit,
            status::until_balanced(&cluster, limit),
        )
        .await??;
    }
    let serving = if edges.is_empty() {
        &cluster.nodes
    } else {
        &edges
    };
    let nodes: Vec<Node> = serving.iter().map(|n| n.node.clone()).collect();
    let plan = &endless(plan);
    let traffic = Traffic::start(plan, &nodes).await?;
    let mut windows = Vec::new();
    match &plan.operations {
        Some(Operations(list)) => {
            let operator = Operator::new(plan, &mut cluster, &traffic);
            windows = operator.execute(list, upgrade).await?;
        }
        None => faults(plan, &mut cluster, &mut edges, &traffic).await?,
    }
    cluster.ready().await?;
    for edge in &edges {
        edge.ready().await?;
    }
    let (mut outcome, lines) = traffic.finish().await?;
    outcome.pauses = pauses(&lines, &windows, plan.shards);
    outcome.keeps_leaders = plan.balanced;
    Ok(outcome)
}

/// Removes the time limit from a plan whose operations determine when it ends.
fn endless(plan: &Plan) -> Plan {
    let mut plan = plan.clone();
    if plan.operations.is_some() {
        plan.seconds = ENDLESS.as_secs();
    }
    plan
}

/// Runs the load for its duration, and kills and restarts nodes at the planned times.
async fn faults(
    plan: &Plan,
    cluster: &mut Processes,
    edges: &mut [Process],
    traffic: &Traffic,
) -> Result<()> {
    let mut victim = None;
    let down = |process: &Process, over| {
        traffic.events().trouble(&process.node, Trouble::Down, over);
    };
    let mut tick = tokio::time::interval(Duration::from_secs(1));
    tick.tick().await;
    for second in 1..=plan.seconds {
        tick.tick().await;
        if plan.kill_at == Some(second) {
            let which = leads_most(cluster).await?;
            traffic.fault("kill", &cluster.nodes[which].name);
            down(&cluster.nodes[which], false);
            cluster.nodes[which].kill()?;
            victim = Some(which);
        }
        if let (true, Some(which)) = (plan.start_at == Some(second), victim) {
            traffic.fault("start", &cluster.nodes[which].name);
            cluster.nodes[which].start()?;
            down(&cluster.nodes[which], true);
        }
        if plan.kill_all_at == Some(second) {
            traffic.fault("kill", "all");
            cluster.nodes.iter().for_each(|node| down(node, false));
            cluster.kill_all()?;
            for node in &mut cluster.nodes {
                node.start()?;
                down(node, true);
            }
        }
        if let Some(every) = plan.kill_edges_every.filter(|every| second % *every == 0) {
            kill_edges(edges, second / every, traffic)?;
        }
        let (acks, messages) = (traffic.events().acks(), traffic.events().messages());
        let of = plan.seconds;
        print_progress(format!(
            "{second:>4}/{of} s   {acks} acks   {messages} messages"
        ));
    }
    Ok(())
}

/// Kills the third of the edge nodes whose turn it is in this round, and starts them again.
fn kill_edges(edges: &mut [Process], round: u64, traffic: &Traffic) -> Result<()> {
    let third = (1_u64..).zip(edges).filter(|(n, _)| n % 3 == round % 3);
    let mut third: Vec<_> = third.collect();
    for (_, edge) in &mut third {
        traffic.fault("kill", &edge.name);
        traffic.events().trouble(&edge.node, Trouble::Down, false);
        edge.kill()?;
    }
    for (n, edge) in third {
        if (n + round).is_multiple_of(2) {
            edge.rename(&format!("e{n}-{round}"));
        }
        edge.start()?;
        traffic.events().trouble(&edge.node, Trouble::Down, true);
    }
    Ok(())
}

/// Returns the index of the node that leads the most shards, according to the first node.
async fn leads_most(cluster: &Processes) -> Result<usize> {
    let status = status::fetch(std::slice::from_ref(&cluster.nodes[0].node.grpc)).await?;
    let led = |at: &usize| status.led_by(&cluster.nodes[*at].name).len();
    (0..cluster.nodes.len()).max_by_key(led).context("no node")
}
