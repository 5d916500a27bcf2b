//! A small version of `fanfare-load --operations`: planned operations under load, with the checker.

use anyhow::{Result, ensure};
use fanfare_tests::load::{Operation, Operations, run};

use crate::support::{in_temp_dir, load_plan};

#[test]
fn a_node_comes_and_another_leaves_under_load_and_nothing_is_lost_or_repeated() -> Result<()> {
    let mut plan = load_plan(100, 12, 12, 3);
    plan.operations = Some(Operations(vec![
        Operation::Join,
        Operation::Drain,
        Operation::Remove,
        Operation::Transfer,
    ]));
    in_temp_dir(async |dir| {
        plan.dir = Some(dir.to_owned());
        let outcome = run(&plan).await?;
        ensure!(outcome.is_clean(), "{outcome}");
        // There is a baseline window, one per shard for transfers, and one for each other operation.
        ensure!(outcome.pauses.len() == 8, "{outcome}");
        Ok(())
    })
}
