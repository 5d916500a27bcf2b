//! Runs every command of docs/operations.md and its related pages, in order, against local processes.
//! `world.rs` maps the hosts, ports, paths and services of the pages to this machine.

mod page;
mod world;

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use page::Page;
use world::World;

/// How long one block may take.
const BLOCK: Duration = Duration::from_secs(600);
/// The minimum number of blocks. Fewer mean that the pages were not parsed correctly.
const BLOCKS: usize = 15;
/// The page that creates the cluster. Each later page continues with that of the previous one.
const OPERATIONS: &str = include_str!("../../../../docs/operations.md");

#[test]
fn the_commands_for_authentication_do_what_the_pages_say() -> Result<()> {
    verify_pages(&[OPERATIONS, include_str!("../../../../docs/enable-auth.md")])
}

#[test]
fn the_commands_for_scaling_backups_and_incidents_do_what_the_pages_say() -> Result<()> {
    verify_pages(&[
        OPERATIONS,
        include_str!("../../../../docs/scaling.md"),
        include_str!("../../../../docs/backups.md"),
        include_str!("../../../../docs/incidents.md"),
        include_str!("../../../../docs/disk-incidents.md"),
        include_str!("../../../../docs/recovery.md"),
    ])
}

fn verify_pages(pages: &[&str]) -> Result<()> {
    let page = Page::read(pages)?;
    let shown = page.steps.len();
    ensure!(
        shown >= BLOCKS,
        "{shown} blocks: has the format of the page changed?"
    );
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let world = World::new(&page)?;
    for step in &page.steps {
        if let Some(lines) = &step.config {
            world.configure(lines)?;
            continue;
        }
        let output = runtime.block_on(world.run(&step.script, BLOCK));
        let place = || {
            format!(
                "line {}, section \"{}\":\n{}\n{}",
                step.line,
                step.heading,
                step.script,
                world.logs()
            )
        };
        let output = output.with_context(place)?;
        ensure!(
            output.code == Some(step.code),
            "{}\nexit code {} is expected of:\n{output}",
            place(),
            step.code
        );
        if let Some(line) = step.missing(&output.stdout) {
            anyhow::bail!(
                "{}\nthe page says `{line}`, which is not in:\n{output}",
                place()
            );
        }
    }
    Ok(())
}
