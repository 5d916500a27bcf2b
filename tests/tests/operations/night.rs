//! A small version of `fanfare-load --operations`: planned operations under load, with the checker.

use std::time::Duration;

use anyhow::{Result, ensure};
use fanfare_tests::load::{Operation, Operations, Plan, run};

/// The timeout of the test.
const TEST_TIMEOUT: Duration = Duration::from_secs(900);

#[test]
fn a_node_comes_and_another_leaves_under_load_and_nothing_is_lost_or_repeated() -> Result<()> {
    let mut plan = Plan::story();
    (plan.topics, plan.streams) = (12, 3);
    (plan.rate, plan.subscribers) = (100, 24);
    plan.operations = Some(Operations(vec![
        Operation::Join,
        Operation::Drain,
        Operation::Remove,
        Operation::Transfer,
    ]));
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    let outcome =
        runtime.block_on(async { tokio::time::timeout(TEST_TIMEOUT, run(&plan)).await })??;
    ensure!(outcome.is_clean(), "{outcome}");
    // There is a baseline window, one per shard for transfers, and one for each other operation.
    ensure!(outcome.pauses.len() == 8, "{outcome}");
    Ok(())
}
