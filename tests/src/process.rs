//! Nodes as processes on loopback: the binary is built once, or named by `FANFARE_BIN`.

use std::ffi::{OsStr, OsString};
use std::fs;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use crate::port::free_address;
use crate::wait;
use crate::wire::grpc;
use crate::wire::http;
use crate::wire::session::Node;

const TIMEOUT: Duration = Duration::from_secs(120);
const INSECURE: &str = "--insecure-open";

/// Returns the path in `FANFARE_BIN`, or builds `fanfare` with the profile of this program.
pub fn binary() -> Result<PathBuf> {
    static BUILT: OnceLock<Result<PathBuf, String>> = OnceLock::new();
    if let Ok(path) = std::env::var("FANFARE_BIN") {
        return Ok(path.into());
    }
    let built = BUILT.get_or_init(|| build().map_err(|e| format!("{e:#}")));
    built.clone().map_err(anyhow::Error::msg)
}

fn build() -> Result<PathBuf> {
    let manifest = Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .context("no workspace")?;
    // This executable is in TARGET/PROFILE, which Cargo locks, or somewhere below if it is a test.
    let own = std::env::current_exe()?;
    let mut parents = own.ancestors().skip(1);
    let target = parents
        .find(|dir| dir.join(".cargo-lock").exists())
        .context("this program is not in Cargo's build directory: set FANFARE_BIN")?;
    let profile = target.file_name().context("no profile")?;
    let mut cargo = Command::new(env!("CARGO"));
    cargo
        .current_dir(manifest)
        // Selecting the workspace and a test resolves the same features as `cargo test
        // --workspace`, which has built the binary for crates/cli/tests, so nothing is rebuilt.
        .args(["build", "--quiet", "--workspace", "--bin", "fanfare"])
        .args(["--test", "house"]);
    if profile != "debug" {
        cargo.arg("--profile").arg(profile);
    }
    ensure!(cargo.status()?.success(), "the binary does not build");
    Ok(target.join("fanfare"))
}

/// Returns the election timeout for tests, if it is not the default. A debug build on a busy
/// machine stalls for longer than a healthy production node does.
pub fn election() -> Option<Duration> {
    cfg!(debug_assertions).then_some(Duration::from_secs(2))
}

/// One node's process, its directory and its addresses, which it keeps over restarts.
pub struct Process {
    pub name: String,
    pub node: Node,
    pub peer: String,
    pub ops: String,
    dir: PathBuf,
    args: Vec<String>,
    /// The binary to run, or `None` for [`binary`].
    runs: Option<PathBuf>,
    env: Vec<(OsString, OsString)>,
    /// The file descriptor limit, or `None` to inherit that of this process.
    descriptors: Option<u32>,
    /// The log destination, or `None` for its log file.
    logs_to: Option<fs::File>,
    child: Option<Child>,
}

impl Process {
    fn new(name: &str, dir: &Path, seeds: &[String], peer: String, extra: &[&str]) -> Result<Self> {
        let (edge, grpc, ops) = (free_address()?, free_address()?, free_address()?);
        let data = dir.join(name);
        let mut args = vec![
            "serve".to_owned(),
            INSECURE.to_owned(),
            format!("--name={name}"),
            format!("--data={}", data.display()),
            format!("--edge={edge}"),
            format!("--grpc={grpc}"),
            format!("--peer={peer}"),
            format!("--ops={ops}"),
        ];
        if !seeds.is_empty() {
            args.push(format!("--seeds={}", seeds.join(",")));
        }
        args.extend(extra.iter().map(|s| (*s).to_owned()));
        Ok(Self {
            name: name.to_owned(),
            node: Node { edge, grpc },
            peer,
            ops,
            dir: dir.to_owned(),
            args,
            runs: None,
            env: Vec::new(),
            descriptors: None,
            logs_to: None,
            child: None,
        })
    }

    /// Prepares a node for a single-node cluster.
    pub fn alone(dir: &Path) -> Result<Self> {
        Self::new("n1", dir, &[], free_address()?, &["--single-node"])
    }

    /// Starts a single-node cluster with these environment variables, and waits until it is ready.
    pub async fn single(dir: &Path, env: &[(&str, &str)]) -> Result<Self> {
        let mut node = Self::alone(dir)?;
        node.envs(env.iter().copied());
        node.start_ready().await?;
        Ok(node)
    }

    /// Gives an edge node another name from its next start on.
    pub fn rename(&mut self, name: &str) {
        self.args.retain(|arg| !arg.starts_with("--name="));
        self.args.push(format!("--name={name}"));
        name.clone_into(&mut self.name);
    }

    /// Sets the binary for the next start. `None` selects the current one.
    pub fn runs(&mut self, binary: Option<PathBuf>) {
        self.runs = binary;
    }

    /// Sets an environment variable for the next start.
    pub fn env(&mut self, name: impl AsRef<OsStr>, value: impl AsRef<OsStr>) {
        self.env
            .push((name.as_ref().to_owned(), value.as_ref().to_owned()));
    }

    /// Like `env`, for several variables.
    pub fn envs<K: AsRef<OsStr>, V: AsRef<OsStr>>(
        &mut self,
        all: impl IntoIterator<Item = (K, V)>,
    ) {
        for (name, value) in all {
            self.env(name, value);
        }
    }

    /// Sets the file descriptor limit for the next start.
    pub fn descriptors(&mut self, max_descriptors: u32) {
        self.descriptors = Some(max_descriptors);
    }

    /// Clears the variables set by `env` for the next start.
    pub fn clear_env(&mut self) {
        self.env.clear();
    }

    /// Sets whether anonymous callers may do everything after the next start. If not, `auth`
    /// applies.
    pub fn open_to_all(&mut self, open: bool) {
        self.args.retain(|arg| arg != INSECURE);
        if open {
            self.args.push(INSECURE.to_owned());
        }
    }

    /// Redirects the log of the next start, instead of writing it to the log file.
    pub fn logs_to(&mut self, there: impl Into<OwnedFd>) {
        self.logs_to = Some(fs::File::from(there.into()));
    }

    /// Starts the process. Its log is appended to `NAME.log`, next to its data directory.
    pub fn start(&mut self) -> Result<()> {
        ensure!(self.child.is_none(), "{} is already running", self.name);
        fs::create_dir_all(&self.dir)?;
        let log = match self.logs_to.take() {
            Some(there) => there,
            None => fs::File::options()
                .create(true)
                .append(true)
                .open(self.log())?,
        };
        let runs = self.runs.clone().map_or_else(binary, Ok)?;
        let mut command = match self.descriptors {
            None => Command::new(runs),
            Some(max_descriptors) => {
                let mut shell = Command::new("sh");
                let limited = format!("ulimit -n {max_descriptors} && exec \"$0\" \"$@\"");
                shell.arg("-c").arg(limited).arg(runs);
                shell
            }
        };
        command.args(&self.args).env("FANFARE_CLUSTER", "tests");
        // A node must fit the default stacks, which .cargo/config.toml enlarges for tests.
        command.env_remove("RUST_MIN_STACK");
        command.envs(self.env.iter().map(|(name, value)| (name, value)));
        command
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        // Older binaries do not have this setting.
        if let Some(election) = election().filter(|_| self.runs.is_none()) {
            command.env("FANFARE_RAFT__ELECTION", format!("{}s", election.as_secs()));
        }
        self.child = Some(command.spawn().context("starting the binary")?);
        Ok(())
    }

    /// Starts the process, and waits until it is ready.
    pub async fn start_ready(&mut self) -> Result<()> {
        self.start()?;
        self.ready().await
    }

    /// Returns the path of the log file.
    pub fn log(&self) -> PathBuf {
        self.dir.join(format!("{}.log", self.name))
    }

    /// Returns the data directory.
    pub fn data(&self) -> PathBuf {
        self.dir.join(&self.name)
    }

    /// The process id, if it runs.
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// Returns the resident memory of the running process, in bytes.
    pub fn resident(&self) -> Result<u64> {
        Ok(fanfare_bench::resident(self.pid().context("not running")?)?)
    }

    /// Returns the user and kernel CPU time of the running process.
    pub fn cpu(&self) -> Result<Duration> {
        Ok(fanfare_bench::cpu(self.pid().context("not running")?)?)
    }

    /// Returns the current value of a metric.
    pub async fn metric(&self, name: &str) -> Result<f64> {
        http::metric(&self.ops, name).await
    }

    /// Sends SIGTERM, and fails unless the process exits with code 0 within `limit`.
    pub async fn stop(&mut self, limit: Duration) -> Result<()> {
        self.signal("TERM")?;
        let (code, name) = (self.exited(limit).await?, &self.name);
        ensure!(
            code == Some(0),
            "{name} ended with {code:?}:\n{}",
            self.tail()
        );
        Ok(())
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub fn kill(&mut self) -> Result<()> {
        if let Some(mut child) = self.child.take() {
            child.kill()?;
            child.wait()?;
        }
        Ok(())
    }

    /// Fails if the process has exited.
    pub fn ensure_running(&mut self) -> Result<()> {
        let status = self.child.as_mut().context("not started")?.try_wait()?;
        ensure!(status.is_none(), "{} has exited: {status:?}", self.name);
        Ok(())
    }

    /// Sends a signal by name (`TERM`, `STOP`, `CONT`).
    pub fn signal(&self, name: &str) -> Result<()> {
        let pid = self.pid().context("not running")?.to_string();
        let sent = Command::new("kill").args(["-s", name, &pid]).status()?;
        ensure!(sent.success(), "kill -s {name} {pid} failed");
        Ok(())
    }

    /// Waits for the process to exit and returns its exit code.
    pub async fn exited(&mut self, limit: Duration) -> Result<Option<i32>> {
        let child = self.child.as_mut().context("not running")?;
        let status = wait::until("the process to end", limit, || {
            let status = child.try_wait();
            async move { status.map_err(anyhow::Error::from)?.context("it runs") }
        })
        .await?;
        self.child = None;
        Ok(status.code())
    }

    /// Waits until `/readyz` reports that the node is ready.
    pub async fn ready(&self) -> Result<()> {
        let ready = wait::until("readiness", TIMEOUT, || http::ensure_ready(&self.ops));
        ready
            .await
            .with_context(|| format!("{}:\n{}", self.name, self.tail()))
    }

    /// Returns all that the node has logged.
    pub fn logged(&self) -> String {
        fs::read_to_string(self.log()).unwrap_or_default()
    }

    /// Waits until the log has all these parts, and returns it.
    pub async fn wait_for_log(&self, parts: &[&str]) -> Result<String> {
        wait::until(&format!("{parts:?} in the log"), TIMEOUT, || async {
            let log = self.logged();
            ensure!(parts.iter().all(|part| log.contains(part)), "{log}");
            Ok(log)
        })
        .await
    }

    /// Returns the last lines of the log, for error messages.
    pub fn tail(&self) -> String {
        let text = self.logged();
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(20)..].join("\n")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        drop(self.kill());
    }
}

/// The processes of one cluster, with their data in one directory.
pub struct Processes {
    pub nodes: Vec<Process>,
}

impl Processes {
    /// Starts `count` nodes in `dir` and initializes the cluster.
    pub async fn start(count: usize, dir: &Path, shards: u32) -> Result<Self> {
        Self::start_with(count, dir, shards, |_| {}).await
    }

    /// Like `start`, but calls `prepare` on each node before it starts.
    pub async fn start_with(
        count: usize,
        dir: &Path,
        shards: u32,
        prepare: impl Fn(&mut Process),
    ) -> Result<Self> {
        let cluster = Self::prepared(count, dir, prepare)?;
        cluster.initialized(shards).await
    }

    /// Initializes the cluster of these running nodes, and waits until they are ready.
    pub async fn initialized(self, shards: u32) -> Result<Self> {
        self.init(shards).await?;
        self.ready().await?;
        Ok(self)
    }

    /// Calls `prepare` on each of `count` nodes and starts it, without initializing the cluster.
    pub fn prepared(count: usize, dir: &Path, prepare: impl Fn(&mut Process)) -> Result<Self> {
        let mut cluster = Self::laid_out(count, dir)?;
        for node in &mut cluster.nodes {
            prepare(node);
            node.start()?;
        }
        Ok(cluster)
    }

    /// Assigns names and addresses to `count` nodes without starting them.
    pub fn laid_out(count: usize, dir: &Path) -> Result<Self> {
        let seeds: Vec<String> = (0..count).map(|_| free_address()).collect::<Result<_>>()?;
        let nodes = (1..)
            .zip(&seeds)
            .map(|(n, seed)| Process::new(&format!("n{n}"), dir, &seeds, seed.clone(), &[]));
        Ok(Self {
            nodes: nodes.collect::<Result<_>>()?,
        })
    }

    /// Starts another node with an empty disk and the existing nodes as its seeds.
    pub fn add(&mut self, name: &str) -> Result<usize> {
        self.add_prepared(name, |_| {})
    }

    /// Like `add`, but calls `prepare` on the node before it starts.
    pub fn add_prepared(&mut self, name: &str, prepare: impl Fn(&mut Process)) -> Result<usize> {
        let first = self.nodes.first().context("no node")?;
        let seeds: Vec<String> = self.nodes.iter().map(|node| node.peer.clone()).collect();
        let mut node = Process::new(name, &first.dir, &seeds, free_address()?, &[])?;
        prepare(&mut node);
        node.start()?;
        self.nodes.push(node);
        Ok(self.nodes.len() - 1)
    }

    /// Prepares an edge node with these nodes as its seeds, without starting it.
    pub fn edge(&self, name: &str) -> Result<Process> {
        let first = self.nodes.first().context("no node")?;
        let seeds: Vec<String> = self.nodes.iter().map(|node| node.peer.clone()).collect();
        let mut edge = Process::new(name, &first.dir, &seeds, String::new(), &["--role=edge"])?;
        let is_for_storage = |arg: &str| arg.starts_with("--data=") || arg.starts_with("--peer=");
        edge.args.retain(|arg| !is_for_storage(arg));
        Ok(edge)
    }

    /// Starts `count` edge nodes named `e1`, `e2` and so on, and waits until they are ready.
    pub async fn start_edges(&self, count: usize) -> Result<Vec<Process>> {
        let edges = (1..=count).map(|n| self.edge(&format!("e{n}")));
        let mut edges = edges.collect::<Result<Vec<_>>>()?;
        edges.iter_mut().try_for_each(Process::start)?;
        for edge in &edges {
            edge.ready().await?;
        }
        Ok(edges)
    }

    /// Returns the client addresses of each node.
    pub fn endpoints(&self) -> Vec<Node> {
        self.nodes.iter().map(|one| one.node.clone()).collect()
    }

    /// Returns the resident memory of each node, in bytes.
    pub fn resident(&self) -> Result<Vec<u64>> {
        self.nodes.iter().map(Process::resident).collect()
    }

    /// Returns the CPU time of all nodes together.
    pub fn cpu(&self) -> Result<Duration> {
        self.nodes.iter().map(Process::cpu).sum()
    }

    /// Iterates over the nodes that run.
    pub fn running(&self) -> impl Iterator<Item = &Process> {
        self.nodes.iter().filter(|node| node.child.is_some())
    }

    /// Sends SIGKILL to all nodes before waiting for any of them to exit.
    pub fn kill_all(&mut self) -> Result<()> {
        for node in &mut self.nodes {
            if let Some(child) = &mut node.child {
                child.kill()?;
            }
        }
        self.nodes.iter_mut().try_for_each(Process::kill)
    }

    /// Initializes the cluster.
    pub async fn init(&self, shards: u32) -> Result<()> {
        let ops = &self.nodes[0].ops;
        let path = format!("/cluster/init?shards={shards}");
        // The request is rejected while a seed is still starting, and it is safe to retry.
        let made = wait::until("the cluster to be created", TIMEOUT, || async {
            let made = http::post(ops, &path, "text/plain", "").await?;
            // A member returns its cluster's name. Up to feature level 6 it is only in the error
            // text.
            let text = made.text();
            let before = text.contains("\"cluster\":") || text.contains("a member of cluster");
            ensure!(
                made.status.is_success() || before,
                "cluster init: {} {}",
                made.status,
                made.text()
            );
            Ok(())
        });
        let made = made.await;
        made.with_context(|| self.nodes[0].tail())
    }

    /// Returns the index of a shard's leader, according to the first node.
    pub async fn leader_of(&self, shard: u32) -> Result<usize> {
        wait::until("a leader", TIMEOUT, || async {
            let view = grpc::view(&self.nodes[0].node.grpc).await?;
            let leader = view.shards.get(shard as usize).and_then(|row| row.leader);
            let leader = view.nodes.iter().find(|node| Some(node.id) == leader);
            let is_it = |one: &Process| leader.is_some_and(|leader| leader.name == one.name);
            self.nodes.iter().position(is_it).context("no leader")
        })
        .await
    }

    /// Waits until every running node is ready.
    pub async fn ready(&self) -> Result<()> {
        for node in self.running() {
            node.ready().await?;
        }
        Ok(())
    }
}
