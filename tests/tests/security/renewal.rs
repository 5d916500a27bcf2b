//! A client whose token is revoked continues with the next token once it is available.

mod client;

use std::fs;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::until;
use serde_json::Value;

use super::{closed, operate, publish};
use crate::support::{Running, TIMEOUT, fanfare, issued_at, now};

/// A token of Anna's, issued at this second.
fn issued(at: u64) -> String {
    issued_at("anna", at, Value::Null)
}

/// Starts a command that has only the edge's address and reads its token from a file.
fn start(cluster: &Cluster, args: &[&str], file: &Path) -> Result<Running> {
    let mut command = fanfare(cluster.node(0), args)?;
    command.arg("--token-file").arg(file);
    Running::start(command.env_remove("FANFARE_GRPC").stdin(Stdio::piped()))
}

#[test]
fn a_revoked_subscriber_continues_with_the_next_token_in_its_file() -> Result<()> {
    closed(1, async |cluster| {
        let dir = tempfile::tempdir()?;
        let file = dir.path().join("token");
        let old = issued(now());
        fs::write(&file, &old)?;
        let args = ["sub", "user.anna.inbox", "--from=earliest", "--count=2"];
        let mut sub = start(cluster, &args, &file)?;

        publish(cluster, "user.anna.inbox", Some(&old)).await?;
        ensure!(sub.line().await?.ends_with("hello"));

        let output = operate(cluster, 0, "token revoke anna").await?;
        let expected = "revoked: tokens of anna issued until 20";
        ensure!(output.starts_with(expected), "{output}");
        sub.wait_for_stderr("waiting up to 30s for a new one")
            .await?;

        let new = issued(now() + 1);
        fs::write(&file, &new)?;
        publish(cluster, "user.anna.inbox", Some(&new)).await?;
        ensure!(sub.line().await?.ends_with("hello"));
        sub.output().await?.done()?;
        Ok(())
    })
}

#[test]
fn pub_and_sub_survive_one_revocation_after_another() -> Result<()> {
    closed(1, async |cluster| {
        let dir = tempfile::tempdir()?;
        let file = dir.path().join("token");
        fs::write(&file, issued(now()))?;
        let args = ["sub", "user.anna.log", "--from=earliest", "--count=3"];
        let mut sub = start(cluster, &args, &file)?;
        let mut publish = start(cluster, &["pub", "user.anna.log", "-"], &file)?;

        for (number, line) in ["one", "two", "three"].into_iter().enumerate() {
            if number > 0 {
                // The file is empty for a while, as when a shell redirects into it.
                fs::write(&file, "")?;
                operate(cluster, 0, "token revoke anna").await?;
                sub.wait_for_stderr("for a new one").await?;
                fs::write(&file, issued(now() + 1))?;
                // The next revocation must come after this token's time of issue.
                let second = now();
                let is_later =
                    || std::future::ready((now() > second).then_some(()).context("not yet"));
                until("the next second", TIMEOUT, is_later).await?;
            }
            publish.feed(line).await?;
            let got = sub.line().await?;
            ensure!(got.ends_with(line), "{got}");
        }
        publish.output().await?.done()?;
        sub.output().await?.done()?;
        Ok(())
    })
}
