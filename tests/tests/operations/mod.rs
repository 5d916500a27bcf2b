//! Runs every command of docs/operations.md and its related pages, in order, against local processes.
//! `world.rs` maps the hosts, ports, paths and services of the pages to this machine.

mod night;
mod page;
mod world;

use std::io::{self, Write as _};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use page::Page;
use world::World;

/// How long one block may take.
const BLOCK: Duration = Duration::from_secs(600);
/// The minimum number of blocks. Fewer mean that the pages were not parsed correctly.
const BLOCKS: usize = 30;
/// The pages in the order in which they run. Each continues with the cluster of the previous one.
const PAGES: [&str; 6] = [
    include_str!("../../../docs/operations.md"),
    include_str!("../../../docs/enable-auth.md"),
    include_str!("../../../docs/scaling.md"),
    include_str!("../../../docs/backups.md"),
    include_str!("../../../docs/incidents.md"),
    include_str!("../../../docs/disk-incidents.md"),
];

#[test]
fn every_command_of_the_page_does_what_the_page_says() {
    if let Err(why) = verify_pages() {
        panic!("{why:#}");
    }
}

fn verify_pages() -> Result<()> {
    let page = Page::read(&PAGES)?;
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
        let begun = Instant::now();
        let output = runtime.block_on(world.run(&step.script, BLOCK));
        let took = begun.elapsed().as_secs_f64();
        writeln!(
            io::stdout(),
            "{took:6.1} s  line {}, {}",
            step.line,
            step.heading
        )?;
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
