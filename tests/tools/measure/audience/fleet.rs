//! The processes of a run: storage nodes, edge nodes and clients. None outlives this process.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use fanfare_core::name::TopicName;
use fanfare_tests::load::status;
use fanfare_tests::operator::KillOnDrop;
use fanfare_tests::process::{Process, Processes, binary};
use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process};

use super::TOPIC;
use super::tally::Tally;
use crate::testbed::{SHARDS, TIMEOUT};

/// Storage nodes go first, as if they had their own machines. Clients go before edge nodes, because
/// each socket with an unread message takes a page, and a million pages exceed the usual `tcp_mem`.
const STORAGE_NICENESS: &str = "0";
const CLIENT_NICENESS: &str = "5";
const EDGE_NICENESS: &str = "10";

pub(super) struct Fleet {
    pub(super) clients: Vec<ClientProcess>,
    edges: Vec<Process>,
    pub(super) storage: Processes,
    /// A killed process is not awaited, because it may take seconds to close its sockets.
    killed: Vec<Process>,
}

impl Fleet {
    /// Call this on the main thread, because the processes die with the thread that starts them.
    pub(super) async fn start(dir: &Path, edges: usize) -> Result<Self> {
        let (launcher, binary) = (write_launcher(dir)?, binary()?);
        ensure_runs(&binary)?;
        let prepare = |node: &mut Process, niceness| {
            node.runs(Some(launcher.clone()));
            node.env("PROGRAM", &binary);
            node.envs([
                ("NICENESS", niceness),
                // A node waits for its turn among more than a hundred busy processes.
                ("FANFARE_RAFT__ELECTION", "2s"),
                ("FANFARE_EDGE__PER_IP__SESSIONS", "0"),
                ("FANFARE_EDGE__PER_IP__REQUESTS", "0"),
            ]);
        };
        let storage = Processes::start_with(3, dir, SHARDS, |node| prepare(node, STORAGE_NICENESS));
        let mut fleet = Self {
            clients: Vec::new(),
            edges: Vec::new(),
            storage: storage.await?,
            killed: Vec::new(),
        };
        status::until_stable(&fleet.storage, TIMEOUT).await?;
        let threads = std::thread::available_parallelism()?.get().div_ceil(edges);
        let mut ports = Vec::new();
        for n in 1..=edges {
            let mut edge = fleet.storage.edge(&format!("e{n}"))?;
            prepare(&mut edge, EDGE_NICENESS);
            edge.env("TOKIO_WORKER_THREADS", threads.to_string());
            edge.start()?;
            ports.push(edge.node.edge.parse::<SocketAddr>()?.port());
            fleet.edges.push(edge);
        }
        for (home, edge) in fleet.edges.iter().enumerate() {
            edge.ready().await?;
            let clients = ClientProcess::start(&launcher, home, &ports)?;
            fleet.clients.push(clients);
        }
        Ok(fleet)
    }

    /// Returns the living edge nodes, storage nodes and processes of clients.
    pub(super) fn pids(&self) -> [Vec<u32>; 3] {
        let of = |nodes: &[Process]| nodes.iter().filter_map(Process::pid).collect();
        let clients = self.clients.iter().map(|clients| clients.child.0.id());
        [of(&self.edges), of(&self.storage.nodes), clients.collect()]
    }

    /// Sums what all clients have reported. Fails if one has seen a violation.
    pub(super) fn tally(&self) -> Result<Tally> {
        let mut sum = Tally::default();
        for clients in &self.clients {
            sum.add(&clients.tally.lock());
        }
        match sum.failure {
            Some(failure) => bail!(failure),
            None => Ok(sum),
        }
    }

    /// Returns the number of sessions that each living edge node counts.
    pub(super) async fn sessions(&self) -> Result<Vec<u32>> {
        let counts = self
            .edges
            .iter()
            .map(|edge| edge.metric("fanfare_sessions"));
        let counts = futures_util::future::try_join_all(counts).await?;
        Ok(counts.into_iter().map(|count| count as u32).collect())
    }

    /// Kills the first living edge node, and returns its name.
    pub(super) fn kill_edge(&mut self) -> Result<String> {
        let edge = self.edges.remove(0);
        self.kill_node(edge)
    }

    /// Kills the leader of the topic, and returns its name.
    pub(super) async fn kill_leader(&mut self) -> Result<String> {
        let shard = TOPIC.parse::<TopicName>()?.shard(SHARDS).0;
        let endpoints = status::endpoints(&self.storage);
        let leader = status::until("a leader", TIMEOUT, &endpoints, |status| {
            let leads = |node: &Process| status.led_by(&node.name).contains(&shard);
            self.storage.nodes.iter().position(leads).context("none")
        });
        let leader = leader.await?;
        let leader = self.storage.nodes.remove(leader);
        self.kill_node(leader)
    }

    /// Fails if a node has exited without being killed.
    pub(super) fn ensure_running(&mut self) -> Result<()> {
        let mut nodes = self.edges.iter_mut().chain(&mut self.storage.nodes);
        nodes.try_for_each(Process::ensure_running)
    }

    fn kill_node(&mut self, mut node: Process) -> Result<String> {
        node.ensure_running()?;
        kill(node.pid().context("not running")?)?;
        let name = node.name.clone();
        self.killed.push(node);
        Ok(name)
    }
}

impl Drop for Fleet {
    /// Kills all processes before any is awaited, so that no client reconnects meanwhile.
    fn drop(&mut self) {
        for pid in self.pids().into_iter().rev().flatten() {
            drop(kill(pid));
        }
    }
}

fn kill(pid: u32) -> Result<()> {
    let pid = Pid::from_raw(pid.try_into()?).context("no process")?;
    Ok(kill_process(pid, Signal::KILL)?)
}

/// The launcher starts even if its program does not, so a wrong path would only show as a timeout.
pub(super) fn ensure_runs(binary: &Path) -> Result<()> {
    let trial = Command::new(binary).arg("--version").output();
    trial.map(drop).with_context(|| {
        let path = binary.display();
        format!("cannot run {path}: set FANFARE_BIN to a binary of fanfare")
    })
}

/// Writes a script that becomes `$PROGRAM`, which the kernel kills when this process ends in any way.
fn write_launcher(dir: &Path) -> Result<PathBuf> {
    // The check of the parent covers its death before `setpriv` has run.
    let script = format!(
        "#!/bin/sh\nexec setpriv --pdeathsig KILL \
         sh -c '[ $PPID = {} ] && exec nice -n \"$NICENESS\" \"$PROGRAM\" \"$@\"' sh \"$@\"\n",
        std::process::id()
    );
    let path = dir.join("launch");
    std::fs::write(&path, script)?;
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o700))?;
    let mut trial = Command::new(&path);
    trial.envs([("PROGRAM", "true"), ("NICENESS", "0")]);
    ensure!(
        trial.status().is_ok_and(|status| status.success()),
        "cannot start processes: install `setpriv` of util-linux, and use a --dir that allows scripts"
    );
    Ok(path)
}

/// A process of clients, and its latest report.
pub(super) struct ClientProcess {
    child: KillOnDrop,
    tally: Arc<Mutex<Tally>>,
}

impl ClientProcess {
    fn start(launcher: &Path, home: usize, ports: &[u16]) -> Result<Self> {
        let mut command = Command::new(launcher);
        command
            // This path stays valid if a build replaces the file.
            .env("PROGRAM", format!("/proc/{}/exe", std::process::id()))
            .env("NICENESS", CLIENT_NICENESS)
            .args(["audience-clients", &home.to_string()])
            .args(ports.iter().map(u16::to_string))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut child = KillOnDrop(command.spawn()?);
        let output = BufReader::new(child.0.stdout.take().context("no output")?);
        let tally = Arc::<Mutex<Tally>>::default();
        let latest = Arc::clone(&tally);
        std::thread::spawn(move || {
            for report in output
                .lines()
                .map_while(|line| Tally::from_line(&line.ok()?).ok())
            {
                *latest.lock() = report;
            }
            let failure = format!("the clients of e{} have stopped reporting", home + 1);
            latest.lock().failure.get_or_insert(failure);
        });
        Ok(Self { child, tally })
    }

    pub(super) fn send(&self, line: impl std::fmt::Display) -> Result<()> {
        let mut input = self.child.0.stdin.as_ref().context("no input")?;
        writeln!(input, "{line}").context("a process of clients has ended")
    }
}
