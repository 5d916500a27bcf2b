//! `fanfare-measure`: measures memory, latency and recovery times of nodes that it starts.
//!
//! Where a measurement needs well-behaved load, it runs the engine of `fanfare bench` or the
//! recording clients of the load test.

mod audience;
mod backend;
mod cost;
mod edges;
mod floods;
mod idle;
mod idle_cluster;
mod inboxes;
mod loads;
mod members;
mod patterns;
mod responses;
mod returns;
mod secured;
mod soak;
mod stalled;
mod stream;
mod tenants;
mod testbed;
mod values;

use std::io::Write as _;

use clap::Parser;

use audience::{AudiencePlan, ClientsPlan, audience, clients};
use backend::{BackendPlan, backend};
use edges::{EdgesPlan, edges};
use floods::{FloodsPlan, floods};
use idle::{IdlePlan, idle};
use idle_cluster::{IdleClusterPlan, idle_cluster};
use inboxes::{
    CapacityPlan, PatternCatchUpPlan, SnapshotsPlan, capacity, pattern_catch_up, snapshots,
};
use loads::{LoadsPlan, loads};
use members::{MembersPlan, members};
use patterns::{PatternsPlan, patterns};
use responses::{ResponsesPlan, responses};
use returns::{ReturnsPlan, returns};
use soak::{SoakPlan, soak};
use stalled::{StalledPlan, stalled};
use tenants::{NoisyTenantPlan, TenantsPlan, noisy_tenant, tenants};
use values::{ValuesPlan, values};

/// Measure performance on this machine. Build it with --profile dist for meaningful figures.
///
/// FANFARE_BIN names the binary of the nodes. Without the variable, a binary is built.
///
/// Examples:
///
///     fanfare-measure idle --subscribers 10000
///     fanfare-measure returns --tls
///     fanfare-measure audience --connections 100000
///     fanfare-measure floods --seconds 60 --only presence,patterns
///     fanfare-measure capacity --scale 0.1
///     fanfare-measure snapshots --topics 1000000
///     fanfare-measure values --topics 10000
///     fanfare-measure soak --seconds 300 --dir /tmp/soak
#[derive(Parser)]
#[command(name = "fanfare-measure", verbatim_doc_comment)]
enum Command {
    Idle(IdlePlan),
    Stalled(StalledPlan),
    Floods(FloodsPlan),
    Returns(ReturnsPlan),
    Backend(BackendPlan),
    Loads(LoadsPlan),
    Patterns(PatternsPlan),
    Tenants(TenantsPlan),
    NoisyTenant(NoisyTenantPlan),
    IdleCluster(IdleClusterPlan),
    Members(MembersPlan),
    Edges(EdgesPlan),
    Audience(AudiencePlan),
    #[command(hide = true)]
    AudienceClients(ClientsPlan),
    Capacity(CapacityPlan),
    PatternCatchUp(PatternCatchUpPlan),
    Snapshots(SnapshotsPlan),
    Responses(ResponsesPlan),
    Values(ValuesPlan),
    Soak(SoakPlan),
}

fn main() -> anyhow::Result<()> {
    let runtime = tokio::runtime::Runtime::new()?;
    let text = match Command::parse() {
        Command::Idle(plan) => runtime.block_on(idle(&plan))?,
        Command::Stalled(plan) => runtime.block_on(stalled(&plan))?,
        Command::Floods(plan) => runtime.block_on(floods(&plan))?,
        Command::Returns(plan) => runtime.block_on(returns(&plan))?,
        Command::Backend(plan) => runtime.block_on(backend(&plan))?,
        Command::Loads(plan) => runtime.block_on(loads(&plan))?,
        Command::Patterns(plan) => runtime.block_on(patterns(&plan))?,
        Command::Tenants(plan) => runtime.block_on(tenants(&plan))?,
        Command::NoisyTenant(plan) => runtime.block_on(noisy_tenant(&plan))?,
        Command::IdleCluster(plan) => runtime.block_on(idle_cluster(&plan))?,
        Command::Members(plan) => runtime.block_on(members(&plan))?,
        Command::Edges(plan) => runtime.block_on(edges(&plan))?,
        Command::Audience(plan) => runtime.block_on(audience(&plan))?,
        Command::AudienceClients(plan) => return clients(&plan),
        Command::Capacity(plan) => runtime.block_on(capacity(&plan))?,
        Command::PatternCatchUp(plan) => runtime.block_on(pattern_catch_up(&plan))?,
        Command::Snapshots(plan) => runtime.block_on(snapshots(&plan))?,
        Command::Responses(plan) => runtime.block_on(responses(&plan))?,
        Command::Values(plan) => runtime.block_on(values(&plan))?,
        Command::Soak(plan) => runtime.block_on(soak(&plan))?,
    };
    writeln!(std::io::stdout(), "{text}")?;
    Ok(())
}

#[cfg(test)]
mod tests;
