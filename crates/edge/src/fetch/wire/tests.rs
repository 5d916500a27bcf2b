use fanfare_core::cursor::Cursor;
use fanfare_core::link::Run;
use fanfare_core::message::{Meta, Tags};
use fanfare_core::position::Position;
use fanfare_core::rule::Html;
use fanfare_core::testing;

use super::*;

/// The default limit of gRPC clients.
const MESSAGE: usize = 4 << 20;

#[test]
fn a_page_of_tiny_messages_with_long_tags_fits_into_a_message() {
    let topic = testing::topic("news");
    let tags = (0..16).map(|n| (format!("tag-{n}"), "x".repeat(256)));
    let meta = Arc::new(Meta {
        tags: Tags::new(tags).unwrap(),
        ..Meta::default()
    });
    let message = |offset| {
        let mut message = testing::message(Position::new(1, offset), "1");
        Arc::make_mut(&mut message).content.meta = Arc::clone(&meta);
        message
    };
    let run = Run {
        after: Position::NONE,
        messages: (1..=1_000).map(message).collect(),
    };
    let run = Arc::new(EdgeRun::new(topic.clone(), run));
    let target = Target {
        topic: &topic,
        hash: topic.hash64(),
        html: Html::default(),
        is_match: false,
        single_topic: true,
        wants_cursor: true,
        cursor: &mut Cursor::default(),
    };
    let mut wire = PollWire::new(1_000, false);
    let taken = wire.queue_run(&target, &run, 0..1_000) as usize;
    assert!(taken > 100 && wire.is_full(), "{taken}");
    let encoded = fanfare_rpc::items::encode_run(&topic, run.run());
    assert!(encoded.cut(0, 1_000).len() > MESSAGE);
    assert!(encoded.cut(0, taken).len() < MESSAGE / 2);
}
