//! The two commands that run nodes: `dev` beyond loopback and on a taken port, and `serve` under SIGHUP.

use std::net::TcpListener;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::wire::http;
use fanfare_tests::wire::plain::Plain;
use fanfare_tests::wire::session::Node;

use crate::support::{Running, TIMEOUT, fanfare, nowhere, run_to_end, succeeds, with_node};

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
    let rules = tempfile::NamedTempFile::new()?;
    std::fs::write(&rules, "[[rule]]\npattern = 'news'\nclass = 'ephemeral'")?;
    command.arg("--rules").arg(rules.path());
    let mut dev = Running::start(command.arg("--dir").arg(dir.path()))?;
    let mut printed = String::new();
    for _ in 0..6 {
        printed += &dev.line().await?;
    }
    let usable = format!("http://127.0.0.1:{}", 8080 + offset);
    ensure!(printed.contains(&usable), "{printed}");

    http::publish(&node.edge, "news", "hello").await?;
    let topics = succeeds(&node, &["topic", "list"]).await?;
    ensure!(topics.contains("ephemeral"), "--rules: {topics}");
    for private in [7070, 9100] {
        ensure!(std::net::TcpStream::connect(other(private)).is_err());
    }
    let mut client = Plain::open(&node.edge).await?;
    let page = client.request("GET /", "Host: push:1\r\n", b"").await?.head;
    let own = format!("ws://push:{}", 8080 + offset);
    ensure!(page.contains(&own), "the page may not connect: {page}");
    for path in ["/dev/cluster", "/v1/poll?topic=news"] {
        for (host, page, allowed) in [
            ("push:1", "push:2", true),
            ("192.0.2.7:1", "192.0.2.7:2", true),
            ("push:1", "other.example", false),
            ("other.example", "other.example", false),
        ] {
            let headers = format!("Host: {host}\r\nOrigin: http://{page}\r\n");
            let response = client
                .request(&format!("GET {path}"), &headers, b"")
                .await?;
            let readable =
                response.status == 200 && response.head.contains("access-control-allow-origin");
            ensure!(readable == allowed, "{path} {headers}: {response:?}");
        }
    }

    let stderr = dev.interrupt().await?.stderr;
    ensure!(stderr.contains("without authentication"), "{stderr}");
    ensure!(!stderr.contains("max_sessions"), "{stderr}");
    Ok(())
}

#[tokio::test]
async fn dev_says_how_to_avoid_a_port_that_is_taken() -> Result<()> {
    let (dir, taken) = (tempfile::tempdir()?, TcpListener::bind("127.0.0.1:0")?);
    let offset = format!("--port-offset={}", taken.local_addr()?.port() - 8080);
    let mut dev = fanfare(&nowhere()?, &["dev", "--nodes=1", &offset])?;
    let output = run_to_end(dev.arg("--dir").arg(dir.path())).await?;
    ensure!(output.code == Some(2), "{}", output.stderr);
    ensure!(output.stderr.contains("--port-offset"), "{}", output.stderr);
    Ok(())
}

#[test]
fn sighup_does_not_end_a_node() -> Result<()> {
    with_node(&[], async |node| {
        node.signal("HUP")?;
        node.wait_for_log(&["reloading"]).await?;
        http::publish(&node.node.edge, "news", "still here").await?;
        node.signal("TERM")?;
        node.signal("HUP")?;
        ensure!(node.exited(TIMEOUT).await? == Some(0), "{}", node.tail());
        Ok(())
    })
}
