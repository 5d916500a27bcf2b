//! Hand-written HTTP/2 that no library would send. The node terminates abusive connections, retains
//! no memory for them, and keeps serving other clients.

use std::convert::Infallible;
use std::future::pending;

use anyhow::{Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::within;
use fanfare_tests::wire::http;
use fanfare_tests::wire::machine;
use fanfare_tests::wire::plain::Plain;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::alone::{alone, verify_no_leak};
use crate::support::{TIMEOUT, wait_for_metric};

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
pub(super) const SETTINGS: u8 = 4;
pub(super) const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
const CONTINUATION: u8 = 9;

const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

pub(super) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

pub(super) fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len())
        .unwrap_or(u32::MAX)
        .to_be_bytes();
    let head = [&length[1..], &[kind, flags], &stream.to_be_bytes()].concat();
    [&head[..], payload].concat()
}

/// Encodes a header without indexing, with its name given as a static table index.
fn field(name: u8, value: &str) -> Vec<u8> {
    let length = u8::try_from(value.len()).unwrap_or(126);
    [&[name, length][..], value.as_bytes()].concat()
}

/// The headers of a request: `0x82` is GET, `0x83` POST.
fn head(method: u8, path: &str) -> Vec<u8> {
    [vec![method, 0x86], field(4, path), field(1, "localhost")].concat()
}

/// A complete request on stream 3, which gets a response if the connection is still open.
fn ready_request() -> Vec<u8> {
    let fields = head(0x82, "/v1/ready");
    frame(HEADERS, END_STREAM | END_HEADERS, 3, &fields)
}

/// What the node sent until it closed: its frames by kind and stream, with their payloads.
struct Frames(Vec<(u8, u32, Vec<u8>)>);

impl Frames {
    fn of(&self, kind: u8) -> impl Iterator<Item = &(u8, u32, Vec<u8>)> {
        self.0.iter().filter(move |frame| frame.0 == kind)
    }
}

/// The bytes that a client sends.
struct ClientBytes<'a> {
    begin: &'a [u8],
    /// The bytes to repeat, and the number of repetitions.
    again: &'a [u8],
    times: usize,
    end: &'a [u8],
}

/// Sends as much as the node accepts, while reading until the `last` frame or the end of the
/// stream.
async fn exchange(
    address: &str,
    speech: ClientBytes<'_>,
    last: fn(u8, u32) -> bool,
) -> Result<Frames> {
    let (mut reads, mut writes) = tokio::io::split(machine::connect(address).await?);
    let writing = async {
        let first = [PREFACE, &frame(SETTINGS, 0, 0, &[]), speech.begin].concat();
        let mut taken = writes.write_all(&first).await.is_ok();
        for _ in 0..speech.times {
            taken = taken && writes.write_all(speech.again).await.is_ok();
        }
        // If the node stopped reading, its response explains why.
        drop(writes.write_all(speech.end).await);
        pending::<Infallible>().await
    };
    let reading = async {
        let mut received = Vec::new();
        let mut head = [0; 9];
        while reads.read_exact(&mut head).await.is_ok() {
            let [a, b, c, kind, _, stream @ ..] = head;
            let mut payload = vec![0; u32::from_be_bytes([0, a, b, c]) as usize];
            if reads.read_exact(&mut payload).await.is_err() {
                break;
            }
            let stream = u32::from_be_bytes(stream);
            // Skip ping and settings acks, which are numerous and irrelevant.
            if ![SETTINGS, PING, WINDOW_UPDATE].contains(&kind) {
                received.push((kind, stream, payload));
            }
            if last(kind, stream) {
                break;
            }
        }
        received
    };
    let both = async {
        tokio::select! {
            received = reading => received,
            never = writing => match never {},
        }
    };
    Ok(Frames(within("an end", TIMEOUT, both).await?))
}

fn is_response(kind: u8, _: u32) -> bool {
    kind == HEADERS
}

/// Builds a script that sends these bytes once.
fn once(all: &[u8]) -> ClientBytes<'_> {
    ClientBytes {
        begin: all,
        again: &[],
        times: 0,
        end: &[],
    }
}

#[test]
fn s33_streams_that_are_opened_and_reset_leak_nothing() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let edge = &cluster.node(0).edge;
        let end = END_STREAM | END_HEADERS;
        for (method, path, flags) in [
            (0x82, "/v1/sse?topic=news", end),
            (0x82, "/v1/poll?topic=news&wait=50", end),
            (0x83, "/v1/publish?topic=news", END_HEADERS),
        ] {
            let mut all = Vec::new();
            for stream in (1..20_000).step_by(2) {
                all.extend(frame(HEADERS, flags, stream, &head(method, path)));
                all.extend(frame(RST_STREAM, 0, stream, &8_u32.to_be_bytes()));
            }
            // End with a request that gets a response if the connection is still open.
            all.extend(frame(HEADERS, end, 20_001, &head(0x82, "/v1/ready")));
            let others = async {
                for _ in 0..10 {
                    http::publish(edge, "others", "served").await?;
                }
                Ok::<_, anyhow::Error>(())
            };
            let (received, served) = tokio::join!(exchange(edge, once(&all), is_response), others);
            served?;
            let received = received?;
            let ended = received.of(GOAWAY).count() + received.of(HEADERS).count();
            ensure!(ended > 0, "{path}: neither a response nor a GOAWAY");
        }
        wait_for_metric(cluster.ops(0), "fanfare_sessions", 0.0).await
    })
}

#[test]
fn s34_endless_headers_are_rejected() -> Result<()> {
    alone(async |node| {
        let edge = &node.node.edge;
        let begin = frame(HEADERS, END_STREAM, 1, &head(0x82, "/"));
        // Add a 4 KB field to the dynamic table, then refer to it 16,000 times with one byte each.
        let large = [
            &[0x40, 1, b'x', 0x7f][..],
            &leb(4_000 - 127),
            &[b'y'; 4_000],
        ]
        .concat();
        let bomb = [head(0x82, "/"), large, vec![0xbe; 12_000]].concat();
        let bomb = frame(HEADERS, END_STREAM | END_HEADERS, 1, &bomb);
        let small = frame(CONTINUATION, 0, 1, &[]);
        let large = [&[0, 1, b'x', 0x7f][..], &leb(16_000 - 127), &[b'y'; 16_000]].concat();
        let large = frame(CONTINUATION, 0, 1, &large);
        verify_no_leak(node, async || {
            for (again, times) in [(&small, 1_000_000), (&large, 10_000)] {
                let bytes = ClientBytes {
                    begin: &begin,
                    again,
                    times,
                    end: &[],
                };
                let received = exchange(edge, bytes, |kind, _| kind == GOAWAY).await?;
                ensure!(received.of(HEADERS).count() == 0, "there is no request yet");
            }
            let received = exchange(edge, once(&bomb), is_response).await?;
            let responses = received.of(HEADERS).map(|frame| frame.2.first().copied());
            // Its first field is the status; 0x88 is 200.
            ensure!(
                !responses.into_iter().any(|first| first == Some(0x88)),
                "it was accepted"
            );
            Ok(())
        })
        .await
    })
}

/// Encodes the continuation bytes of an HPACK integer.
fn leb(mut value: usize) -> Vec<u8> {
    let mut out = Vec::new();
    while value >= 128 {
        out.push(u8::try_from(value % 128 + 128).unwrap_or(0));
        value /= 128;
    }
    out.push(u8::try_from(value).unwrap_or(0));
    out
}

#[test]
fn s35_empty_frames_use_no_resources() -> Result<()> {
    alone(async |node| {
        let edge = &node.node.edge;
        let open = frame(
            HEADERS,
            END_HEADERS,
            1,
            &head(0x83, "/v1/publish?topic=news"),
        );
        let ready = ready_request();
        let floods = [
            frame(SETTINGS, 0, 0, &[]),
            frame(PING, 0, 0, &[7; 8]),
            frame(DATA, 0, 1, &[]),
            frame(DATA, 0, 1, b"x"),
            frame(WINDOW_UPDATE, 0, 0, &1_u32.to_be_bytes()),
            // PRIORITY.
            frame(2, 0, 3, &[0, 0, 0, 1, 7]),
            // An unknown frame type.
            frame(0x7f, 0, 1, &[0; 64]),
        ];
        verify_no_leak(node, async || {
            for flood in &floods {
                let speech = ClientBytes {
                    begin: &open,
                    again: &flood.repeat(1_000),
                    times: 100,
                    end: &ready,
                };
                let other = http::publish(edge, "others", "served");
                let (received, served) = tokio::join!(exchange(edge, speech, is_response), other);
                received?;
                served?;
            }
            Ok(())
        })
        .await
    })
}

#[test]
fn s36_no_request_becomes_a_tunnel() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let edge = &cluster.node(0).edge;
        // CONNECT, and extended CONNECT (RFC 8441), which the node does not support.
        let connect = [field(2, "CONNECT"), field(1, "localhost")].concat();
        let name = [&[0, 9][..], b":protocol", &[9], b"websocket"].concat();
        let more = [vec![0x86], field(4, "/v1/ws")].concat();
        let extended = [connect.clone(), name, more].concat();
        for fields in [connect, extended] {
            let request = frame(HEADERS, END_HEADERS, 1, &fields);
            // Follow it with a request that gets a response.
            let next = ready_request();
            let both = [request, next].concat();
            let refused = |kind, stream| stream == 1 || kind == GOAWAY;
            let received = exchange(edge, once(&both), refused).await?;
            let taken =
                |frame: &&(u8, u32, Vec<u8>)| frame.1 == 1 && frame.2.first() == Some(&0x88);
            ensure!(
                !received.of(HEADERS).any(|frame| taken(&frame)),
                "it is a tunnel"
            );
        }
        let mut client = Plain::open(edge).await?;
        let upgrade = "Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\n\
                       HTTP2-Settings: AAMAAABkAARAAAAAAAIAAAAA\r\n";
        let response = client
            .request("GET /v1/poll?topic=news", upgrade, b"")
            .await?;
        ensure!(response.status == 200, "{}", response.head);
        let response = client.request("CONNECT localhost:80", "", b"").await?;
        ensure!((400..500).contains(&response.status), "{}", response.head);
        Ok(())
    })
}
