//! A running proxy, and Caddy and HAProxy with the configurations from deploy/, changing only names,
//! ports and certificates.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::operator::KillOnDrop;
use fanfare_tests::port::free_address;
use fanfare_tests::wait;
use fanfare_tests::wire::http;
use fanfare_tests::wire::session::Node;

use crate::support::TIMEOUT;

const CADDY: &str = include_str!("../../../deploy/caddy/Caddyfile");
const HAPROXY: &str = include_str!("../../../deploy/haproxy/haproxy.cfg");

/// A running proxy.
pub struct Proxy {
    /// The cleartext addresses for HTTP/1.1 and gRPC clients.
    pub endpoint: Node,
    _child: KillOnDrop,
    dir: tempfile::TempDir,
}

impl Proxy {
    /// Starts Caddy in front of three nodes.
    pub async fn caddy(nodes: &[Node]) -> Result<Self> {
        let (edge, grpc) = (free_address()?, free_address()?);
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
        Self::start(command, dir, Node { edge, grpc }).await
    }

    /// Starts HAProxy in front of the edges of three nodes. gRPC clients connect to the first node.
    pub async fn haproxy(nodes: &[Node]) -> Result<Self> {
        let edge = free_address()?;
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
        let grpc = nodes[0].grpc.clone();
        Self::start(command, dir, Node { edge, grpc }).await
    }

    /// Starts a proxy whose files are in `dir`, and waits until it forwards a request.
    pub async fn start(
        mut command: Command,
        dir: tempfile::TempDir,
        endpoint: Node,
    ) -> Result<Self> {
        let log = fs::File::create(dir.path().join("log"))?;
        command.stdin(Stdio::null()).stdout(log.try_clone()?);
        let child = command.stderr(log).spawn().context("starting a proxy")?;
        let running = Self {
            endpoint,
            dir,
            _child: KillOnDrop(child),
        };
        let responds = wait::until("the proxy to respond", TIMEOUT, || async {
            let response = http::get(&running.endpoint.edge, "/v1/poll?topic=proxy.ready").await?;
            ensure!(response.status.is_success(), "{}", response.status);
            Ok(())
        });
        let result = responds.await;
        result.with_context(|| running.log())?;
        Ok(running)
    }

    /// Returns the proxy's log, for error messages.
    pub fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("log")).unwrap_or_default()
    }
}

/// Substitutes local values into the shipped text. Every pattern must occur in it.
pub fn put(shipped: &str, places: &[(String, String)]) -> Result<String> {
    places
        .iter()
        .try_fold(shipped.to_owned(), |text, (there, here)| {
            ensure!(text.contains(there), "the shipped file has no {there}");
            Ok(text.replace(there, here))
        })
}

/// Returns the path of a program, if it is installed.
pub fn find_program(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let dirs = std::env::split_paths(&path).chain(["/usr/sbin".into(), "/usr/local/sbin".into()]);
    dirs.map(|dir| dir.join(program))
        .find(|file| file.is_file())
}
