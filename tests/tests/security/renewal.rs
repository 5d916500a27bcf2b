//! A client whose token is revoked continues with the next token once it is available.

mod client;

use std::fs;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::process::binary;
use fanfare_tests::wait::{until, within};
use serde_json::json;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::Command;

use super::keys::done;
use super::{TIMEOUT, closed, now, publish, signed};

/// A token of Anna's, issued at this second.
fn issued(at: u64) -> String {
    let claims = json!({ "sub": "anna", "iat": at, "exp": at + 3_600 });
    signed(&json!({ "alg": "HS256", "typ": "JWT" }), &claims)
}

#[test]
fn a_revoked_subscriber_continues_with_the_next_token_in_its_file() -> Result<()> {
    closed(1, async |cluster| {
        let dir = tempfile::tempdir()?;
        let file = dir.path().join("token");
        let old = issued(now());
        fs::write(&file, &old)?;
        let node = cluster.node(0);
        let mut command = Command::new(binary()?);
        command.args(["sub", "user.anna.inbox", "--from=earliest", "--count=2"]);
        command.arg("--token-file").arg(&file);
        command.env("FANFARE_URL", format!("http://{}", node.edge));
        command.env_remove("FANFARE_TOKEN");
        let piped = command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut sub = piped.kill_on_drop(true).spawn()?;
        let mut printed = BufReader::new(sub.stdout.take().context("no stdout")?).lines();
        let mut notes = BufReader::new(sub.stderr.take().context("no stderr")?).lines();

        publish(cluster, "user.anna.inbox", Some(&old)).await?;
        let first = within("the first message", TIMEOUT, printed.next_line()).await??;
        ensure!(first.is_some_and(|line| line.ends_with("hello")));

        let output = done(cluster, 0, &["token", "revoke", "anna"]).await?;
        let told = "revoked: tokens of anna issued until 20";
        ensure!(output.starts_with(told), "{output}");
        let waits = async {
            while let Some(line) = notes.next_line().await? {
                if line.contains("waiting up to 30s for a new one") {
                    return Ok(());
                }
            }
            anyhow::bail!("it ended without waiting for a token")
        };
        within("the wish for a token", TIMEOUT, waits).await??;

        let new = issued(now() + 1);
        fs::write(&file, &new)?;
        publish(cluster, "user.anna.inbox", Some(&new)).await?;
        let second = within("the second message", TIMEOUT, printed.next_line()).await??;
        ensure!(second.is_some_and(|line| line.ends_with("hello")));
        ensure!(within("its end", TIMEOUT, sub.wait()).await??.success());
        Ok(())
    })
}

#[test]
fn pub_and_sub_survive_one_revocation_after_another() -> Result<()> {
    closed(1, async |cluster| {
        let dir = tempfile::tempdir()?;
        let file = dir.path().join("token");
        fs::write(&file, issued(now()))?;
        let start = |args: &[&str]| -> Result<_> {
            let mut command = Command::new(binary()?);
            command.args(args).arg("--token-file").arg(&file);
            command.env("FANFARE_URL", format!("http://{}", cluster.node(0).edge));
            command.env_remove("FANFARE_TOKEN");
            let piped = command.stdin(Stdio::piped()).stdout(Stdio::piped());
            Ok(piped.stderr(Stdio::piped()).kill_on_drop(true).spawn()?)
        };
        let mut sub = start(&["sub", "user.anna.log", "--from=earliest", "--count=3"])?;
        let mut publish = start(&["pub", "user.anna.log", "-"])?;
        let mut input = publish.stdin.take().context("no stdin")?;
        let mut printed = BufReader::new(sub.stdout.take().context("no stdout")?).lines();
        let mut notes = BufReader::new(sub.stderr.take().context("no stderr")?).lines();

        for (number, line) in ["one", "two", "three"].into_iter().enumerate() {
            if number > 0 {
                // The file is empty for a while, as when a shell redirects into it.
                fs::write(&file, "")?;
                done(cluster, 0, &["token", "revoke", "anna"]).await?;
                loop {
                    let note = within("the wish for a token", TIMEOUT, notes.next_line()).await??;
                    if note.context("sub has ended")?.contains("for a new one") {
                        break;
                    }
                }
                fs::write(&file, issued(now() + 1))?;
                // The next revocation must come after this token's time of issue.
                let second = now();
                let is_later =
                    || std::future::ready((now() > second).then_some(()).context("not yet"));
                until("the next second", TIMEOUT, is_later).await?;
            }
            input.write_all(format!("{line}\n").as_bytes()).await?;
            let got = within("a message", TIMEOUT, printed.next_line()).await??;
            ensure!(
                got.as_ref().is_some_and(|got| got.ends_with(line)),
                "{got:?}"
            );
        }
        drop(input);
        ensure!(
            within("the end of pub", TIMEOUT, publish.wait())
                .await??
                .success()
        );
        ensure!(
            within("the end of sub", TIMEOUT, sub.wait())
                .await??
                .success()
        );
        Ok(())
    })
}
