//! Clients over TLS.

use anyhow::{Result, ensure};
use fanfare_tests::certificates::Certificates;
use fanfare_tests::operator::CommandOutput;
use fanfare_tests::process::Process;
use fanfare_tests::wire::http;

use crate::support::{command, in_temp_dir, open_stream, run_to_end, wait_for_metric};

/// Runs a test with a node whose clients speak TLS, with more settings.
fn with_tls(
    env: &[(&str, &str)],
    story: impl AsyncFnOnce(&Process, &Certificates) -> Result<()>,
) -> Result<()> {
    in_temp_dir(async |dir| {
        let certificates = Certificates::make(&dir.join("certs"), &["n1"])?;
        let mut node = Process::alone(dir)?;
        for port in ["EDGE", "GRPC"] {
            node.envs(certificates.port(port, "n1"));
        }
        node.envs(env.iter().copied());
        node.start_ready().await?;
        story(&node, &certificates).await
    })
}

/// Runs a command to completion, over TLS unless its arguments override that.
async fn fanfare(
    node: &Process,
    certificates: &Certificates,
    args: &[&str],
) -> Result<CommandOutput> {
    let mut command = command(args)?;
    command.env("FANFARE_CA", certificates.ca());
    command.env("FANFARE_URL", format!("https://{}", node.node.edge));
    command.env("FANFARE_GRPC", format!("https://{}", node.node.grpc));
    run_to_end(&mut command).await
}

#[test]
fn every_command_speaks_tls_and_the_doctor_finds_nothing_wrong() -> Result<()> {
    with_tls(&[], async |node, certificates| {
        let at = &node.node;
        let edge = format!("https://{}", at.edge.replace("127.0.0.1", "localhost"));
        let grpc = format!("https://{}", at.grpc.replace("127.0.0.1", "localhost"));
        let ca = certificates.ca().display().to_string();
        let run = async |args: &[&str]| {
            anyhow::Ok(fanfare(node, certificates, args).await?.done()?.stdout)
        };
        // Allow for a slow machine.
        let within = "--within=30s";
        run(&["doctor", &edge, within, "--ca", &ca, "--grpc", &grpc]).await?;
        run(&["pub", "news", "hello"]).await?;
        for transport in ["ws", "sse", "longpoll", "tail", "grpc"] {
            let transport = format!("--transport={transport}");
            let args = ["sub", "news", "--from=earliest", "--count=1", &transport];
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
    with_tls(&[], async |node, certificates| {
        let response = http::get(&node.node.edge, "/v1/poll?topic=news").await?;
        ensure!(
            response.status == 400 && response.text().contains("write https://"),
            "{response:?}"
        );
        let why = async |args: &[&str]| {
            let output = fanfare(node, certificates, args).await?;
            ensure!(output.code != Some(0), "{args:?} worked");
            Ok(output.stderr)
        };
        let plain = format!("--grpc=http://{}", node.node.grpc);
        let printed = why(&["cluster", "status", &plain]).await?;
        ensure!(printed.contains("write https://"), "{printed}");
        let foreign_certificates =
            Certificates::make(&node.data().with_file_name("others"), &["n1"])?;
        let ca = format!("--ca={}", foreign_certificates.ca().display());
        let printed = why(&["cluster", "status", &ca]).await?;
        ensure!(printed.contains("--ca"), "{printed}");
        Ok(())
    })
}

#[test]
fn a_port_may_accept_both_during_a_migration_and_counts_plaintext_clients() -> Result<()> {
    let both = [("FANFARE_EDGE__CLEARTEXT", "true")];
    with_tls(&both, async |node, certificates| {
        http::publish(&node.node.edge, "news", "in cleartext").await?;
        let args = ["sub", "news", "--from=earliest", "--count=1"];
        let read = fanfare(node, certificates, &args).await?.done()?.stdout;
        ensure!(read.contains("in cleartext"), "{read}");
        let cleartext = "fanfare_cleartext_connections";
        let path = "/v1/tail?topic=news";
        let open = open_stream(&node.node.edge, path, &[]).await?;
        wait_for_metric(&node.ops, cleartext, 1.0).await?;
        drop(open);
        wait_for_metric(&node.ops, cleartext, 0.0).await
    })
}
