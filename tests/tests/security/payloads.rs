//! Input that could be misinterpreted in transit: payloads, names, cursors, numbers and gRPC
//! messages. It is either delivered unchanged or rejected with a specific error.

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::within;
use fanfare_tests::wire::http::{self, encode};
use fanfare_tests::wire::machine;
use fanfare_tests::wire::session::{TRANSPORTS, Transport};
use fanfare_tests::wire::sse::{Parser, Part};
use http_body_util::BodyExt as _;
use serde_json::json;
use tonic::Code;

use super::alone::{alone, verify_no_leak};
use super::invalid_field;
use crate::support::{
    TIMEOUT, cursor_of, expect_status, grpc_message, hello, next_message, open_stream, post_batch,
    post_http2, subscribe,
};

/// Payloads that an event stream could mistake for a line end, an event end or a field.
const TRICKY: [&[u8]; 12] = [
    b"a\rb",
    b"a\nb",
    b"a\r\nb",
    b"a\n\nb",
    b"\r\n\r\nid: 9\r\n\r\n",
    b"\nid: 9\nevent: evil\nretry: 1\ndata: x\n\n",
    b"data: x",
    b": a comment",
    b"a\0b",
    "\u{feff}a\u{feff}".as_bytes(),
    "a\u{2028}b\u{2029}c\u{85}d".as_bytes(),
    b" leading and trailing \n",
];

#[test]
fn s41_a_payload_is_one_event_with_the_same_bytes() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        for (kind, topic) in [
            ("text/plain", "text"),
            ("application/octet-stream", "bytes"),
        ] {
            for payload in TRICKY {
                let path = format!("/v1/publish?topic={topic}&timeout=30");
                let response = http::post(&node.edge, &path, kind, payload).await?;
                expect_status(&response, 200)?;
            }
            for transport in TRANSPORTS {
                let mut session = subscribe(transport, node, topic, "earliest").await?;
                for payload in TRICKY {
                    let message = next_message(&mut session).await?;
                    let shown = payload.escape_ascii();
                    ensure!(
                        message.payload == payload,
                        "{transport}, {shown}: {message:?}"
                    );
                    ensure!(message.event.is_none(), "{transport}, {shown}: {message:?}");
                }
            }
        }
        // Repeat this for HTML, whose lines become lines of the stream.
        let path = "/v1/sse?topic=text&from=earliest&format=html";
        let mut body = open_stream(&node.edge, path, &[]).await?;
        let (mut parser, mut events) = (Parser::default(), Vec::new());
        while events.len() < TRICKY.len() {
            let piece = within("an event", TIMEOUT, body.body_mut().frame()).await?;
            let piece = piece.context("the end")??.into_data().unwrap_or_default();
            for part in parser.push(&piece)? {
                match part {
                    Part::Event(event) if event.data.starts_with("<article") => events.push(event),
                    Part::Event(event) => ensure!(event.name.starts_with('$'), "{event:?}"),
                    Part::Comment(_) | Part::Retry(_) => {}
                }
            }
        }
        let names = events
            .iter()
            .all(|event| event.name == "message" && event.id != "9");
        ensure!(names, "{events:?}");
        Ok(())
    })
}

#[test]
fn s42_message_metadata_cannot_inject_a_line() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let edge = &cluster.node(0).edge;
        let evil = [
            "a\nid: 9",
            "a\r\nX-Evil: 1",
            "a\0",
            "a\u{1b}[2J",
            "a\u{85}",
            "a\u{2028}",
        ];
        let mut ws = hello(edge, None).await?;
        for text in evil {
            for (name, value) in [("event", text.to_owned()), ("tag", format!("{text}:b"))] {
                let path = format!("/v1/publish?topic=news&{name}={}", encode(&value));
                let response = http::post(edge, &path, "text/plain", "x").await?;
                invalid_field(&response, name).with_context(|| format!("{value:?}"))?;
            }
            let tags = json!({ text: "a" });
            for (member, value) in [
                ("event", json!(text)),
                ("content_type", json!(format!("text/plain{text}"))),
                ("tags", tags),
            ] {
                let mut draft = json!({ "topic": "news", "data": "x" });
                draft[member] = value;
                let response = post_batch(edge, None, &draft.to_string()).await?;
                ensure!(
                    response.text().contains("invalid_argument"),
                    "{draft}: {}",
                    response.text()
                );
                draft["type"] = json!("publish");
                draft["id"] = json!(7);
                ws.send(&draft).await?;
                let error = ws.frame().await?;
                ensure!(error["code"] == "invalid_argument", "{draft}: {error}");
            }
        }
        ensure!(!cluster.topic_exists("news").await?);
        // A tag value can be any text, and is delivered unchanged.
        for text in evil {
            let path = format!("/v1/publish?topic=tagged&timeout=30&tag=a:{}", encode(text));
            let response = http::post(edge, &path, "text/plain", "x").await?;
            ensure!(response.status == 200, "{text:?}: {}", response.text());
        }
        let mut events = subscribe(Transport::Sse, cluster.node(0), "tagged", "earliest").await?;
        let page = http::get(edge, "/v1/poll?topic=tagged&from=earliest").await?;
        for (at, text) in evil.into_iter().enumerate() {
            let message = next_message(&mut events).await?;
            ensure!(
                message.text() == "x" && message.event.is_none(),
                "{message:?}"
            );
            ensure!(
                page.json()?["items"][at]["tags"]["a"] == text,
                "{}",
                page.text()
            );
        }
        Ok(())
    })
}

#[test]
fn s43_a_forged_cursor_is_refused_or_gets_a_correct_response() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let edge = &cluster.node(0).edge;
        cluster.publish(0, "news", 1..=3).await?;
        let whole = http::get(edge, "/v1/poll?topic=news&from=earliest&limit=1").await?;
        let whole = cursor_of(&whole)?;
        let poll = async |cursor: &str| {
            let path = format!("/v1/poll?topic=news&cursor={}", encode(cursor));
            http::get(edge, &path).await
        };
        ensure!(
            poll(&whole).await?.json()?["items"]
                .as_array()
                .map(Vec::len)
                == Some(2)
        );
        let mut wrong: Vec<String> = (1..whole.len())
            .map(|end| whole[..end].to_owned())
            .collect();
        for at in 0..whole.len() {
            for bit in [1, 2, 4, 8, 16, 32] {
                let mut bytes = whole.clone().into_bytes();
                bytes[at] ^= bit;
                wrong.push(String::from_utf8_lossy(&bytes).into_owned());
            }
        }
        wrong.push(whole.repeat(2));
        wrong.push("A".repeat(20_000));
        for cursor in wrong {
            let reply = poll(&cursor).await?;
            let body = reply.json()?;
            // The cursor's last character has unused bits.
            let same = reply.status == 200 && body["items"].as_array().map(Vec::len) == Some(2);
            let refused = reply.status == 400 && body["code"] == "bad_cursor";
            ensure!(
                refused || same && cursor.len() == whole.len(),
                "{cursor}: {body}"
            );
        }
        // Positions far beyond the head or from another cluster produce a gap.
        for from in [
            format!("1-{}", u64::MAX),
            format!("{}-1", u64::MAX),
            "99-3".to_owned(),
        ] {
            let reply = http::get(edge, &format!("/v1/poll?topic=news&from={from}")).await?;
            let body = reply.json()?;
            let honest = reply.status == 400 || body["items"][0]["type"] == "gap";
            ensure!(honest, "{from}: {body}");
        }
        let mut ws = hello(edge, None).await?;
        for (length, code) in [(5_000, "bad_cursor"), (1 << 20, "payload_too_large")] {
            let cursor = "A".repeat(length);
            let request_json =
                json!({ "type": "subscribe", "id": 1, "topic": "news", "cursor": cursor });
            ws.send(&request_json).await?;
            let response = ws.frame().await?;
            ensure!(response["code"] == code, "{length}: {response}");
        }
        Ok(())
    })
}

#[test]
fn s44_a_number_is_in_its_range_or_refused() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let edge = &cluster.node(0).edge;
        for name in ["wait", "limit"] {
            for value in [
                "-1",
                "NaN",
                "1e9",
                "1000000000",
                "0x10",
                "1.5",
                "",
                "+1",
                "%201",
                "٣",
                "18446744073709551617",
            ] {
                let path = format!("/v1/poll?topic=news&{name}={value}");
                let response = http::get(edge, &path).await?;
                invalid_field(&response, name).context(path)?;
            }
            let twice = http::get(edge, &format!("/v1/poll?topic=news&{name}=1&{name}=1")).await?;
            ensure!(twice.json()?["field"] == name, "{}", twice.text());
        }
        Ok(())
    })
}

/// Sends raw bytes as the messages of a call, and returns its status.
async fn call(address: &str, method: &str, body: Vec<u8>) -> Result<Code> {
    let stream = machine::connect(address).await?;
    let path = format!("/fanfare.v1.{method}");
    let headers = [("content-type", "application/grpc")];
    let response = post_http2(stream, &path, &headers, body);
    let (_, code) = within("a status", TIMEOUT, response).await??;
    code.context("no status")
}

#[test]
fn s45_a_malformed_grpc_message_gets_a_status() -> Result<()> {
    alone(async |node| {
        let grpc = &node.node.grpc;
        // A draft (1) whose topic (1) is not UTF-8.
        let no_text = [&[0x0a, 4, 0x0a, 2][..], b"\xff\xfe"].concat();
        // Deeply nested unknown groups.
        let deep = [vec![0x0a, 0], vec![0x7b; 100_000]].concat();
        // Topics (1) without a name.
        let many = [0x0a, 0].repeat(400_000);
        let compressed = [&[1][..], &grpc_message(&no_text)[1..]].concat();
        let publish = "Publisher/Publish";
        let cases = [
            (
                publish,
                "a length of 4 GiB",
                vec![0, 0xff, 0xff, 0xff, 0xff, 1],
            ),
            (
                publish,
                "above the limit",
                grpc_message(&vec![0; (4 << 20) + 1]),
            ),
            (publish, "compressed", compressed),
            (publish, "cut", grpc_message(&no_text)[..7].to_vec()),
            (publish, "no text", grpc_message(&no_text)),
            (publish, "deep", grpc_message(&deep)),
            (
                publish,
                "a length beyond its end",
                grpc_message(&[0x0a, 0x7f]),
            ),
            (publish, "a number without end", grpc_message(&[0xff; 20])),
            (publish, "nothing", Vec::new()),
            (
                "Subscriber/Subscribe",
                "a million topics",
                grpc_message(&many),
            ),
            ("History/Page", "no text", grpc_message(&[0x0a, 1, 0xff])),
        ];
        verify_no_leak(node, async || {
            for (method, name, body) in &cases {
                let status = call(grpc, method, body.clone()).await;
                let status = status.with_context(|| format!("{method}: {name}"))?;
                ensure!(status != Code::Ok, "{method}: {name} was accepted");
            }
            Ok(())
        })
        .await
    })
}
