//! Runs Caddy and HAProxy with the configurations from deploy/, changing only names, ports and
//! certificates.

use std::fs;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::port::free_port;
use fanfare_tests::wait;
use fanfare_tests::wire::http;
use fanfare_tests::wire::session::Node;

use crate::proxy::nginx::find_program;

const CADDY: &str = include_str!("../../../deploy/caddy/Caddyfile");
const HAPROXY: &str = include_str!("../../../deploy/haproxy/haproxy.cfg");
const READY: Duration = Duration::from_secs(60);

/// A running proxy.
pub struct Running {
    /// The address for clients.
    pub edge: String,
    dir: tempfile::TempDir,
    child: Child,
}

impl Running {
    /// Starts Caddy in front of three nodes.
    pub async fn caddy(nodes: &[Node]) -> Result<Self> {
        let (edge, grpc) = (local()?, local()?);
        let mut places = vec![
            ("push.example {".to_owned(), format!("http://{edge} {{")),
            (
                "push.example:9443 {".to_owned(),
                format!("http://{grpc} {{"),
            ),
            // The shipped file assumes one machine per node, all with the same port.
            ("\t\thealth_port 8080\n".to_owned(), String::new()),
        ];
        for (n, node) in (1..).zip(nodes) {
            places.push((format!("h2c://n{n}:9090"), format!("h2c://{}", node.grpc)));
            places.push((format!("n{n}:8080"), node.edge.clone()));
        }
        let dir = tempfile::tempdir()?;
        let around = format!(
            "{{\n\tadmin off\n\tauto_https off\n\tstorage file_system {}\n}}\n",
            dir.path().display()
        );
        let file = dir.path().join("Caddyfile");
        fs::write(&file, around + &put(CADDY, &places)?)?;
        let mut command = Command::new(find_program("caddy").context("no caddy")?);
        command.args(["run", "--adapter", "caddyfile", "--config"]);
        command.arg(&file).env("HOME", dir.path());
        Self::start(command, dir, edge).await
    }

    /// Starts HAProxy in front of three nodes.
    pub async fn haproxy(nodes: &[Node]) -> Result<Self> {
        let edge = local()?;
        let bind = "bind :443 ssl crt /etc/ssl/push.example.pem alpn h2,http/1.1";
        let mut places = vec![
            (bind.to_owned(), format!("bind {edge}")),
            ("maxconn 100000".to_owned(), "maxconn 1000".to_owned()),
        ];
        for (n, node) in (1..).zip(nodes) {
            places.push((format!(" n{n}:8080 "), format!(" {} ", node.edge)));
        }
        let dir = tempfile::tempdir()?;
        let file = dir.path().join("haproxy.cfg");
        fs::write(&file, put(HAPROXY, &places)?)?;
        let mut command = Command::new(find_program("haproxy").context("no haproxy")?);
        command.arg("-db").arg("-f").arg(&file);
        Self::start(command, dir, edge).await
    }

    async fn start(mut command: Command, dir: tempfile::TempDir, edge: String) -> Result<Self> {
        let log = fs::File::create(dir.path().join("log"))?;
        command.stdin(Stdio::null()).stdout(log.try_clone()?);
        let child = command.stderr(log).spawn().context("starting a proxy")?;
        let running = Self { edge, dir, child };
        let answers = wait::until("the proxy to respond", READY, || async {
            let answer = http::get(&running.edge, "/v1/poll?topic=proxy.ready").await?;
            ensure!(answer.status.is_success(), "{}", answer.status);
            Ok(())
        });
        let answered = answers.await;
        answered.with_context(|| running.log())?;
        Ok(running)
    }

    /// Returns the proxy's log, for error messages.
    pub fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("log")).unwrap_or_default()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

fn local() -> Result<String> {
    Ok(format!("127.0.0.1:{}", free_port()?))
}

/// Substitutes local values into the shipped text. Every pattern must occur in it.
fn put(shipped: &str, places: &[(String, String)]) -> Result<String> {
    places
        .iter()
        .try_fold(shipped.to_owned(), |text, (there, here)| {
            ensure!(text.contains(there), "the shipped file has no {there}");
            Ok(text.replace(there, here))
        })
}
