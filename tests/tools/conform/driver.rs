//! Runs a driver, the program that uses a client as an application would
//! (`clients/conformance/README.md`). It reads commands and prints observations, one JSON line
//! each.

use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, ChildStdin, Command};
use tokio::sync::{Mutex, mpsc};

/// The number of standard error lines to keep.
const MAX_STDERR_LINES: usize = 40;

/// A running driver.
pub(super) struct Driver {
    child: Child,
    commands: Mutex<Option<ChildStdin>>,
    errors: Arc<parking_lot::Mutex<Vec<String>>>,
}

impl Driver {
    /// Starts a shell command and sends its output to `lines`. A non-JSON line is a driver error.
    pub(super) fn start(command: &str, lines: mpsc::UnboundedSender<Value>) -> Result<Self> {
        let mut shell = Command::new("sh");
        shell.arg("-c").arg(format!("exec {command}"));
        shell.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = shell
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("starting `{command}`"))?;
        let commands = child.stdin.take();
        let out = child.stdout.take().context("no standard output")?;
        let err = child.stderr.take().context("no standard error")?;
        let errors = Arc::new(parking_lot::Mutex::new(Vec::new()));
        let (stderr_lines, invalid_lines) = (Arc::clone(&errors), Arc::clone(&errors));
        tokio::spawn(async move {
            let mut out = BufReader::new(out).lines();
            while let Ok(Some(line)) = out.next_line().await {
                match serde_json::from_str(&line) {
                    Ok(seen) => drop(lines.send(seen)),
                    Err(_) => keep(&invalid_lines, format!("(no JSON) {line}")),
                }
            }
        });
        tokio::spawn(async move {
            let mut err = BufReader::new(err).lines();
            while let Ok(Some(line)) = err.next_line().await {
                keep(&stderr_lines, line);
            }
        });
        Ok(Self {
            child,
            commands: Mutex::new(commands),
            errors,
        })
    }

    /// Sends a command.
    pub(super) async fn send_command(&self, command: &Value) -> Result<()> {
        self.send_all(std::slice::from_ref(command)).await
    }

    /// Sends several commands in one write, so that the driver can start them in the same tick.
    pub(super) async fn send_all(&self, all: &[Value]) -> Result<()> {
        let mut commands = self.commands.lock().await;
        let commands = commands.as_mut().context("it was told to end")?;
        let lines: String = all.iter().map(|command| format!("{command}\n")).collect();
        let sent = commands.write_all(lines.as_bytes()).await;
        sent.with_context(|| format!("the driver has ended:\n{}", self.errors()))
    }

    /// Closes the driver's standard input. Returns false if it does not exit within `limit`.
    pub(super) async fn end(&mut self, limit: Duration) -> bool {
        *self.commands.lock().await = None;
        let ended = tokio::time::timeout(limit, self.child.wait()).await;
        if ended.is_err() {
            drop(self.child.kill().await);
        }
        ended.is_ok()
    }

    /// The last lines of its standard error.
    pub(super) fn errors(&self) -> String {
        self.errors.lock().join("\n")
    }
}

fn keep(lines: &parking_lot::Mutex<Vec<String>>, line: String) {
    let mut lines = lines.lock();
    if lines.len() == MAX_STDERR_LINES {
        lines.remove(0);
    }
    lines.push(line);
}
