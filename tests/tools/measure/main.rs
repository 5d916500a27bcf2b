//! `fanfare-measure`: measures memory, latency and recovery times of nodes that it starts.
//!
//! Where a measurement needs well-behaved load, it runs the engine of `fanfare bench` or the
//! recording clients of the load test.

mod abandoned;
mod abuse;
mod acks;
mod backend;
mod cost;
mod dialects;
mod edges;
mod floods;
mod headers;
mod idle;
mod idle_cluster;
mod idle_patterns;
mod inboxes;
mod loads;
mod members;
mod open_topics;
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

use abandoned::{AbandonedPlan, abandoned};
use abuse::{AbusePlan, abuse};
use acks::{AckPlan, acks};
use backend::{BackendPlan, backend};
use dialects::{DialectsPlan, dialects};
use edges::{EdgesPlan, edges};
use floods::{FloodsPlan, floods};
use headers::{HeadersPlan, headers};
use idle::{IdlePlan, idle};
use idle_cluster::{IdleClusterPlan, idle_cluster};
use idle_patterns::{IdlePatternsPlan, idle_patterns};
use inboxes::{
    CapacityPlan, CatchUpPlan, InboxesPlan, MovePlan, OneShardPlan, PatternCatchUpPlan,
    SnapshotsPlan, capacity, catch_up, inboxes, move_shard, one_shard, pattern_catch_up, snapshots,
};
use loads::{LoadsPlan, loads};
use members::{MembersPlan, members};
use open_topics::{OpenTopicsPlan, open_topics};
use patterns::{PatternsPlan, patterns};
use responses::{ResponsesPlan, responses};
use returns::{ReturnsPlan, returns};
use soak::{SoakPlan, soak};
use stalled::{StalledPlan, stalled};
use tenants::{NoisyTenantPlan, TenantsPlan, UsagePlan, noisy_tenant, tenants, usage};
use values::{ValuesPlan, values};

/// Measure performance on this machine. Build it with --profile dist for meaningful figures.
///
/// Examples:
///
///     fanfare-measure idle --subscribers 10000
///     fanfare-measure returns --tls
///     fanfare-measure acks --rate 1000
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
    Headers(HeadersPlan),
    Abuse(AbusePlan),
    Floods(FloodsPlan),
    Returns(ReturnsPlan),
    Acks(AckPlan),
    Backend(BackendPlan),
    Loads(LoadsPlan),
    Patterns(PatternsPlan),
    IdlePatterns(IdlePatternsPlan),
    Tenants(TenantsPlan),
    Usage(UsagePlan),
    NoisyTenant(NoisyTenantPlan),
    Dialects(DialectsPlan),
    IdleCluster(IdleClusterPlan),
    Members(MembersPlan),
    Edges(EdgesPlan),
    Inboxes(InboxesPlan),
    Capacity(CapacityPlan),
    OneShard(OneShardPlan),
    Move(MovePlan),
    CatchUp(CatchUpPlan),
    PatternCatchUp(PatternCatchUpPlan),
    Snapshots(SnapshotsPlan),
    Abandoned(AbandonedPlan),
    Responses(ResponsesPlan),
    OpenTopics(OpenTopicsPlan),
    Values(ValuesPlan),
    Soak(SoakPlan),
}

fn main() -> anyhow::Result<()> {
    let runtime = tokio::runtime::Runtime::new()?;
    let text = match Command::parse() {
        Command::Idle(plan) => runtime.block_on(idle(&plan))?,
        Command::Stalled(plan) => runtime.block_on(stalled(&plan))?,
        Command::Headers(plan) => runtime.block_on(headers(&plan))?,
        Command::Abuse(plan) => runtime.block_on(abuse(&plan))?,
        Command::Floods(plan) => runtime.block_on(floods(&plan))?,
        Command::Returns(plan) => runtime.block_on(returns(&plan))?,
        Command::Acks(plan) => runtime.block_on(acks(&plan))?,
        Command::Backend(plan) => runtime.block_on(backend(&plan))?,
        Command::Loads(plan) => runtime.block_on(loads(&plan))?,
        Command::Patterns(plan) => runtime.block_on(patterns(&plan))?,
        Command::IdlePatterns(plan) => runtime.block_on(idle_patterns(&plan))?,
        Command::Tenants(plan) => runtime.block_on(tenants(&plan))?,
        Command::Usage(plan) => runtime.block_on(usage(&plan))?,
        Command::NoisyTenant(plan) => runtime.block_on(noisy_tenant(&plan))?,
        Command::Dialects(plan) => runtime.block_on(dialects(&plan))?,
        Command::IdleCluster(plan) => runtime.block_on(idle_cluster(&plan))?,
        Command::Members(plan) => runtime.block_on(members(&plan))?,
        Command::Edges(plan) => runtime.block_on(edges(&plan))?,
        Command::Inboxes(plan) => runtime.block_on(inboxes(&plan))?,
        Command::Capacity(plan) => runtime.block_on(capacity(&plan))?,
        Command::OneShard(plan) => runtime.block_on(one_shard(&plan))?,
        Command::Move(plan) => runtime.block_on(move_shard(&plan))?,
        Command::CatchUp(plan) => runtime.block_on(catch_up(&plan))?,
        Command::PatternCatchUp(plan) => runtime.block_on(pattern_catch_up(&plan))?,
        Command::Snapshots(plan) => runtime.block_on(snapshots(&plan))?,
        Command::Abandoned(plan) => runtime.block_on(abandoned(&plan))?,
        Command::Responses(plan) => runtime.block_on(responses(&plan))?,
        Command::OpenTopics(plan) => runtime.block_on(open_topics(&plan))?,
        Command::Values(plan) => runtime.block_on(values(&plan))?,
        Command::Soak(plan) => runtime.block_on(soak(&plan))?,
    };
    writeln!(std::io::stdout(), "{text}")?;
    Ok(())
}

#[cfg(test)]
mod tests;
