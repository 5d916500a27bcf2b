//! Monitors the memory use of the process. Near its limit, a node refuses work and has its history
//! trimmed, so that the system does not kill it.

mod budgets;
mod guard;

use fanfare_cluster::Cluster;
use fanfare_host::{MemoryUse, memory_use};

use super::base::NodeContext;
use crate::config::Config;
pub use budgets::Budgets;
use guard::{Decision, Guard};

/// The percentage of the limit below which recovery is logged. It is lower than the warning
/// threshold, so that a node that stays near its limit does not flood the log.
const RECOVERED_PERCENT: u64 = 85;

/// The limit changes only if the container is resized, so it is read at one measurement in this many.
const LIMIT_EVERY: u32 = 10;

/// Monitors memory use until the node stops. `cluster` is `None` on an edge node, which has no history.
pub(super) async fn watch(node: NodeContext, config: Config, cluster: Option<Cluster>) {
    // Some systems do not report memory use.
    let Some(mut memory) = memory_use() else {
        return;
    };
    if let Some(warning) = budgets::exceeding(&config, memory.most) {
        tracing::warn!("{warning}");
    }
    let mut budget = config.history.budget;
    let mut guard = Guard::new(budget);
    let (mut warned, mut tight) = (false, false);
    for round in (0..LIMIT_EVERY).cycle() {
        let decision = guard.measured(node.clock.now(), memory);
        apply(&node, memory, decision);
        if !decision.tight {
            node.ephemeral_topics.set_limit(u64::MAX);
        } else if !tight {
            let least = budgets::least_ephemeral_topics(memory.most);
            node.ephemeral_topics.stop_growth(least);
        }
        tight = decision.tight;
        warned = report(warned, decision.high, memory);
        if let Some(cluster) = cluster
            .as_ref()
            .filter(|_| decision.history_budget != budget)
        {
            change_budget(cluster, budget, decision.history_budget);
            budget = decision.history_budget;
        }
        node.clock.tick(decision.next).await;
        // A measurement fails while the process has no file descriptor left.
        let measured = if round == 0 {
            memory_use()
        } else {
            memory.refreshed()
        };
        memory = measured.unwrap_or(memory);
    }
}

fn apply(node: &NodeContext, MemoryUse { resident, most }: MemoryUse, decision: Decision) {
    let gauges = &node.metrics.gauges;
    gauges.memory.set(resident);
    gauges.memory_limit.set(most);
    gauges.history_budget.set(decision.history_budget);
    node.pressure.allow(decision.allowance);
    node.pressure.set(decision.high);
}

/// Logs when memory runs short and when it recovers. Returns whether the warning still applies.
fn report(warned: bool, high: bool, MemoryUse { resident, most }: MemoryUse) -> bool {
    let (mib, of) = (resident >> 20, most >> 20);
    if high && !warned {
        tracing::warn!(
            mib,
            of,
            "memory is almost full: new sessions are refused, and publishes may be. Lower the budgets \
             (`history.budget`, `edge.tail_bytes`, `edge.waiting_bytes`), or give the node more memory"
        );
        return true;
    }
    if warned && resident < most / 100 * RECOVERED_PERCENT {
        tracing::info!(mib, of, "memory is available again");
        return false;
    }
    warned
}

fn change_budget(cluster: &Cluster, from: u64, to: u64) {
    cluster.set_history_budget(to);
    let mib = to >> 20;
    match to < from {
        true => tracing::warn!(
            mib,
            "`history.budget` does not fit the memory limit and is lowered for now: the oldest messages are \
             dropped from the ephemeral topics of the shards that this node leads"
        ),
        false => tracing::info!(mib, "the history budget is raised again"),
    }
}
