//! The two commands that run nodes: `dev` beyond loopback, and `serve` under SIGHUP.

use std::net::TcpListener;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::process::Processes;
use fanfare_tests::wait;
use fanfare_tests::wire::http;
use fanfare_tests::wire::session::Node;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::commands::running::{Running, fanfare, text};

const TIMEOUT: Duration = Duration::from_secs(120);

/// An offset that puts the ports of one dev node below those of other tests, where they are free.
fn free_offset() -> Result<u16> {
    let is_free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
    let mut offsets = 300..800;
    let free = offsets.find(|offset| {
        [7070, 8080, 9090, 9100]
            .iter()
            .all(|port| is_free(port + offset))
    });
    free.context("no free ports")
}

/// The response to a GET with these header lines.
async fn get(address: &str, path: &str, headers: &str) -> Result<String> {
    let stream = std::net::TcpStream::connect(address)?;
    stream.set_nonblocking(true)?;
    let mut stream = tokio::net::TcpStream::from_std(stream)?;
    let request = format!("GET {path} HTTP/1.1\r\n{headers}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    Ok(response)
}

#[tokio::test(flavor = "multi_thread")]
#[cfg(target_os = "linux")]
async fn dev_serves_clients_beyond_loopback_and_warns_only_of_that() -> Result<()> {
    let (dir, offset) = (tempfile::tempdir()?, free_offset()?);
    // Linux routes this address to the machine itself, but a socket that is bound to 127.0.0.1 does not get it.
    let other = |port: u16| format!("127.0.0.2:{}", port + offset);
    let node = Node {
        edge: other(8080),
        grpc: other(9090),
    };
    let args = ["dev", "--nodes=1", "--listen=0.0.0.0", "--allow-host=Push"];
    let mut command = fanfare(&node, &args)?;
    command.arg(format!("--port-offset={offset}"));
    let mut dev = Running::start(command.arg("--dir").arg(dir.path()))?;
    let mut printed = String::new();
    for _ in 0..4 {
        printed += &dev.line().await?;
    }
    let usable = format!("http://127.0.0.1:{}", 8080 + offset);
    ensure!(printed.contains(&usable), "{printed}");

    http::publish(&node.edge, "news", "hello").await?;
    ensure!(
        fanfare(&node, &["topic", "list"])?
            .output()?
            .status
            .success()
    );
    for private in [7070, 9100] {
        ensure!(std::net::TcpStream::connect(other(private)).is_err());
    }
    let page = get(&node.edge, "/", "Host: push:1").await?;
    let own = format!("ws://push:{}", 8080 + offset);
    ensure!(page.contains(&own), "the page may not connect: {page}");
    for path in ["/dev/cluster", "/v1/poll?topic=news"] {
        for (host, page, allowed) in [
            ("push:1", "push:2", true),
            ("192.0.2.7:1", "192.0.2.7:2", true),
            ("push:1", "other.example", false),
            ("other.example", "other.example", false),
        ] {
            let headers = format!("Host: {host}\r\nOrigin: http://{page}");
            let response = get(&node.edge, path, &headers).await?;
            let readable = response.starts_with("HTTP/1.1 200")
                && response.contains("access-control-allow-origin");
            ensure!(readable == allowed, "{path} {headers}: {response}");
        }
    }

    dev.interrupt()?;
    let stderr = text(&dev.output().await?.stderr);
    ensure!(stderr.contains("without authentication"), "{stderr}");
    ensure!(!stderr.contains("max_sessions"), "{stderr}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn sighup_does_not_end_a_node() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut cluster = Processes::single(dir.path()).await?;
    let node = &mut cluster.nodes[0];
    node.signal("HUP")?;
    wait::until("the reload", TIMEOUT, || async {
        ensure!(std::fs::read_to_string(node.log())?.contains("reloading"));
        Ok(())
    })
    .await?;
    http::publish(&node.node.edge, "news", "still here").await?;
    node.signal("TERM")?;
    node.signal("HUP")?;
    ensure!(node.exited(TIMEOUT).await? == Some(0), "{}", node.tail());
    Ok(())
}
