//! Clients that send or read very slowly. Each is disconnected at its timeout, learns which one
//! where possible, and leaks nothing. The timeouts here are shorter than any realistic setting.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use fanfare_host::{Connector as _, Stream, TlsConnector};
use fanfare_server::config::{Edge, PerIp, Tls};
use fanfare_tests::certificates::Certificates;
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::wait::{until, within};
use fanfare_tests::wire::http;
use fanfare_tests::wire::machine;
use fanfare_tests::wire::ws::{self, Ws};
use futures_util::future::try_join_all;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{MissedTickBehavior, interval};

use super::http2::{PING, PREFACE, SETTINGS, frame};
use crate::support::{TIMEOUT, metric, wait_for_metric};

const SECOND: Duration = Duration::from_secs(1);

/// Configures one open node with these limits and a connection limit for the clients' shared
/// address, which reveals whether closed connections release their slots.
fn node(edge: Edge, connections: u32) -> Setup {
    Setup {
        edge: Edge {
            trusted_proxies: vec!["10.0.0.0/8".to_owned()],
            per_ip: PerIp {
                connections,
                requests: 0,
                ..PerIp::default()
            },
            ..edge
        },
        ..Setup::of(1)
    }
}

/// Reads until the node closes or resets the connection.
async fn rest(stream: &mut (impl AsyncRead + Unpin)) -> Result<String> {
    let mut all = Vec::new();
    within("the end", TIMEOUT, stream.read_to_end(&mut all))
        .await?
        .ok();
    Ok(String::from_utf8_lossy(&all).into_owned())
}

#[test]
fn s54_a_silent_connection_is_closed_unless_it_is_http2() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let certificates = Certificates::make(&dir.path().join("certs"), &["n1"])?;
    let edge = Edge {
        tls: Tls {
            cert: certificates.cert("n1"),
            key: certificates.key("n1"),
        },
        cleartext: true,
        header_timeout: 5 * SECOND,
        ..Edge::default()
    };
    let ca = std::fs::read_to_string(certificates.ca())?;
    Cluster::run_with(node(edge, 6), async |cluster| {
        let edge = &cluster.node(0).edge;
        let secure = TlsConnector::trusting(machine::current().connector, &ca)?;
        let open = async |secured: bool| -> Result<Stream> {
            Ok(match secured {
                true => secure.connect(&format!("https://{edge}")).await?,
                false => machine::connect(edge).await?,
            })
        };
        let mut patient = open(false).await?;
        let hello = [PREFACE, &frame(SETTINGS, 0, 0, &[])].concat();
        patient.write_all(&hello).await?;
        // The second round shows that the first one released its slots.
        for _ in 0..2 {
            // `\x16` is the first byte of a TLS handshake.
            let says = [
                (false, ""),
                (false, "G"),
                (false, "\x16"),
                (true, ""),
                (true, "G"),
            ];
            let silent = says.map(async |(secured, sent)| {
                let mut stream = open(secured).await?;
                stream.write_all(sent.as_bytes()).await?;
                let response = rest(&mut stream).await?;
                ensure!(!response.contains("HTTP/1.1 200"), "{sent:?}: {response}");
                Ok(())
            });
            try_join_all(silent).await?;
            // A slot is released after its socket is closed.
            wait_for_metric(cluster.ops(0), "fanfare_connections", 1.0).await?;
        }
        let ping = *b"is there";
        patient.write_all(&frame(PING, 0, 0, &ping)).await?;
        let acknowledged = async {
            let mut all = Vec::new();
            while !all.ends_with(&ping) {
                let read = patient.read_buf(&mut all).await?;
                ensure!(read > 0, "closed after {all:?}");
            }
            Ok(())
        };
        within("an answer to a ping", TIMEOUT, acknowledged).await?
    })
}

/// Sends a request head and then the body one byte at a time, until there is a response.
async fn send_slowly(edge: &str, head: &str, body: &str) -> Result<String> {
    let (mut reads, mut writes) = tokio::io::split(machine::connect(edge).await?);
    let head = format!("POST {head} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1000\r\n");
    let says = async {
        writes
            .write_all(format!("{head}\r\n{body}").as_bytes())
            .await
            .ok();
        let mut tick = interval(SECOND / 10);
        // Continue until the node stops reading.
        while writes.write_all(b"x").await.is_ok() {
            tick.tick().await;
        }
        std::future::pending::<()>().await;
    };
    tokio::select! {
        response = rest(&mut reads) => response,
        () = says => bail!("it never ends"),
    }
}

#[test]
fn s56_a_stalled_body_times_out() -> Result<()> {
    let edge = Edge {
        body_timeout: SECOND,
        ..Edge::default()
    };
    Cluster::run_with(node(edge, 0), async |cluster| {
        let edge = &cluster.node(0).edge;
        let slow = (0..20).map(|n| async move {
            let head = format!("/v1/publish?topic=slow.{n}");
            let response = send_slowly(edge, &head, "").await?;
            ensure!(response.starts_with("HTTP/1.1 408 "), "{response}");
            Ok(())
        });
        let others = async {
            for n in 0..20 {
                http::publish(edge, "others", &n.to_string()).await?;
            }
            Ok(())
        };
        tokio::try_join!(try_join_all(slow), others)?;
        for n in 0..20 {
            ensure!(!cluster.topic_exists(&format!("slow.{n}")).await?);
        }
        wait_for_metric(cluster.ops(0), "fanfare_publishing_bytes", 0.0).await
    })
}

#[test]
fn s57_a_client_that_stops_reading_is_dropped_and_others_get_everything() -> Result<()> {
    const READERS: u32 = 300;
    let edge = Edge {
        write_timeout: 2 * SECOND,
        ..Edge::default()
    };
    // Twice as many do not fit.
    let connections = READERS + READERS / 2;
    Cluster::run_with(node(edge, connections), async |cluster| {
        let edge = &cluster.node(0).edge;
        let mut well = Ws::open(edge, "topic=well").await?;
        while well.frame().await?["type"] != "subscribed" {}
        let piece = "x".repeat(32 << 10);
        for round in 1..=2 {
            let mut stopped = Vec::new();
            for n in 0..READERS {
                stopped.push(ws::stalled(edge, &format!("topic=stalled.{}", n % 4)).await?);
            }
            for n in 0..16 {
                for topic in 0..4 {
                    http::publish(edge, &format!("stalled.{topic}"), &piece).await?;
                }
                let text = n.to_string();
                http::publish(edge, "well", &text).await?;
                let frame = within("a message", TIMEOUT, well.frame()).await??;
                ensure!(frame["items"][0]["data"] == text, "{frame}");
            }
            wait_for_metric(cluster.ops(0), "fanfare_sessions", 1.0).await?;
            let named = "fanfare_refusals_total{code=\"slow_consumer\"}";
            wait_for_metric(cluster.ops(0), named, f64::from(READERS * round)).await?;
            wait_for_metric(cluster.ops(0), "fanfare_waiting_bytes", 0.0).await?;
        }
        Ok(())
    })
}

/// A subscriber that reads lines at its own pace. HTTP/1.0 avoids chunked encoding.
struct Lines {
    stream: Stream,
    read: Vec<u8>,
}

impl Lines {
    async fn open(edge: &str, from: &str) -> Result<Self> {
        let mut stream = machine::connect_narrow(edge).await?;
        let head = format!("GET /v1/tail?topic=slow&from={from} HTTP/1.0\r\nHost: {edge}\r\n\r\n");
        stream.write_all(head.as_bytes()).await?;
        let mut read = Vec::new();
        while !read.ends_with(b"\r\n\r\n") {
            read.push(within("a head", TIMEOUT, stream.read_u8()).await??);
        }
        ensure!(
            read.starts_with(b"HTTP/1.0 200 "),
            "{}",
            String::from_utf8_lossy(&read)
        );
        read.clear();
        Ok(Self { stream, read })
    }

    /// Returns the next line, or `None` at the end of the stream. A partial line is discarded.
    async fn next(&mut self) -> Result<Option<Value>> {
        let end = loop {
            if let Some(end) = self.read.iter().position(|byte| *byte == b'\n') {
                break end;
            }
            match within("a line", TIMEOUT, self.stream.read_buf(&mut self.read)).await? {
                Ok(1..) => {}
                Ok(0) | Err(_) => return Ok(None),
            }
        };
        let line: Vec<u8> = self.read.drain(..=end).collect();
        Ok(Some(serde_json::from_slice(&line)?))
    }
}

/// A subscriber's position. It may miss messages, but each one must be covered by a gap.
struct ReaderPosition {
    last: String,
    missed: u64,
}

impl ReaderPosition {
    fn offset(position: &str) -> Result<u64> {
        let (_, offset) = position.split_once('-').context("an offset")?;
        Ok(offset.parse()?)
    }

    fn on_line(&mut self, line: &Value) -> Result<()> {
        let last = Self::offset(&self.last)?;
        let next = match line["type"].as_str() {
            Some("message") => {
                let next = line["position"].as_str().context("a position")?;
                ensure!(Self::offset(next)? == last + 1, "{next} after {last}");
                next
            }
            Some("gap") => {
                let next = line["to"].as_str().context("an end")?;
                let missed = Self::offset(next)?.saturating_sub(last);
                ensure!(
                    line["missed"] == missed && missed > 0,
                    "{line} after {last}"
                );
                self.missed += missed;
                next
            }
            _ => return Ok(()),
        };
        next.clone_into(&mut self.last);
        Ok(())
    }
}

#[test]
fn s58_a_very_slow_reader_gets_a_gap_or_can_resume() -> Result<()> {
    const MESSAGES: u64 = 200;
    for (write_timeout, ends) in [(10 * TIMEOUT, false), (SECOND, true)] {
        let edge = Edge {
            write_timeout,
            tail_bytes: 1 << 20,
            waiting_bytes: 1 << 20,
            ..Edge::default()
        };
        let mut setup = node(edge, 0);
        // The budget holds only a few messages of each topic.
        (setup.history_budget, setup.shards) = (Some(2 << 20), 4);
        Cluster::run_with(setup, async |cluster| {
            let edge = &cluster.node(0).edge;
            let first = http::publish(edge, "slow", "first").await?;
            let mut lines = Lines::open(edge, &first).await?;
            let payload = "x".repeat(64 << 10);
            let mut last = String::new();
            for _ in 0..MESSAGES {
                last = http::publish(edge, "slow", &payload).await?;
                // Once it has ended there is less to read.
                if let Ok(byte) = within("a byte", TIMEOUT, lines.stream.read_u8()).await? {
                    lines.read.push(byte);
                }
                for name in ["waiting", "tail"] {
                    let held = metric(cluster.ops(0), &format!("fanfare_{name}_bytes")).await?;
                    ensure!(held <= f64::from(3 << 20), "{name}: {held}");
                }
            }
            if ends {
                wait_for_metric(cluster.ops(0), "fanfare_sessions", 0.0).await?;
                wait_for_metric(
                    cluster.ops(0),
                    "fanfare_refusals_total{code=\"slow_consumer\"}",
                    1.0,
                )
                .await?;
            }
            let mut stand = ReaderPosition {
                last: first,
                missed: 0,
            };
            let mut opened = 1;
            while stand.last != last {
                match lines.next().await? {
                    Some(line) => stand.on_line(&line)?,
                    None => {
                        lines = Lines::open(edge, &stand.last).await?;
                        opened += 1;
                    }
                }
            }
            ensure!(ends == (opened > 1), "{opened} times");
            ensure!(
                (1..MESSAGES).contains(&stand.missed),
                "{} missed",
                stand.missed
            );
            Ok(())
        })?;
    }
    Ok(())
}

#[test]
fn s59_a_client_that_ignores_pings_is_dropped_but_a_slow_one_is_not() -> Result<()> {
    Cluster::run_with(node(Edge::default(), 0), async |cluster| {
        let edge = &cluster.node(0).edge;
        // This client reads everything and sends nothing.
        let (mut mute, _) = ws::raw(edge, "topic=quiet&heartbeat=5").await?;
        let mut slow = ws::stalled(edge, "topic=busy&heartbeat=5").await?;
        let payload = "x".repeat(32 << 10);
        for _ in 0..32 {
            http::publish(edge, "busy", &payload).await?;
        }
        http::publish(edge, "busy", "the last one").await?;
        let reads = async {
            let mut tick = interval(SECOND);
            tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
            let mut some = [0; 1 << 10];
            loop {
                tick.tick().await;
                slow.read_exact(&mut some).await?;
            }
        };
        let last = tokio::select! {
            last = rest(&mut mute) => last?,
            ended = reads => return ended,
        };
        ensure!(last.contains("heartbeat_timeout"), "{last}");
        wait_for_metric(cluster.ops(0), "fanfare_sessions", 1.0).await?;
        let mut all = Vec::new();
        let whole = async {
            let last = b"the last one";
            loop {
                let read = slow.read_buf(&mut all).await?;
                let news = &all[all.len().saturating_sub(read + last.len())..];
                if news.windows(last.len()).any(|some| some == last) {
                    return Ok(());
                }
                let news = String::from_utf8_lossy(news);
                ensure!(read > 0, "the slow one has ended, too: {news}");
            }
        };
        within("the rest", TIMEOUT, whole).await?
    })
}

#[test]
fn s59_a_disconnect_during_an_upgrade_leaks_nothing() -> Result<()> {
    const AT_ONCE: u32 = 50;
    let edge = Edge {
        // With these timeouts, a connection that was not cleaned up would stay open.
        header_timeout: 10 * TIMEOUT,
        hello_timeout: 10 * TIMEOUT,
        ..Edge::default()
    };
    Cluster::run_real_with(node(edge, AT_ONCE), async |cluster| {
        let edge = &cluster.node(0).edge;
        let request = format!(
            "GET /v1/ws HTTP/1.1\r\nHost: {edge}\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\
             Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
        );
        let hello = [&request, "\u{1}"].concat();
        for _ in 0..20 {
            for sent in ["", &request[..40], &request, &hello] {
                let gone = (0..10).map(|_| async move {
                    let mut stream = tokio::net::TcpStream::connect(edge).await?;
                    stream.set_zero_linger()?;
                    stream.write_all(sent.as_bytes()).await?;
                    Ok::<_, anyhow::Error>(())
                });
                try_join_all(gone).await?;
            }
        }
        wait_for_metric(cluster.ops(0), "fanfare_sessions", 0.0).await?;
        // All of their slots must be free again.
        let all = || async {
            let some = (0..AT_ONCE).map(|_| Ws::open(edge, ""));
            try_join_all(some).await
        };
        until("the maximum number of connections", TIMEOUT, all).await?;
        Ok(())
    })
}
