//! Clients over TLS, using our commands and common third-party programs.

use std::fs;
use std::path::Path;
use std::process::Output;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use fanfare_host::{Connector as _, TcpConnector, TlsConnector};
use fanfare_tests::certificates::Certificates;
use fanfare_tests::process::{Process, binary};
use fanfare_tests::wait::{until, within};
use fanfare_tests::wire::http;
use tokio::process::Command;

use ::http::Method;

const TIMEOUT: Duration = Duration::from_secs(120);
/// Long enough for a certificate reload, which happens every minute.
const MINUTE: Duration = Duration::from_secs(150);

fn run_test(story: impl Future<Output = Result<()>>) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()?;
    runtime.block_on(async { within("the story", 4 * TIMEOUT, story).await? })
}

/// A node whose clients speak TLS, with more settings.
async fn node(dir: &Path, certificates: &Certificates, env: &[(&str, &str)]) -> Result<Process> {
    let mut node = Process::alone(dir)?;
    for port in ["EDGE", "GRPC"] {
        for (name, path) in certificates.port(port, "n1") {
            node.env(&name, &path);
        }
    }
    for (name, value) in env {
        node.env(name, Path::new(value));
    }
    node.start()?;
    node.ready().await?;
    Ok(node)
}

/// Runs a command to completion, over TLS unless its arguments override that.
async fn fanfare(node: &Process, certificates: &Certificates, args: &[&str]) -> Result<Output> {
    let mut command = Command::new(binary()?);
    command
        .args(args)
        .env("FANFARE_CA", certificates.ca())
        .env("FANFARE_URL", format!("https://{}", node.node.edge))
        .env("FANFARE_GRPC", format!("https://{}", node.node.grpc));
    within(args[0], TIMEOUT, command.kill_on_drop(true).output())
        .await?
        .map_err(Into::into)
}

fn expect_success(what: &str, output: &Output) -> Result<String> {
    let (printed, noted) = (
        String::from_utf8_lossy(&output.stdout).into_owned(),
        String::from_utf8_lossy(&output.stderr),
    );
    ensure!(output.status.success(), "{what}: {printed}\n{noted}");
    Ok(printed)
}

#[test]
fn every_command_speaks_tls_and_the_doctor_finds_nothing_wrong() -> Result<()> {
    run_test(async {
        let dir = tempfile::tempdir()?;
        let certificates = Certificates::make(&dir.path().join("certs"), &["n1"])?;
        let node = node(dir.path(), &certificates, &[]).await?;
        let Process { node: at, .. } = &node;
        let edge = format!("https://{}", at.edge.replace("127.0.0.1", "localhost"));
        let grpc = format!("https://{}", at.grpc.replace("127.0.0.1", "localhost"));
        let ca = certificates.ca().display().to_string();
        let run = async |args: &[&str]| {
            expect_success(&args.join(" "), &fanfare(&node, &certificates, args).await?)
        };
        run(&["doctor", &edge, "--ca", &ca, "--grpc", &grpc]).await?;
        run(&["pub", "news", "hello"]).await?;
        for transport in ["ws", "sse", "longpoll", "tail", "grpc"] {
            let args = [
                "sub",
                "news",
                "--from=earliest",
                "--count=1",
                "--transport",
                transport,
            ];
            ensure!(run(&args).await?.contains("hello"), "{transport}");
        }
        // These commands contact each node at its advertised address.
        for args in [
            &["top", "--json"][..],
            &["sessions", "--json"],
            &["clients", "--json"],
        ] {
            run(args).await?;
        }
        let load = [
            "bench",
            "--seconds=1",
            "--warmup=0",
            "--topics=4",
            "--subscribers=12",
            "--rate=50",
        ];
        run(&[&load[..], &["--via=grpc,http,ws"]].concat()).await?;
        Ok(())
    })
}

#[test]
fn a_client_without_tls_or_with_the_wrong_ca_gets_advice() -> Result<()> {
    run_test(async {
        let dir = tempfile::tempdir()?;
        let certificates = Certificates::make(&dir.path().join("certs"), &["n1"])?;
        let node = node(dir.path(), &certificates, &[]).await?;
        let answer = http::get(&node.node.edge, "/v1/poll?topic=news").await?;
        ensure!(
            answer.status == 400 && answer.text().contains("write https://"),
            "{answer:?}"
        );
        let why = async |args: &[&str]| {
            let output = fanfare(&node, &certificates, args).await?;
            ensure!(!output.status.success(), "{args:?} worked");
            Ok(String::from_utf8_lossy(&output.stderr).into_owned())
        };
        let plain = format!("--grpc=http://{}", node.node.grpc);
        let printed = why(&["cluster", "status", &plain]).await?;
        ensure!(printed.contains("write https://"), "{printed}");
        let foreign_certificates = Certificates::make(&dir.path().join("others"), &["n1"])?;
        let ca = format!("--ca={}", foreign_certificates.ca().display());
        let printed = why(&["cluster", "status", &ca]).await?;
        ensure!(printed.contains("--ca"), "{printed}");
        Ok(())
    })
}

#[test]
fn a_port_may_accept_both_during_a_migration_and_counts_plaintext_clients() -> Result<()> {
    run_test(async {
        let dir = tempfile::tempdir()?;
        let certificates = Certificates::make(&dir.path().join("certs"), &["n1"])?;
        let both = [("FANFARE_EDGE__CLEARTEXT", "true")];
        let node = node(dir.path(), &certificates, &both).await?;
        http::publish(&node.node.edge, "news", "in cleartext").await?;
        let args = ["sub", "news", "--from=earliest", "--count=1"];
        let read = expect_success("sub", &fanfare(&node, &certificates, &args).await?)?;
        ensure!(read.contains("in cleartext"), "{read}");
        let left = async || {
            let text = http::get(&node.ops, "/metrics").await?.text();
            let count = http::metrics(&text)
                .get("fanfare_cleartext_connections")
                .copied();
            count.context("no such metric")
        };
        let path = "/v1/tail?topic=news";
        let open = http::open(&node.node.edge, Method::GET, path, &[], Bytes::new()).await?;
        until("one that is left", TIMEOUT, || async {
            ensure!(left().await? == 1.0);
            Ok(())
        })
        .await?;
        drop(open);
        until("none", TIMEOUT, || async {
            ensure!(left().await? == 0.0);
            Ok(())
        })
        .await
    })
}

#[test]
fn curl_speaks_http_2_over_tls() -> Result<()> {
    let version = std::process::Command::new("curl").arg("--version").output();
    if !version.is_ok_and(|printed| String::from_utf8_lossy(&printed.stdout).contains("HTTP2")) {
        // Skip the test if curl is missing or lacks HTTP/2.
        return Ok(());
    }
    run_test(async {
        let dir = tempfile::tempdir()?;
        let certificates = Certificates::make(&dir.path().join("certs"), &["n1"])?;
        let node = node(dir.path(), &certificates, &[]).await?;
        let url = format!(
            "https://{}/v1/publish?topic=news&timeout=30",
            node.node.edge
        );
        let mut curl = Command::new("curl");
        curl.args([
            "-sS",
            "--http2",
            "--noproxy",
            "*",
            "-w",
            " %{http_version} %{http_code}",
            "-d",
            "hello",
            "--cacert",
        ]);
        let output = curl.arg(certificates.ca()).arg(&url).output().await?;
        let printed = expect_success("curl", &output)?;
        ensure!(printed.ends_with(" 2 200"), "{printed}");
        Ok(())
    })
}

#[test]
fn s66_certificates_are_renewed_by_their_files_and_broken_ones_change_nothing() -> Result<()> {
    run_test(async {
        let dir = tempfile::tempdir()?;
        let old = Certificates::make(&dir.path().join("certs"), &["n1"])?;
        let new = Certificates::make(&dir.path().join("renewed"), &["n1"])?;
        // The gRPC port has its own certificate files.
        let own = Certificates::make(&dir.path().join("grpc"), &["n1"])?;
        let mut node = Process::alone(dir.path())?;
        for (name, path) in old
            .port("EDGE", "n1")
            .into_iter()
            .chain(own.port("GRPC", "n1"))
        {
            node.env(&name, &path);
        }
        node.start()?;
        node.ready().await?;
        let believes = async |certificates: &Certificates, at: &str| {
            let ca = fs::read_to_string(certificates.ca())?;
            let connector = TlsConnector::trusting(Arc::new(TcpConnector), &ca)?;
            connector.connect(&format!("https://{at}")).await?;
            Ok::<_, anyhow::Error>(())
        };
        believes(&old, &node.node.edge).await?;
        fs::copy(new.key("n1"), old.key("n1"))?;
        fs::copy(new.cert("n1"), old.cert("n1"))?;
        fs::write(own.key("n1"), "")?;
        until("the new certificate", MINUTE, || {
            believes(&new, &node.node.edge)
        })
        .await?;
        until("a warning about the broken certificate", MINUTE, || async {
            let log = fs::read_to_string(node.log())?;
            ensure!(
                log.contains("`grpc.tls`") && log.contains("the old one stays"),
                "{log}"
            );
            Ok(())
        })
        .await?;
        believes(&own, &node.node.grpc).await
    })
}
