//! Runs the binary as an operator would, and captures its exit code and output.

use std::fmt;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use crate::cluster::Pacer;
use crate::process::binary;
use crate::wait;

/// The exit code and output of a command.
#[derive(Clone, Debug)]
pub struct CommandOutput {
    pub command: String,
    /// None if a signal ended it.
    pub code: Option<i32>,
    pub stdout: String,
    pub stderr: String,
}

impl CommandOutput {
    /// Returns `self` if the command succeeded, or an error that includes all of its output.
    pub fn done(self) -> Result<Self> {
        self.exits(0)
    }

    /// Like `done`, for any exit code.
    pub fn exits(self, code: i32) -> Result<Self> {
        ensure!(
            self.code == Some(code),
            "expected exit code {code}:\n{self}"
        );
        Ok(self)
    }

    /// Returns standard output followed by standard error.
    pub fn text(&self) -> String {
        format!("{}{}", self.stdout, self.stderr)
    }
}

impl fmt::Display for CommandOutput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "$ {}", self.command)?;
        write!(f, "{}{}", self.stdout, self.stderr)?;
        match self.code {
            Some(code) => write!(f, "exit code {code}"),
            None => write!(f, "ended by a signal"),
        }
    }
}

/// Runs `fanfare ARGS` against these gRPC endpoints, for at most `limit`.
pub async fn fanfare(
    args: &[&str],
    endpoints: &[String],
    limit: Duration,
) -> Result<CommandOutput> {
    let mut command = Command::new(binary()?);
    let urls: Vec<String> = endpoints
        .iter()
        .map(|endpoint| format!("http://{endpoint}"))
        .collect();
    command.args(args).env("FANFARE_GRPC", urls.join(","));
    let shown = format!("fanfare {}", args.join(" "));
    run_with_timeout(command, &shown, limit).await
}

/// Runs a command and kills it after `limit`. `shown` is its name in error messages.
pub async fn run_with_timeout(
    mut command: Command,
    shown: &str,
    limit: Duration,
) -> Result<CommandOutput> {
    // Use files, because a background process of the command could keep a pipe open.
    let (out, err) = (
        tempfile::NamedTempFile::new()?,
        tempfile::NamedTempFile::new()?,
    );
    command.stdin(Stdio::null());
    command.stdout(out.reopen()?).stderr(err.reopen()?);
    let _pacer = Pacer::start();
    let mut child = KillOnDrop(command.spawn().with_context(|| shown.to_owned())?);
    let read_output = || -> Result<(String, String)> {
        let read = |file: &tempfile::NamedTempFile| std::fs::read(file.path());
        let (out, err) = (read(&out)?, read(&err)?);
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        Ok((text(&out), text(&err)))
    };
    let status = wait::until(&format!("`{shown}` to end"), limit, || {
        let status = child.0.try_wait();
        async move { status.map_err(anyhow::Error::from)?.context("it runs") }
    })
    .await;
    let (stdout, stderr) = read_output()?;
    let status = status.with_context(|| format!("{stdout}{stderr}"))?;
    Ok(CommandOutput {
        command: shown.to_owned(),
        code: status.code(),
        stdout,
        stderr,
    })
}

/// A child process that is killed on drop.
pub struct KillOnDrop(pub Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        // This fails if the child has already exited.
        drop(self.0.kill());
        drop(self.0.wait());
    }
}
