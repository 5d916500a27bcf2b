//! A real process whose disk fails a sync: the node exits, its shards get new leaders, and after a
//! restart it has everything that it acknowledged. With a wiped disk it exits again.

#![cfg(target_os = "linux")]

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use fanfare_tests::load::Traffic;
use fanfare_tests::process::Processes;

use crate::support::{TIMEOUT, contains, in_temp_dir, load_plan, verify_contract};

/// Builds the preload library in `dir`. Rust needs a C compiler anyway, to link.
fn shim(dir: &Path) -> Result<PathBuf> {
    let (source, built) = (dir.join("failing_sync.c"), dir.join("failing_sync.so"));
    std::fs::write(&source, include_str!("failing_sync.c"))?;
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", "-o"]);
    compiler.arg(&built).arg(&source).arg("-ldl");
    ensure!(compiler.status()?.success(), "the library does not build");
    Ok(built)
}

#[test]
fn a_node_whose_disk_fails_to_sync_exits_and_the_others_continue() -> Result<()> {
    in_temp_dir(async |dir| {
        let shim = shim(dir)?;
        let mut cluster = Processes::start(3, dir, 4).await?;
        let fails = dir.join("fails");
        let node = &mut cluster.nodes[0];
        node.kill()?;
        node.env("LD_PRELOAD", &shim);
        node.env("FAILING_SYNC", &fails);
        node.start_ready().await?;

        let traffic = Traffic::start(&load_plan(100, 12, 12, 3), &cluster.endpoints()).await?;
        traffic.acks(100, TIMEOUT).await?;
        let node = &mut cluster.nodes[0];
        traffic.fault("fsync fails", &node.name);
        std::fs::write(&fails, "")?;
        let code = node.exited(TIMEOUT).await?;
        ensure!(code.is_some_and(|code| code != 0), "exit code {code:?}");
        contains(
            &node.logged(),
            &["the node stops", "fanfare cluster replace"],
        )?;
        traffic.acks(100, TIMEOUT).await?;
        // While syncs fail, the node exits again with the same error.
        node.start()?;
        let again = node.exited(TIMEOUT).await?;
        ensure!(again.is_some_and(|code| code != 0), "exit code {again:?}");
        std::fs::remove_file(&fails)?;
        node.start_ready().await?;
        traffic.acks(100, TIMEOUT).await?;
        verify_contract(traffic).await?;

        node.kill()?;
        std::fs::remove_dir_all(node.data())?;
        node.start()?;
        let wiped = node.exited(TIMEOUT).await?;
        ensure!(wiped.is_some_and(|code| code != 0), "exit code {wiped:?}");
        contains(
            &node.tail(),
            &["lost its data", "fanfare cluster replace n1"],
        )
    })
}
