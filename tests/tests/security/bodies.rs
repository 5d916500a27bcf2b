//! The size of a request body is limited, however the body is framed or compressed.

use std::time::Duration;

use anyhow::{Result, ensure};
use fanfare_tests::wait::within;
use fanfare_tests::wire::http;
use fanfare_tests::wire::machine;
use fanfare_tests::wire::plain::Plain;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::alone::{alone, verify_no_leak};
use crate::support::TIMEOUT;

#[test]
fn s32_a_body_is_limited_in_size() -> Result<()> {
    alone(async |node| {
        let edge = &node.node.edge;
        let publish = "POST /v1/publish?topic=news";
        let text = "Content-Type: text/plain\r\n";
        let bodies = verify_no_leak(node, async || {
            // This stands for a body that would decompress to 1 GiB of zeros.
            let bomb = vec![0; 1 << 20];
            let packed = format!("{text}Content-Encoding: gzip\r\n");
            let mut client = Plain::open(edge).await?;
            let response = client.request(publish, &packed, &bomb).await?;
            ensure!(response.status == 415, "{}", response.body);
            let response = client
                .request(publish, text, &[b'x'; (64 << 10) + 1])
                .await?;
            ensure!(response.status == 413, "{}", response.body);
            let response = client.request(publish, text, &[b'x'; 64 << 10]).await?;
            ensure!(response.status == 200, "{}", response.body);

            let mut client = Plain::open(edge).await?;
            client.begin(publish, text, 10 << 30).await?;
            let response = within("an answer", TIMEOUT, client.next_response()).await??;
            ensure!(response.status == 413, "{}", response.body);
            Box::pin(endless(edge)).await
        });
        Box::pin(bodies).await?;
        http::publish(edge, "news", "still here").await?;
        Ok(())
    })
}

/// Sends body chunks until the node stops accepting them.
async fn endless(edge: &str) -> Result<()> {
    let (mut reads, mut writes) = tokio::io::split(machine::connect(edge).await?);
    let head = "POST /v1/publish?topic=news HTTP/1.1\r\nHost: localhost\r\n\
                Content-Type: text/plain\r\nTransfer-Encoding: chunked\r\n\r\n";
    writes.write_all(head.as_bytes()).await?;
    let piece = [&b"10000\r\n"[..], &vec![b'x'; 64 << 10], b"\r\n"].concat();
    let sends = async {
        let (mut sent, mut pace) = (0, tokio::time::interval(Duration::from_millis(10)));
        while writes.write_all(&piece).await.is_ok() {
            sent += piece.len();
            pace.tick().await;
        }
        sent
    };
    let mut response = Vec::new();
    let reading = async {
        let mut buffer = [0; 4_096];
        while let Ok(count @ 1..) = reads.read(&mut buffer).await {
            response.extend_from_slice(&buffer[..count]);
        }
    };
    let both = Box::pin(async { tokio::join!(sends, reading) });
    let (sent, ()) = within("the end of an endless body", TIMEOUT, both).await?;
    let response = String::from_utf8_lossy(&response);
    ensure!(
        response.starts_with("HTTP/1.1 413 "),
        "after {sent}: {response}"
    );
    Ok(())
}
