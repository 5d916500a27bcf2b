//! Runs nginx with the configuration from deploy/nginx, changing only names, ports and paths.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use fanfare_tests::certificates::Certificates;
use fanfare_tests::port::free_address;
use fanfare_tests::wire::session::Node;

use super::others::{Proxy, find_program, put};

const SHIPPED: &str = include_str!("../../../deploy/nginx/fanfare.conf");

/// Starts nginx in front of `nodes` with the shipped configuration, changed by `edit`. Also returns
/// the address that speaks TLS and HTTP/2.
pub async fn start(nodes: &[Node], edit: impl Fn(String) -> String) -> Result<(Proxy, String)> {
    let dir = tempfile::tempdir()?;
    let certificates = Certificates::make(&dir.path().join("certs"), &["proxy"])?;
    let (edge, grpc, tls) = (free_address()?, free_address()?, free_address()?);
    let endpoint = Node { edge, grpc };
    let shipped = adapted(dir.path(), nodes, &endpoint, &tls, &certificates)?;
    let own = dir.path().join("nginx.conf");
    fs::write(dir.path().join("fanfare.conf"), edit(shipped))?;
    fs::write(&own, around(dir.path()))?;
    let mut command = Command::new(find_program("nginx").context("no nginx")?);
    command
        .args(["-e", "stderr", "-p"])
        .arg(dir.path())
        .arg("-c")
        .arg(&own);
    Ok((Proxy::start(command, dir, endpoint).await?, tls))
}

/// Returns the main configuration around a conf.d file: one process that writes only to `dir`.
fn around(dir: &Path) -> String {
    let dir = dir.display();
    let mut temp = String::new();
    for kind in ["proxy", "client_body", "fastcgi", "uwsgi", "scgi"] {
        // Writing into a String does not fail.
        writeln!(temp, "    {kind}_temp_path {dir}/{kind};").unwrap_or_default();
    }
    format!(
        "daemon off;\nmaster_process off;\npid {dir}/pid;\nerror_log stderr warn;\n\
         events {{ worker_connections 4096; }}\n\
         http {{\n{temp}    include {dir}/fanfare.conf;\n}}\n"
    )
}

fn adapted(
    dir: &Path,
    nodes: &[Node],
    endpoint: &Node,
    tls: &str,
    certificates: &Certificates,
) -> Result<String> {
    let Node { edge, grpc } = endpoint;
    let listed = |own: fn(&Node) -> &str| {
        let line = |node| format!("    server {} max_fails=2 fail_timeout=5s;\n", own(node));
        nodes.iter().map(line).collect::<String>()
    };
    let three = |port| {
        let line = |n| format!("    server n{n}:{port} max_fails=2 fail_timeout=5s;\n");
        (1..=3).map(line).collect::<String>()
    };
    let others = |address: &dyn Fn(usize) -> String, count| {
        let line = |n| format!("    server {} max_fails=0;\n", address(n));
        (0..count).map(line).collect::<String>()
    };
    let shipped = others(&|n| format!("n{}:8080", n + 1), 3);
    let own = others(&|n| nodes[n].edge.clone(), nodes.len());
    let at = |path: PathBuf| path.display().to_string();
    let both = format!("listen {edge};\n    listen {tls} ssl http2;");
    let places = [
        (three(8080), listed(|node| &node.edge)),
        (three(9090), listed(|node| &node.grpc)),
        (shipped, own),
        ("listen 443 ssl http2;".into(), both),
        (
            "listen 9443 ssl http2;".into(),
            format!("listen {grpc} http2;"),
        ),
        (
            "/etc/ssl/push.example.pem".into(),
            at(certificates.cert("proxy")),
        ),
        (
            "/etc/ssl/push.example.key".into(),
            at(certificates.key("proxy")),
        ),
        (
            "/var/log/nginx/fanfare.log".into(),
            at(dir.join("access.log")),
        ),
    ];
    put(SHIPPED, &places)
}
