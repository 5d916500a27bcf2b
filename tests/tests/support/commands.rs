//! Runs the `fanfare` binary through pipes or on a terminal. A command is killed when its test ends.

use std::process::Stdio;

use anyhow::{Context as _, Result};
use fanfare_tests::cluster::Pacer;
use fanfare_tests::operator::CommandOutput;
use fanfare_tests::port::free_address;
use fanfare_tests::process::binary;
use fanfare_tests::wait::{until, within};
use fanfare_tests::wire::session::Node;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{Child, Command};

use super::{TIMEOUT, Terminal, contains};

/// Builds `fanfare ARGS`, with its output captured.
pub fn command(args: &[&str]) -> Result<Command> {
    let mut command = Command::new(binary()?);
    command.args(args).env("TERM", "xterm");
    command.env_remove("NO_COLOR").env_remove("FANFARE_TOKEN");
    // A command must fit the default stacks, which .cargo/config.toml enlarges for tests.
    command.env_remove("RUST_MIN_STACK");
    command.stdin(Stdio::null());
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    Ok(command)
}

/// Like `command`, with the addresses of a node in its environment.
pub fn fanfare(node: &Node, args: &[&str]) -> Result<Command> {
    let mut command = command(args)?;
    command.env("FANFARE_URL", format!("http://{}", node.edge));
    command.env("FANFARE_GRPC", format!("http://{}", node.grpc));
    Ok(command)
}

/// Returns a local address at which no node listens.
pub fn nowhere() -> Result<Node> {
    let edge = free_address()?;
    let grpc = edge.clone();
    Ok(Node { edge, grpc })
}

/// Runs a command until it exits.
pub async fn run_to_end(command: &mut Command) -> Result<CommandOutput> {
    Running::start(command)?.output().await
}

/// Runs `fanfare ARGS` against a node until it exits.
pub async fn piped(node: &Node, args: &[&str]) -> Result<CommandOutput> {
    piped_with(node, args, &[]).await
}

/// Like `piped`, with more environment variables.
pub async fn piped_with(node: &Node, args: &[&str], env: &[(&str, &str)]) -> Result<CommandOutput> {
    run_to_end(fanfare(node, args)?.envs(env.iter().copied())).await
}

/// Like `piped`, for a command that must succeed. Returns its standard output.
pub async fn succeeds(node: &Node, args: &[&str]) -> Result<String> {
    Ok(piped(node, args).await?.done()?.stdout)
}

/// Waits until `cluster status` prints all these parts.
pub async fn status_with(node: &Node, parts: &[&str]) -> Result<CommandOutput> {
    until("the status", TIMEOUT, || async {
        let output = piped(node, &["cluster", "status"]).await?;
        contains(&output.stdout, parts).map(|()| output)
    })
    .await
}

/// A running command.
pub struct Running {
    child: Child,
    /// The command line, for error messages.
    command: String,
    _pacer: Pacer,
}

impl Running {
    pub fn start(command: &mut Command) -> Result<Self> {
        Ok(Self {
            child: command.kill_on_drop(true).spawn()?,
            command: format!("{:?}", command.as_std()),
            _pacer: Pacer::start(),
        })
    }

    /// Starts the command with stdout and stderr on a new terminal.
    pub fn in_terminal(mut command: Command) -> Result<(Self, Terminal)> {
        let (terminal, theirs) = Terminal::open()?;
        command.stdout(theirs.try_clone()?).stderr(theirs);
        // Dropping the command closes our last handle to its side of the terminal.
        Ok((Self::start(&mut command)?, terminal))
    }

    /// Like `in_terminal`, with stdin on the terminal too.
    pub fn at_terminal(mut command: Command) -> Result<(Self, Terminal)> {
        let (terminal, theirs) = Terminal::open()?;
        command.stdin(theirs.try_clone()?);
        command.stdout(theirs.try_clone()?).stderr(theirs);
        Ok((Self::start(&mut command)?, terminal))
    }

    /// Writes a line to the command's standard input.
    pub async fn feed(&mut self, line: &str) -> Result<()> {
        let input = self.child.stdin.as_mut().context("no pipe")?;
        Ok(input.write_all(format!("{line}\n").as_bytes()).await?)
    }

    /// Closes the command's standard input and waits for it to exit.
    pub async fn output(self) -> Result<CommandOutput> {
        let output = within(&self.command, 3 * TIMEOUT, self.child.wait_with_output()).await??;
        Ok(CommandOutput {
            command: self.command,
            code: output.status.code(),
            stdout: String::from_utf8(output.stdout)?,
            stderr: String::from_utf8(output.stderr)?,
        })
    }

    /// Reads the next line of standard output, without reading ahead.
    pub async fn line(&mut self) -> Result<String> {
        read_line(self.child.stdout.as_mut().context("no pipe")?).await
    }

    /// Reads standard error up to a line that contains the text.
    pub async fn wait_for_stderr(&mut self, text: &str) -> Result<()> {
        let stderr = self.child.stderr.as_mut().context("no pipe")?;
        while !read_line(stderr).await?.contains(text) {}
        Ok(())
    }

    /// Sends SIGINT, like Ctrl-C, and waits for the command to exit.
    pub async fn interrupt(self) -> Result<CommandOutput> {
        let pid = self.child.id().context("it has exited")?.to_string();
        run_to_end(Command::new("kill").args(["-s", "INT", &pid]))
            .await?
            .done()?;
        self.output().await
    }

    /// Sends SIGKILL and waits for the command to exit.
    pub async fn kill(mut self) -> Result<()> {
        Ok(self.child.kill().await?)
    }
}

async fn read_line(pipe: &mut (impl AsyncRead + Unpin)) -> Result<String> {
    let mut line = Vec::new();
    loop {
        let byte = within("a line", TIMEOUT, pipe.read_u8()).await?;
        match byte.context("the command has closed its output")? {
            b'\n' => return Ok(String::from_utf8(line)?),
            byte => line.push(byte),
        }
    }
}
