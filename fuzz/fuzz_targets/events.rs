//! Round-trips a payload through a server-sent event, and parses arbitrary event streams and frames
//! of a node.
#![no_main]

use std::sync::Arc;

use bytes::Bytes;
use fanfare_core::message::{Content, Message, Meta};
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_core::rule::Html;
use fanfare_protocol::json::server_frame::ServerFrame;
use fanfare_protocol::json::{Received, time};
use fanfare_protocol::run::{Carrier, EncodedRun, Format};
use fanfare_protocol::sse::Parser;

const LARGEST: usize = 1 << 20;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    drop(Parser::new(LARGEST).push(data, &mut Vec::new()));
    let text = String::from_utf8_lossy(data);
    drop(Received::read(&text));
    drop(ServerFrame::read(data));
    if let Some(wall_ms) = time::parse(&text) {
        assert_eq!(time::parse(&time::text(wall_ms)), Some(wall_ms));
    }
    let topic: TopicName = "news".parse().expect("a name");
    for kind in ["text/plain", "application/octet-stream"] {
        let content = Content {
            payload: Bytes::copy_from_slice(data),
            meta: Arc::new(Meta {
                content_type: kind.parse().expect("a type"),
                ..Meta::default()
            }),
        };
        let message = Arc::new(Message {
            position: Position::new(7, 42),
            wall_ms: 0,
            content,
        });
        for one_topic in [true, false] {
            let format = Format {
                carrier: Carrier::Sse,
                one_topic,
                chunked: false,
            };
            let run = EncodedRun::new(format, &topic, Html::Escape, &[Arc::clone(&message)]);
            let mut events = Vec::new();
            let read = Parser::new(LARGEST).push(run.bytes(), &mut events);
            assert!(read.is_ok() && events.len() == 1, "{events:?}");
        }
    }
});
