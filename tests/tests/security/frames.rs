//! Hand-written WebSocket frames: protocol violations close the socket with the matching status,
//! and oversized frames are never buffered.

use anyhow::{Context as _, Result, bail, ensure};
use fanfare_host::Stream;
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::within;
use fanfare_tests::wire::machine;
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::alone::{alone, verify_no_leak};
use crate::support::{TIMEOUT, contains, hello, post_batch};

const LAST: u8 = 0x80;
const TEXT: u8 = 1;
const CLOSE: u8 = 8;
const PING: u8 = 9;

/// A socket for sending raw bytes.
struct Raw(Stream);

impl Raw {
    async fn open(address: &str) -> Result<Self> {
        let mut stream = machine::connect(address).await?;
        let request = format!(
            "GET /v1/ws HTTP/1.1\r\nHost: {address}\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\
             Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
        );
        stream.write_all(request.as_bytes()).await?;
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(stream.read_u8().await?);
        }
        ensure!(head.starts_with(b"HTTP/1.1 101 "));
        let mut raw = Self(stream);
        raw.send(&frame(LAST | TEXT, br#"{"type":"hello"}"#))
            .await?;
        ensure!(raw.next_frame().await?["type"] == "welcome");
        Ok(raw)
    }

    async fn send(&mut self, bytes: &[u8]) -> Result<()> {
        Ok(self.0.write_all(bytes).await?)
    }

    /// The next JSON frame.
    async fn next_frame(&mut self) -> Result<Value> {
        loop {
            match within("a frame", TIMEOUT, self.next()).await?? {
                (CLOSE, payload) => bail!("closed: {payload:?}"),
                (PING, _) => {}
                (_, payload) => return Ok(serde_json::from_slice(&payload)?),
            }
        }
    }

    /// Skips to the next Close frame and returns its status.
    async fn status(&mut self) -> Result<u16> {
        loop {
            if let (CLOSE, payload) = within("a Close", TIMEOUT, self.next()).await?? {
                let status = payload.first_chunk().context("no status")?;
                return Ok(u16::from_be_bytes(*status));
            }
        }
    }

    async fn next(&mut self) -> Result<(u8, Vec<u8>)> {
        let first = self.0.read_u8().await?;
        let length = match self.0.read_u8().await? {
            126 => usize::from(self.0.read_u16().await?),
            127 => usize::try_from(self.0.read_u64().await?)?,
            short => usize::from(short),
        };
        let mut payload = vec![0; length];
        self.0.read_exact(&mut payload).await?;
        Ok((first & 0x0f, payload))
    }
}

/// Builds the header of a client frame with an all-zero mask.
fn header(first: u8, length: u64) -> Vec<u8> {
    let mut out = vec![first];
    match (u8::try_from(length), u16::try_from(length)) {
        (Ok(short @ 0..=125), _) => out.push(0x80 | short),
        (_, Ok(medium)) => {
            out.push(0x80 | 126);
            out.extend(medium.to_be_bytes());
        }
        _ => {
            out.push(0x80 | 127);
            out.extend(length.to_be_bytes());
        }
    }
    out.extend([0; 4]);
    out
}

fn frame(first: u8, payload: &[u8]) -> Vec<u8> {
    [header(first, payload.len() as u64), payload.to_vec()].concat()
}

#[test]
fn s37_a_protocol_violation_is_named() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let edge = &cluster.node(0).edge;
        let text = LAST | TEXT;
        // `é` is two bytes, and the second one never comes.
        let split = [frame(TEXT, b"{\"type\":\"\xc3"), frame(LAST, b"(\"}")].concat();
        let cases = [
            ("unmasked", [&[text, 2][..], b"{}"].concat(), 1002),
            ("reserved bits", frame(text | 0x20, b"{}"), 1002),
            ("deflated", frame(text | 0x40, &[0xaa, 0x56, 0x2a]), 1002),
            ("an opcode of data", frame(LAST | 3, b"{}"), 1002),
            ("an opcode of control", frame(LAST | 0xb, b""), 1002),
            ("a long ping", frame(LAST | PING, &[0; 126]), 1002),
            ("a ping in parts", frame(PING, b"a"), 1002),
            ("the end of nothing", frame(LAST, b"{}"), 1002),
            (
                "two at once",
                [frame(TEXT, b"{"), frame(text, b"{}")].concat(),
                1002,
            ),
            ("half a status", frame(LAST | CLOSE, &[3]), 1002),
            (
                "a status that nobody may send",
                frame(LAST | CLOSE, &[3, 0xed]),
                1002,
            ),
            ("a length below zero", header(text, 1 << 63), 1009),
            ("bad text", frame(text, b"{\"type\":\"\xff\"}"), 1007),
            ("bad text in parts", split, 1007),
        ];
        for (name, bytes, status) in cases {
            let mut raw = Raw::open(edge).await?;
            raw.send(&bytes).await?;
            let close_code = raw.status().await.with_context(|| name)?;
            ensure!(close_code == status, "{name}: {close_code}");
        }
        Ok(())
    })
}

#[test]
fn s38_oversized_frames_are_refused_and_not_buffered() -> Result<()> {
    alone(async |node| {
        let edge = &node.node.edge;
        let limit = 256 << 10;
        let large = |length: usize| {
            let begin = br#"{"type":"publish","id":7,"topic":"news","data":""#;
            [&begin[..], &vec![b'x'; length - begin.len() - 2], b"\"}"].concat()
        };
        let refused = async |raw: &mut Raw| {
            let error = raw.next_frame().await?;
            ensure!(
                error["id"] == 7 && error["code"] == "payload_too_large",
                "{error}"
            );
            raw.send(&frame(LAST | TEXT, br#"{"type":"ping","id":8}"#))
                .await?;
            let pong = raw.next_frame().await?;
            ensure!(pong["type"] == "pong", "{pong}");
            Ok::<_, anyhow::Error>(())
        };
        let parts = {
            let text = large(limit + 1);
            let mut parts = frame(TEXT, &text[..1]);
            for part in text[1..].chunks(4 << 10) {
                parts.extend(frame(0, part));
            }
            parts.extend(frame(LAST, b""));
            parts
        };
        verify_no_leak(node, async || {
            let mut raw = Raw::open(edge).await?;
            raw.send(&frame(LAST | TEXT, &large(limit + 1))).await?;
            refused(&mut raw).await?;
            // The frame is far too large to buffer, but the session survives it.
            raw.send(&frame(LAST | TEXT, &large(32 << 20))).await?;
            refused(&mut raw).await?;

            let mut raw = Raw::open(edge).await?;
            raw.send(&parts).await?;
            refused(&mut raw).await?;
            // The node closes the socket instead of waiting for the end of this frame.
            raw.send(&header(LAST | TEXT, 1 << 62)).await?;
            ensure!(raw.status().await? == 1009);
            Ok(())
        })
        .await
    })
}

#[test]
fn s40_malicious_json_is_refused_with_its_cause() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let edge = &cluster.node(0).edge;
        let deep = format!("{}{}", "[".repeat(200), "]".repeat(200));
        let publish =
            |data: &str| format!(r#"{{"type":"publish","id":7,"topic":"news","data":{data}}}"#);
        let members: String = (0..20_000).map(|n| format!(r#""m{n}":0,"#)).collect();
        let cases = [
            (publish(&deep), "invalid_payload"),
            (
                r#"{"type":"ping","id":7,"id":8}"#.to_owned(),
                "invalid_argument",
            ),
            (
                r#"{"type":"ping","id":1e999}"#.to_owned(),
                "invalid_argument",
            ),
            (r#"{"type":"ping","id":-1}"#.to_owned(), "invalid_argument"),
            (
                r#"{"type":"subscribe","id":7,"topic":"a\ud800"}"#.to_owned(),
                "invalid_topic",
            ),
            (
                r#"{"type":"subscribe","id":7,"topic":["a"]}"#.to_owned(),
                "invalid_argument",
            ),
        ];
        let mut ws = hello(edge, None).await?;
        for (text, code) in cases {
            ws.send_text(&text).await?;
            let shown = &text[..text.len().min(80)];
            let error = ws.frame().await.with_context(|| shown.to_owned())?;
            ensure!(
                error["type"] == "error" && error["code"] == code,
                "{shown}: {error}"
            );
            ensure!(
                error.to_string().len() < 1_000,
                "the error must not grow with the input: {error}"
            );
        }
        // The node must not process all members just to name the wrong one.
        ws.send_text(&format!(r#"{{"type":"ping","id":7,{members}"z":0}}"#))
            .await?;
        ensure!(ws.frame().await?["code"] == "protocol_error");

        let batch = format!(r#"{{"topic":"news","data":{deep}}}"#);
        let response = post_batch(edge, None, &batch).await?;
        contains(&response.text(), &["invalid_payload"])?;
        ensure!(!cluster.topic_exists("news").await?);
        Ok(())
    })
}
