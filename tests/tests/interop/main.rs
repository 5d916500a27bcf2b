//! Clients behind nginx, Caddy and HAProxy, configured as in deploy/. No transport is buffered, no
//! message is lost when a node dies or stops, and one client's errors do not affect the others. The
//! tests that need curl are here, too. All of them run only by name: `.ci/interop` does that.

mod curl;
mod nginx;
mod operations;
mod others;
mod security_page;
mod sessions;
mod starting;
mod streams;
#[path = "../support/mod.rs"]
#[expect(dead_code, reason = "the other tests use the rest")]
mod support;
mod survive;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::identity;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use fanfare_checker::Event;
use fanfare_tests::load::Traffic;
use fanfare_tests::operator::KillOnDrop;
use fanfare_tests::process::Processes;
use fanfare_tests::wait;
use fanfare_tests::wire::http;
use fanfare_tests::wire::seen::Seen;
use fanfare_tests::wire::session::{Begin, Session, TRANSPORTS, Transport};
use others::Proxy;
use serde_json::Value;

use crate::support::{TIMEOUT, command, in_temp_dir, load_plan, run_to_end, subscribe};

/// Much longer than a delivery takes, and much shorter than a buffered message would be delayed.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(60);

fn ensure_installed(program: &str) -> Result<()> {
    let found = others::find_program(program).map(drop);
    found.with_context(|| format!("there is no {program}: .ci/interop installs it"))
}

/// Runs a test with a cluster of processes.
fn with_cluster(
    program: &str,
    nodes: usize,
    story: impl AsyncFnOnce(&mut Processes) -> Result<()>,
) -> Result<()> {
    ensure_installed(program)?;
    // With four shards, the last node leads one, so that stopping it causes a failover.
    in_temp_dir(async |dir| story(&mut Processes::start(nodes, dir, 4).await?).await)
}

/// Runs a test with nginx in front of the last two of three nodes.
fn story(tell: impl AsyncFnOnce(&mut Processes, Proxy) -> Result<()>) -> Result<()> {
    with_cluster("nginx", 3, async |cluster| {
        let (nginx, _) = nginx::start(&cluster.endpoints()[1..], identity).await?;
        tell(cluster, nginx).await
    })
}

/// Returns the next message of an open session. A message that the proxy buffers never arrives.
async fn at_once(session: &mut Session, what: &str) -> Result<String> {
    let message = tokio::time::timeout(DELIVERY_TIMEOUT, session.message()).await;
    let message = message.with_context(|| format!("{what}: held back on the way"))?;
    Ok(message.with_context(|| what.to_owned())?.text())
}

#[test]
fn every_transport_passes_and_nothing_is_held_back() -> Result<()> {
    story(async |_, nginx| {
        for transport in TRANSPORTS {
            let topic = format!("pass.{transport}");
            http::publish(&nginx.endpoint.edge, &topic, "first").await?;
            let mut session = subscribe(transport, &nginx.endpoint, &topic, "earliest").await?;
            for text in ["first", "second", "third"] {
                if text != "first" {
                    http::publish(&nginx.endpoint.edge, &topic, text).await?;
                }
                let got = at_once(&mut session, topic.as_str()).await?;
                ensure!(got == text, "{topic}: {got} instead of {text}");
            }
        }
        Ok(())
    })
}

#[test]
fn a_page_is_served_over_tls_and_http2() -> Result<()> {
    with_cluster("nginx", 1, async |cluster| {
        let (nginx, tls) = nginx::start(&cluster.endpoints(), identity).await?;
        http::publish(&nginx.endpoint.edge, "news", "over tls").await?;
        let url = format!("https://{tls}/v1/sse?topic=news&from=earliest");
        let output = tempfile::NamedTempFile::new()?;
        let mut curl = Command::new("curl");
        curl.args([
            "--insecure",
            "--http2",
            "--no-buffer",
            "--include",
            "--silent",
            &url,
        ]);
        let curl = curl.stdin(Stdio::null()).stdout(output.reopen()?);
        let mut curl = KillOnDrop(curl.spawn().context("curl")?);
        wait::until("the event through TLS", DELIVERY_TIMEOUT, || async {
            let text = std::fs::read_to_string(output.path())?;
            ensure!(text.starts_with("HTTP/2 200"), "{text}");
            ensure!(text.contains(r#""data":"over tls""#), "{text}");
            Ok(())
        })
        .await?;
        ensure!(curl.0.try_wait()?.is_none(), "the stream has ended");
        Ok(())
    })
}

#[test]
fn killing_a_node_behind_the_proxy_loses_no_message() -> Result<()> {
    story(async |cluster, nginx| {
        let endpoint = [nginx.endpoint.clone()];
        let traffic = Traffic::start(&load_plan(150, 12, 24, 3), &endpoint).await?;
        traffic.acks(300, TIMEOUT).await?;
        for node in &cluster.nodes[1..] {
            let sessions = node.metric("fanfare_sessions").await?;
            ensure!(sessions > 0.0, "the proxy sent no client to {}", node.name);
        }
        let victim = cluster.nodes.last_mut().context("no node")?;
        traffic.fault("kill", &victim.name);
        victim.kill()?;
        traffic.acks(300, TIMEOUT).await?;
        victim.start_ready().await?;
        traffic.acks(300, TIMEOUT).await?;
        let (outcome, lines) = traffic.finish().await?;
        ensure!(outcome.is_clean(), "{outcome}\n{}", nginx.log());

        let mut carried: BTreeMap<String, String> = BTreeMap::new();
        let (mut received, mut resumed) = (BTreeSet::new(), 0);
        for line in lines {
            match line.event {
                Event::Subscribe {
                    session, transport, ..
                } => drop(carried.insert(session, transport)),
                Event::Message { session, .. } => {
                    received.insert(carried.get(&session).cloned().unwrap_or_default());
                }
                Event::Attached {
                    session, answer, ..
                } => resumed += usize::from(!session.ends_with("/0") && answer == "recovered"),
                _ => {}
            }
        }
        let all = TRANSPORTS.map(|transport| transport.to_string());
        ensure!(
            received == BTreeSet::from(all),
            "messages came over {received:?} only"
        );
        ensure!(
            resumed > 0,
            "no client had to resume: was the node behind the proxy?"
        );
        Ok(())
    })
}

#[test]
fn a_graceful_stop_behind_the_proxy_fails_no_poll() -> Result<()> {
    story(async |cluster, nginx| {
        http::publish(&nginx.endpoint.edge, "news", "before").await?;
        let mut stream = subscribe(Transport::Sse, &nginx.endpoint, "news", "earliest").await?;
        ensure!(at_once(&mut stream, "the stream").await? == "before");

        let stopping = cluster.nodes.last_mut().context("no node")?;
        stopping.signal("TERM")?;
        let mut polls = 0;
        let polled = async {
            loop {
                let response =
                    http::get(&nginx.endpoint.edge, "/v1/poll?topic=news&from=earliest").await?;
                ensure!(
                    response.status == 200,
                    "{}: {}",
                    response.status,
                    response.text()
                );
                polls += 1;
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        let code = tokio::select! { biased;
            failed = polled => { let failed: Result<()> = failed; failed?; bail!("polling never ended") }
            code = stopping.exited(TIMEOUT) => code?,
        };
        ensure!(code == Some(0), "exit code {code:?}");
        ensure!(polls > 0, "the node stopped before the first poll");

        // Clients of that node are told to reconnect, and continue through the proxy.
        http::publish(&nginx.endpoint.edge, "news", "after").await?;
        let mut cursor = stream.cursor().context("no cursor")?.to_owned();
        loop {
            match tokio::time::timeout(DELIVERY_TIMEOUT, stream.next()).await?? {
                Some(Seen::Message(message)) => {
                    ensure!(message.text() == "after", "{}", message.text());
                    return Ok(());
                }
                Some(Seen::Attached(_) | Seen::Heartbeat) => {}
                Some(Seen::Disconnect { .. }) | None => {
                    cursor = stream.cursor().map_or(cursor, str::to_owned);
                    let begin = Begin::Cursor(cursor.clone());
                    let again = Session::open(Transport::Sse, &nginx.endpoint, &["news"], &begin);
                    stream = again.await?;
                }
                Some(other) => bail!("not a message: {other:?}"),
            }
        }
    })
}

#[test]
fn a_proxy_misconfiguration_is_found_and_its_directive_named() -> Result<()> {
    let spoil = |shipped: String| {
        shipped
            .replace(
                "proxy_buffering off;",
                "proxy_buffering on; proxy_ignore_headers X-Accel-Buffering;",
            )
            // Keep nginx from marking a node as down after the connections that it times out.
            .replace("max_fails=2", "max_fails=0")
            // With its defaults, nginx holds back data until a buffer is full.
            .replace("proxy_http_version 1.1;", "proxy_http_version 1.0;")
            .replace("proxy_read_timeout 75s;", "proxy_read_timeout 10s;")
            .replace("proxy_set_header Upgrade $http_upgrade;", "")
    };
    with_cluster("nginx", 1, async |cluster| {
        let (nginx, _) = nginx::start(&cluster.endpoints(), spoil).await?;
        let url = format!("http://{}", nginx.endpoint.edge);
        let args = &["doctor", &url, "--patience", "30s", "--json"];
        let output = run_to_end(&mut command(args)?).await?.exits(1)?;
        let report: Value = serde_json::from_str(&output.stdout)?;
        for (fault, directive) in [
            ("buffering", "proxy_buffering off"),
            ("idle_cut", "proxy_read_timeout 75s"),
            ("no_upgrade", "proxy_set_header Upgrade"),
        ] {
            let findings = report["findings"].as_array().context("no findings")?;
            let found = findings.iter().find(|finding| finding["name"] == fault);
            let found = found.with_context(|| format!("no {fault} in {output}"))?;
            let advice = found["do"].to_string();
            ensure!(advice.contains(directive), "{fault}: {advice}");
            ensure!(
                !advice.contains("Caddy"),
                "nginx identified itself: {advice}"
            );
        }
        Ok(())
    })
}

#[test]
fn nothing_is_wrong_with_the_shipped_proxy() -> Result<()> {
    story(async |_, nginx| {
        let url = format!("http://{}", nginx.endpoint.edge);
        let grpc = format!("http://{}", nginx.endpoint.grpc);
        // The timeout can be generous, because a buffered message never arrives.
        let args = ["doctor", &url, "--grpc", &grpc, "--within", "30s", "--json"];
        let output = run_to_end(&mut command(&args)?).await?.done()?;
        let report: Value = serde_json::from_str(&output.stdout)?;
        ensure!(report["sound"] == true, "{output}");
        Ok(())
    })
}
