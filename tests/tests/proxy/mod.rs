//! Clients behind nginx, Caddy and HAProxy, configured as in deploy/. No transport is buffered, no
//! message is lost when a node dies or stops, and one client's errors do not affect the others. If
//! a proxy is not installed, its tests print a notice and pass, unless `PROXIES=required` is set.

mod nginx;
mod others;
mod sessions;
mod starting;
mod streams;
mod survive;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use fanfare_checker::Event;
use fanfare_tests::load::{Plan, Traffic};
use fanfare_tests::operator::fanfare;
use fanfare_tests::process::Processes;
use fanfare_tests::wait;
use fanfare_tests::wire::http;
use fanfare_tests::wire::seen::Seen;
use fanfare_tests::wire::session::{Begin, Node, Session, Transport};
use nginx::Nginx;
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(120);
const TEST_TIMEOUT: Duration = Duration::from_secs(600);
/// Much longer than a delivery takes, and much shorter than a buffered message would be delayed.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns false, and prints a notice, if the proxy is not installed.
fn installed(program: &str) -> Result<bool> {
    let there = nginx::find_program(program).is_some();
    if !there {
        let required = std::env::var("PROXIES").is_ok_and(|value| value == "required");
        ensure!(!required, "there is no {program}: .ci/install has it");
        let text = format!("\nproxy: NOT tried: there is no {program} on this machine");
        writeln!(std::io::stdout(), "{text}")?;
    }
    Ok(there)
}

/// Runs a test with nginx in front of the last two of three nodes, if nginx is installed.
fn story<F>(tell: impl FnOnce(Processes, Nginx) -> F) -> Result<()>
where
    F: Future<Output = Result<()>>,
{
    edited(|shipped| shipped, tell)
}

/// Like `story`, with an edited configuration. The nodes run until their new owner is dropped.
fn edited<F>(
    edit: impl Fn(String) -> String,
    tell: impl FnOnce(Processes, Nginx) -> F,
) -> Result<()>
where
    F: Future<Output = Result<()>>,
{
    if !installed("nginx")? {
        return Ok(());
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    let told = async {
        let dir = tempfile::tempdir()?;
        let cluster = Processes::start(3, dir.path(), 4).await?;
        let behind: Vec<Node> = cluster.nodes[1..].iter().map(|n| n.node.clone()).collect();
        let nginx = Nginx::start(&behind, edit).await?;
        tell(cluster, nginx).await
    };
    runtime.block_on(async { tokio::time::timeout(TEST_TIMEOUT, told).await })?
}

/// Returns the next message of an open session. A message that the proxy buffers never arrives.
async fn at_once(session: &mut Session, what: &str) -> Result<String> {
    let message = tokio::time::timeout(DELIVERY_TIMEOUT, session.message()).await;
    let message = message.with_context(|| format!("{what}: held back on the way"))?;
    Ok(message.with_context(|| what.to_owned())?.text())
}

#[test]
fn every_transport_passes_and_nothing_is_held_back() -> Result<()> {
    story(|cluster, nginx| async move {
        let _running = cluster;
        for transport in Transport::ALL {
            let topic = format!("pass.{transport}");
            let topics = [topic.as_str()];
            http::publish(&nginx.endpoint.edge, &topic, "first").await?;
            let begin = Begin::From("earliest".to_owned());
            let mut session = Session::open(transport, &nginx.endpoint, &topics, &begin).await?;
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
    story(|cluster, nginx| async move {
        let _running = cluster;
        http::publish(&nginx.endpoint.edge, "news", "over tls").await?;
        let url = format!("https://{}/v1/sse?topic=news&from=earliest", nginx.tls);
        let said = tempfile::NamedTempFile::new()?;
        let mut curl = Command::new("curl");
        curl.args([
            "--insecure",
            "--http2",
            "--no-buffer",
            "--include",
            "--silent",
            &url,
        ]);
        let curl = curl.stdin(Stdio::null()).stdout(said.reopen()?);
        let mut curl = Killed(curl.spawn().context("curl")?);
        wait::until("the event through TLS", DELIVERY_TIMEOUT, || async {
            let text = std::fs::read_to_string(said.path())?;
            ensure!(text.starts_with("HTTP/2 200"), "{text}");
            ensure!(text.contains(r#""data":"over tls""#), "{text}");
            Ok(())
        })
        .await?;
        ensure!(curl.0.try_wait()?.is_none(), "the stream has ended");
        Ok(())
    })
}

struct Killed(std::process::Child);

impl Drop for Killed {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

#[test]
fn killing_a_node_behind_the_proxy_loses_no_message() -> Result<()> {
    story(|mut cluster, nginx| async move {
        let plan = Plan {
            rate: 150,
            topics: 12,
            subscribers: 24,
            streams: 3,
            ..Plan::story()
        };
        let endpoint = [nginx.endpoint.clone()];
        let traffic = Traffic::start(&plan, &endpoint).await?;
        traffic.acks(300, TIMEOUT).await?;
        for node in &cluster.nodes[1..] {
            let metrics = http::get(&node.ops, "/metrics").await?;
            let served = http::metrics(&metrics.text());
            let sessions = served.get("fanfare_sessions").copied().unwrap_or_default();
            ensure!(sessions > 0.0, "the proxy sent no client to {}", node.name);
        }
        let victim = cluster.nodes.last_mut().context("no node")?;
        traffic.fault("kill", &victim.name);
        victim.kill()?;
        traffic.acks(300, TIMEOUT).await?;
        victim.start()?;
        victim.ready().await?;
        traffic.acks(300, TIMEOUT).await?;
        let (outcome, lines) = traffic.finish().await?;
        ensure!(outcome.is_clean(), "{outcome}\n{}", nginx.log());

        let mut carried: BTreeMap<String, String> = BTreeMap::new();
        let (mut heard, mut resumed) = (BTreeSet::new(), 0);
        for line in lines {
            match line.event {
                Event::Subscribe {
                    session, transport, ..
                } => drop(carried.insert(session, transport)),
                Event::Message { session, .. } => {
                    heard.insert(carried.get(&session).cloned().unwrap_or_default());
                }
                Event::Attached {
                    session, answer, ..
                } => resumed += usize::from(!session.ends_with("/0") && answer == "recovered"),
                _ => {}
            }
        }
        let all = Transport::ALL.map(|transport| transport.to_string());
        ensure!(
            heard == BTreeSet::from(all),
            "messages came over {heard:?} only"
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
    story(|mut cluster, nginx| async move {
        http::publish(&nginx.endpoint.edge, "news", "before").await?;
        let begin = Begin::From("earliest".to_owned());
        let mut stream = Session::open(Transport::Sse, &nginx.endpoint, &["news"], &begin).await?;
        ensure!(at_once(&mut stream, "the stream").await? == "before");

        let stopping = cluster.nodes.last_mut().context("no node")?;
        stopping.signal("TERM")?;
        let mut polls = 0;
        let polled = async {
            loop {
                let answer =
                    http::get(&nginx.endpoint.edge, "/v1/poll?topic=news&from=earliest").await?;
                ensure!(answer.status == 200, "{}: {}", answer.status, answer.text());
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
                Some(gap @ Seen::Gap(_)) => bail!("left out: {gap:?}"),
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
    edited(spoil, |cluster, nginx| async move {
        let _running = cluster;
        let url = format!("http://{}", nginx.endpoint.edge);
        let said = fanfare(
            &["doctor", &url, "--patience", "30s", "--json"],
            &[],
            TIMEOUT,
        )
        .await?;
        ensure!(said.code == Some(1), "{said}");
        let report: Value = serde_json::from_str(&said.stdout)?;
        for (fault, directive) in [
            ("buffering", "proxy_buffering off"),
            ("idle_cut", "proxy_read_timeout 75s"),
            ("no_upgrade", "proxy_set_header Upgrade"),
        ] {
            let findings = report["findings"].as_array().context("no findings")?;
            let found = findings.iter().find(|finding| finding["name"] == fault);
            let found = found.with_context(|| format!("no {fault} in {said}"))?;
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
    story(|cluster, nginx| async move {
        let _running = cluster;
        let url = format!("http://{}", nginx.endpoint.edge);
        let grpc = format!("http://{}", nginx.endpoint.grpc);
        // The timeout can be generous, because a buffered message never arrives.
        let args = ["doctor", &url, "--grpc", &grpc, "--within", "30s", "--json"];
        let said = fanfare(&args, &[], TIMEOUT).await?.done()?;
        let report: Value = serde_json::from_str(&said.stdout)?;
        ensure!(report["sound"] == true, "{said}");
        Ok(())
    })
}
