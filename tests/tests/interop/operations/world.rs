//! Simulates the machines in the docs with local directories, ports and processes.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result};
use fanfare_tests::operator::{self, CommandOutput};
use fanfare_tests::port::free_port;
use fanfare_tests::process::binary;

use crate::operations::page::Page;

/// The hosts of the page.
const HOSTS: [&str; 5] = ["n1", "n2", "n3", "n4", "n5"];
/// The ports that the page uses on each.
const PORTS: [(&str, u16); 4] = [
    ("edge", 8080),
    ("grpc", 9090),
    ("peer", 7070),
    ("ops", 9100),
];
/// The system commands that are replaced by stubs.
const STAND_INS: [&str; 5] = ["ssh", "scp", "chown", "systemctl", "journalctl"];

/// The test's directory: one subdirectory per host, the stubs, and state passed between blocks.
pub struct World {
    dir: tempfile::TempDir,
    /// Maps each `HOST:PORT` of the page to its local address.
    addresses: BTreeMap<String, String>,
}

impl World {
    /// Creates all hosts with their configuration, without starting them.
    pub fn new(page: &Page) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let mut addresses = BTreeMap::new();
        for host in HOSTS {
            let home = dir.path().join(host);
            fs::create_dir_all(home.join("etc"))?;
            let mut ports = String::new();
            for (name, port) in PORTS {
                let here = free_port()?;
                writeln!(ports, "{name}={here}")?;
                addresses.insert(format!("{host}:{port}"), format!("127.0.0.1:{here}"));
            }
            fs::write(home.join("ports"), ports)?;
        }
        let world = Self { dir, addresses };
        world.commands()?;
        for host in HOSTS {
            let home = world.dir.path().join(host);
            let config = world.config(&page.config, host, &home);
            fs::write(home.join("etc/node.toml"), config)?;
        }
        Ok(world)
    }

    /// Adds lines to the configuration of each running host, under the matching table headers.
    pub fn configure(&self, lines: &str) -> Result<()> {
        for host in HOSTS {
            let home = self.dir.path().join(host);
            let path = home.join("etc/node.toml");
            if home.join("pid").exists() {
                let file = fs::read_to_string(&path)?;
                fs::write(path, with(&file, &self.config(lines, host, &home)))?;
            }
        }
        Ok(())
    }

    /// Adapts the page's configuration for `n1` to another host on this machine.
    fn config(&self, lines: &str, host: &str, home: &Path) -> String {
        let line = |line: &str| {
            let mut line = match line.starts_with("seeds") {
                true => line.to_owned(),
                false => line.replace("n1", host),
            };
            for (_, port) in PORTS {
                let own = &self.addresses[&format!("{host}:{port}")];
                line = line.replace(&format!("10.0.0.1:{port}"), own);
                line = line.replace(&format!("127.0.0.1:{port}"), own);
            }
            let data = home.join("data").display().to_string();
            let etc = home.join("etc").display().to_string();
            let line = line.replace("/var/lib/fanfare", &data);
            self.translate(&line.replace("/etc/fanfare", &etc))
        };
        lines.lines().map(line).collect::<Vec<_>>().join("\n")
    }

    fn commands(&self) -> Result<()> {
        let bin = self.dir.path().join("bin");
        fs::create_dir_all(&bin)?;
        let script = bin.join("stand-in");
        fs::write(&script, include_str!("stand_in.sh"))?;
        fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
        for name in STAND_INS {
            symlink(&script, bin.join(name))?;
        }
        symlink(fs::canonicalize(binary()?)?, bin.join("fanfare"))?;
        let mut lines = include_str!("../../../../deploy/fanfare.service").lines();
        let exec = lines.find_map(|line| line.strip_prefix("ExecStart="));
        let exec = exec.context("the service has no ExecStart")?;
        let exec = exec.replace("/usr/bin/fanfare", "fanfare");
        let exec = exec.replace("--config /etc/fanfare/node.toml", "");
        fs::write(self.dir.path().join("exec-start"), exec)?;
        fs::write(self.env(), "")?;
        Ok(())
    }

    fn env(&self) -> PathBuf {
        self.dir.path().join("env")
    }

    fn translate(&self, text: &str) -> String {
        let mut text = text.to_owned();
        for (there, here) in &self.addresses {
            text = text.replace(there, here);
        }
        text
    }

    /// Runs a block. Its exported variables and functions are available to the next one.
    pub async fn run(&self, script: &str, limit: Duration) -> Result<CommandOutput> {
        let world = self.dir.path();
        let env = self.env().display().to_string();
        let text = format!(
            "set -euo pipefail\n. {env}\n{}\n{{ export -p; declare -f; }} >{env}",
            self.translate(script)
        );
        let path = std::env::var("PATH").context("no PATH")?;
        let mut command = Command::new("bash");
        command
            .args(["-c", &text])
            .env("WORLD", world)
            // Shorten the grace period, because there are no sessions here.
            .env("FANFARE_SHUTDOWN__GRACE", "1s")
            .env("FANFARE_RAFT__ELECTION", "2s")
            .env("PATH", format!("{}:{path}", world.join("bin").display()))
            .env_remove("FANFARE_GRPC")
            .current_dir(world);
        operator::run_with_timeout(command, script, limit).await
    }

    /// The last lines of every host's log, for messages.
    pub fn logs(&self) -> String {
        let mut all = String::new();
        for host in HOSTS {
            let log = fs::read_to_string(self.dir.path().join(host).join("log"));
            let lines = log.unwrap_or_default();
            let lines: Vec<&str> = lines.lines().collect();
            let tail = lines[lines.len().saturating_sub(8)..].join("\n");
            if !tail.is_empty() {
                all.push_str(&format!("--- {host}\n{tail}\n"));
            }
        }
        all
    }
}

/// Merges more lines and tables into a configuration.
fn with(file: &str, more: &str) -> String {
    let mut all: Vec<&str> = file.lines().collect();
    let mut at = 0;
    for line in more.lines().filter(|line| !line.is_empty()) {
        if line.starts_with('[') {
            at = all
                .iter()
                .position(|head| *head == line)
                .unwrap_or_else(|| {
                    all.push(line);
                    all.len() - 1
                });
        } else {
            all.insert(at, line);
        }
        at += 1;
    }
    all.join("\n") + "\n"
}

#[test]
fn rows_follow_the_headers_of_their_tables() {
    let file = "name = \"n1\"\n[edge]\nlisten = 1\n[ops]\nlisten = 2";
    let more = "[edge]\ncleartext = true\n\n[edge.tls]\ncert = 3\nkey = 4";
    let both = "name = \"n1\"\n[edge]\ncleartext = true\nlisten = 1\n[ops]\nlisten = 2\n[edge.tls]\ncert = 3\nkey = 4\n";
    assert_eq!(with(file, more), both);
}

impl Drop for World {
    fn drop(&mut self) {
        for host in HOSTS {
            let pid = fs::read_to_string(self.dir.path().join(host).join("pid"));
            if let Ok(pid) = pid {
                // This fails if the process has already exited.
                drop(
                    Command::new("kill")
                        .args(["-s", "KILL", pid.trim()])
                        .status(),
                );
            }
        }
    }
}
