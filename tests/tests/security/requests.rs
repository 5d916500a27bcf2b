//! Malicious HTTP/1.1 requests are rejected or disconnected, and nothing in them is published.

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::within;
use fanfare_tests::wire::machine;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::support::TIMEOUT;

/// A smuggled request that must never be executed.
const SMUGGLED: &str =
    "POST /v1/publish?topic=hidden HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\nx";

/// Sends raw bytes and returns everything received until the node closes the connection.
async fn exchange_raw(address: &str, bytes: &str) -> Result<String> {
    let mut stream = machine::connect(address).await?;
    stream.write_all(bytes.as_bytes()).await?;
    let mut response = Vec::new();
    let read = within("the end", TIMEOUT, stream.read_to_end(&mut response)).await;
    read.with_context(|| bytes.to_owned())??;
    Ok(String::from_utf8_lossy(&response).into_owned())
}

#[test]
fn s30_request_smuggling_is_refused() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let edge = &cluster.node(0).edge;
        let post = |headers: &str, body: &str| {
            let head = "POST /v1/publish?topic=seen HTTP/1.1\r\nHost: localhost\r\n";
            format!("{head}{headers}\r\n{body}")
        };
        let ended = format!("0\r\n\r\n{SMUGGLED}");
        let (whole, inside) = (ended.len(), SMUGGLED.len());
        // A proxy could disagree about where these requests end, so the node responds once and
        // closes.
        let closing = format!("Connection: close\r\nContent-Length: {inside}\r\n");
        let closing = post(&closing, SMUGGLED);
        let two_ends = [
            post(
                &format!("Content-Length: {whole}\r\nTransfer-Encoding: chunked\r\n"),
                &ended,
            ),
            post(
                &format!("Transfer-Encoding: chunked\r\nContent-Length: {whole}\r\n"),
                &ended,
            ),
            closing.clone(),
            closing.replacen("\r\n", "\n", 5),
            closing.replacen("POST /v1/publish", "GET /v1/poll", 1),
        ];
        for request in two_ends {
            let response = exchange_raw(edge, &request).await?;
            let response_count = response.matches("HTTP/1.1 ").count();
            ensure!(response_count == 1, "{request}\n\n{response}");
        }
        let senseless = [
            post("Content-Length: 5\r\nContent-Length: 6\r\n", SMUGGLED),
            post("Content-Length: +5\r\n", SMUGGLED),
            post("Content-Length: -1\r\n", SMUGGLED),
            post("Content-Length: 0x5\r\n", SMUGGLED),
            post("Content-Length: 99999999999999999999\r\n", SMUGGLED),
            post("Transfer-Encoding: xchunked\r\n", &ended),
            post("Transfer-Encoding: chunked, identity\r\n", &ended),
            post("Transfer-Encoding : chunked\r\n", &ended),
            post("Content-Length : 5\r\n", SMUGGLED),
            post("X-Folded: a\r\n Transfer-Encoding: chunked\r\n", &ended),
            post("X-Nothing: a\0b\r\n", SMUGGLED),
            post("X-Return: a\rb\r\n", SMUGGLED),
            post("Transfer-Encoding: chunked\r\n", &ended).replacen("HTTP/1.1", "HTTP/1.0", 1),
            post("Transfer-Encoding: chunked\r\n", "fffffffffffffffff\r\nx"),
            post("Transfer-Encoding: chunked\r\n", "-1\r\nx"),
            post("Transfer-Encoding: chunked\r\n", "1\r\nxy\r\n0\r\n\r\n"),
        ];
        for request in senseless {
            let response = exchange_raw(edge, &request).await?;
            ensure!(
                response.starts_with("HTTP/1.1 400 ") || response.starts_with("HTTP/1.0 400 "),
                "{request}\n\n{response}"
            );
            ensure!(
                response.matches("HTTP/1.").count() == 1,
                "{request}\n\n{response}"
            );
        }
        ensure!(!cluster.topic_exists("hidden").await?);
        Ok(())
    })
}

#[test]
fn s31_a_head_is_limited_in_size_and_has_one_host() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let edge = &cluster.node(0).edge;
        let long = format!("X-Long: {}\r\n", "x".repeat(33 << 10));
        let many: String = (0..101).map(|n| format!("X-{n}: 1\r\n")).collect();
        let host = "Host: localhost\r\n";
        for (headers, status) in [
            (format!("{host}{long}"), 431),
            (format!("{host}{many}"), 431),
            (String::new(), 200),
            (host.repeat(2), 400),
            (format!("{host}Host: evil.example\r\n"), 400),
            (host.to_owned(), 200),
        ] {
            let request =
                format!("GET /v1/poll?topic=news HTTP/1.1\r\nConnection: close\r\n{headers}\r\n");
            let response = exchange_raw(edge, &request).await?;
            ensure!(
                response.starts_with(&format!("HTTP/1.1 {status} ")),
                "{status}: {response}"
            );
        }
        // Old monitoring tools send such requests; browsers do not.
        let response = exchange_raw(edge, "GET /v1/poll?topic=news HTTP/1.0\r\n\r\n").await?;
        ensure!(response.starts_with("HTTP/1.0 200 "), "{response}");
        Ok(())
    })
}
