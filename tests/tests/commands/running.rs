//! A command that runs alongside a test and is killed when the test ends.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::process::binary;
use fanfare_tests::wait::within;
use fanfare_tests::wire::session::Node;

use crate::commands::pty::{self, Terminal};

/// A generous timeout for one line of output.
const LINE: Duration = Duration::from_secs(60);

/// Builds `fanfare ARGS` for a node, with its output captured.
pub fn fanfare(node: &Node, args: &[&str]) -> Result<Command> {
    let mut command = Command::new(binary()?);
    command.args(args).env_remove("NO_COLOR");
    command.env("TERM", "xterm");
    command.env("FANFARE_URL", format!("http://{}", node.edge));
    command.env("FANFARE_GRPC", format!("http://{}", node.grpc));
    command.stdin(Stdio::null());
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    Ok(command)
}

/// A running command.
pub struct Running(Option<Child>);

impl Running {
    pub fn start(command: &mut Command) -> Result<Self> {
        Ok(Self(Some(command.spawn()?)))
    }

    /// Starts the command with stdout and stderr on a new terminal.
    pub fn in_terminal(mut command: Command) -> Result<(Self, Terminal)> {
        let (terminal, theirs) = pty::open()?;
        let also: File = theirs.try_clone()?;
        command.stdout(also).stderr(theirs);
        // Dropping the command closes our last handle to its side of the terminal.
        Ok((Self::start(&mut command)?, terminal))
    }

    /// Like `in_terminal`, with stdin on the terminal too.
    pub fn at_terminal(mut command: Command) -> Result<(Self, Terminal)> {
        let (terminal, theirs) = pty::open()?;
        let (keys, also): (File, File) = (theirs.try_clone()?, theirs.try_clone()?);
        command.stdin(keys).stdout(also).stderr(theirs);
        Ok((Self::start(&mut command)?, terminal))
    }

    /// Writes a line to the command's standard input.
    pub fn feed(&mut self, line: &str) -> Result<()> {
        let child = self.0.as_mut().context("ended")?;
        let input = child.stdin.as_mut().context("no pipe")?;
        Ok(input.write_all(format!("{line}\n").as_bytes())?)
    }

    /// Waits for the command to exit.
    pub async fn output(mut self) -> Result<Output> {
        let child = self.0.take().context("ended")?;
        Ok(tokio::task::spawn_blocking(|| child.wait_with_output()).await??)
    }

    /// Reads the next line from the command's pipe, without reading ahead.
    pub async fn line(&mut self) -> Result<String> {
        let child = self.0.as_mut().context("ended")?;
        let mut out = child.stdout.take().context("no pipe")?;
        let read = tokio::task::spawn_blocking(move || {
            let (mut line, mut byte) = (Vec::new(), [0]);
            while out.read(&mut byte)? == 1 && byte != *b"\n" {
                line.extend(byte);
            }
            Ok::<_, std::io::Error>((out, line))
        });
        let (out, line) = within("a line", LINE, read).await???;
        child.stdout = Some(out);
        Ok(text(&line))
    }

    /// Sends SIGINT, like Ctrl-C.
    pub fn interrupt(&self) -> Result<()> {
        let child = self.0.as_ref().context("ended")?;
        let pid = child.id().to_string();
        let sent = Command::new("kill").args(["-s", "INT", &pid]).status()?;
        ensure!(sent.success(), "kill -s INT {pid} failed");
        Ok(())
    }

    /// Sends SIGKILL.
    pub fn kill(self) {
        drop(self);
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(child) = &mut self.0 {
            // This fails if the command has already exited.
            drop(child.kill());
            drop(child.wait());
        }
    }
}

/// Runs a command to completion with piped output.
pub async fn piped(node: &Node, args: &[&str]) -> Result<Output> {
    Running::start(&mut fanfare(node, args)?)?.output().await
}

/// Converts output to text.
pub fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
