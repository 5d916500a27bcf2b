//! Tests of runs, which are encoded once and can be sliced at any message. The golden files
//! have the exact bytes of each format.

use proptest::prelude::*;

use super::*;
use crate::json::Received;
use crate::json::server_frame::ServerFrame;
use crate::ndjson::Lines;
use crate::sse::{Parser, SseItem};
use crate::testing::{text_message, topic};

fn one(carrier: Carrier) -> Format {
    Format {
        carrier,
        one_topic: true,
        chunked: false,
    }
}

fn many(carrier: Carrier) -> Format {
    Format {
        one_topic: false,
        ..one(carrier)
    }
}

fn formats() -> impl Iterator<Item = Format> {
    let carriers = [Carrier::Ws, Carrier::Sse, Carrier::Html, Carrier::Tail];
    carriers
        .into_iter()
        .flat_map(|carrier| [one(carrier), many(carrier)])
}

fn run(format: Format, messages: &[Message]) -> EncodedRun {
    let messages: Vec<_> = messages.iter().cloned().map(Arc::new).collect();
    EncodedRun::new(format, &topic("news"), Html::Escape, &messages)
}

/// Returns one message for each text, starting at position 7-42.
fn texts(texts: &[&str]) -> Vec<Message> {
    let at = |(n, text): (u64, &&str)| text_message(Position::new(7, 42 + n), text);
    (0..).zip(texts).map(at).collect()
}

/// The payloads of a server's unmasked text frames.
fn frames(mut bytes: &[u8]) -> Vec<Vec<u8>> {
    let mut payloads = Vec::new();
    while let [0x81, short, rest @ ..] = bytes {
        let (len, rest) = match short {
            126 => (
                usize::from(u16::from_be_bytes([rest[0], rest[1]])),
                &rest[2..],
            ),
            127 => (
                u64::from_be_bytes(rest[..8].try_into().unwrap()) as usize,
                &rest[8..],
            ),
            short => (usize::from(*short), rest),
        };
        payloads.push(rest[..len].to_vec());
        bytes = &rest[len..];
    }
    assert!(bytes.is_empty(), "what follows is not a text frame");
    payloads
}

/// Returns the positions that a client reads from these bytes, and the last cursor.
fn received(format: Format, bytes: &[u8]) -> (Vec<Position>, Option<String>) {
    let frames: Vec<ServerFrame> = match format.carrier {
        Carrier::Ws => frames(bytes)
            .iter()
            .map(|p| ServerFrame::read(p).unwrap())
            .collect(),
        Carrier::Sse => {
            let mut items = Vec::new();
            Parser::new(1 << 20).push(bytes, &mut items).unwrap();
            let frame = |item| match item {
                SseItem::Event(event) => event.into_frame().unwrap(),
                SseItem::Retry(_) | SseItem::Comment => panic!("not an event"),
            };
            items.into_iter().map(frame).collect()
        }
        Carrier::Tail => {
            let (mut lines, mut frames) = (Lines::new(1 << 20), Vec::new());
            let read = |line: &[u8]| frames.push(ServerFrame::read(line).unwrap());
            lines.push(bytes, read).unwrap();
            frames
        }
        Carrier::Html => panic!("not for programs"),
    };
    let (mut positions, mut last) = (Vec::new(), None);
    for frame in frames {
        let ServerFrame::Items { items, cursor } = frame else {
            panic!("not items")
        };
        last = cursor.or(last);
        positions.extend(items.iter().map(|item| match item {
            Received::Message(received) => received.message.position,
            Received::Gap(_) | Received::Other(_) => panic!("not a message"),
        }));
    }
    (positions, last)
}

/// Returns a cursor of several topics, with this topic at the given position.
fn own(at: Position) -> String {
    format!("B{at}")
}

#[test]
fn the_session_cursor_is_on_the_last_item_of_a_write() {
    let news = texts(&["a", "b", "c"]);
    let text = |format, range| {
        let bytes = run(format, &news).part_with(range, &own);
        String::from_utf8_lossy(&bytes).into_owned()
    };
    let events = text(many(Carrier::Sse), 1..3);
    assert_eq!(events.matches("id: B").count(), 1);
    assert!(events.contains("\n\nid: B7-44\ndata: "), "{events}");
    assert!(text(many(Carrier::Tail), 0..2).ends_with("\"data\":\"b\",\"cursor\":\"B7-43\"}\n"));
    assert!(text(many(Carrier::Ws), 2..3).ends_with("\"data\":\"c\"}],\"cursor\":\"B7-44\"}"));
    // With one topic, the shared bytes already carry the cursor.
    assert_eq!(
        run(one(Carrier::Tail), &news).part_with(0..3, &own),
        run(one(Carrier::Tail), &news).part(0..3)
    );
}

#[test]
fn a_whole_run_and_its_events_share_their_bytes() {
    let news = texts(&["a", "b", "c"]);
    for format in formats() {
        let run = run(format, &news);
        assert_eq!(run.part(0..3).as_ptr(), run.bytes().as_ptr(), "{format:?}");
    }
    let events = run(one(Carrier::Sse), &news);
    let tail = events.part(1..3);
    let shared = events.bytes().as_ptr_range();
    assert!(shared.contains(&tail.as_ptr()));
}

#[test]
fn a_run_that_is_too_large_for_a_frame_takes_several() {
    // Escaping doubles each text, which gives 11 KiB of JSON.
    let large = "\\".repeat(120);
    let news = texts(&vec![large.as_str(); 30]);
    let whole = run(one(Carrier::Ws), &news);
    let payloads = frames(whole.bytes());
    assert_eq!(payloads.len(), 2);
    assert!(payloads.iter().all(|payload| payload.len() <= FRAME_BYTES));
    assert_eq!(received(one(Carrier::Ws), whole.bytes()).0.len(), 30);
    assert_eq!(
        received(one(Carrier::Ws), &whole.part(29..30)).0,
        [Position::new(7, 71)]
    );

    let huge = "\u{1}".repeat(64 << 10);
    let single = run(one(Carrier::Ws), &texts(&["a", &huge, "b"]));
    assert_eq!(frames(single.bytes()).len(), 3);
}

#[test]
fn each_frame_carries_the_session_position_after_it() {
    let run = run(many(Carrier::Ws), &texts(&vec!["x"; 300]));
    let marked = frames(&run.part_with(0..300, &own));
    assert!(marked.len() > 1);
    let mut seen = 0;
    for frame in marked {
        assert!(frame.len() <= FRAME_BYTES);
        let ServerFrame::Items { items, cursor } = ServerFrame::read(&frame).unwrap() else {
            panic!("not items")
        };
        seen += items.len() as u64;
        assert_eq!(cursor, Some(own(Position::new(7, 41 + seen))));
    }
    assert_eq!(seen, 300);
}

#[test]
fn a_range_outside_the_run_is_empty() {
    for format in formats() {
        let run = run(format, &texts(&["a", "b"]));
        #[expect(
            clippy::reversed_empty_ranges,
            reason = "what a careless caller may ask"
        )]
        let odd = [0..0, 2..2, 1..3, 5..9, 2..1];
        for range in odd {
            assert!(run.part(range.clone()).is_empty(), "{format:?} {range:?}");
            assert!(run.part_with(range, &own).len() <= run.part(0..2).len());
        }
        assert!(self::run(format, &[]).bytes().is_empty());
    }
}

#[test]
fn events_or_lines_may_be_a_chunk() {
    let news = texts(&["a", "b", "c"]);
    for carrier in [Carrier::Sse, Carrier::Html, Carrier::Tail] {
        let plain = run(one(carrier), &news);
        let chunked = Format {
            chunked: true,
            ..one(carrier)
        };
        let chunked = run(chunked, &news);
        for part in [0..3, 1..3, 0..1] {
            let mut expected = Vec::new();
            chunk::put(&mut expected, &plain.part(part.clone()));
            assert_eq!(chunked.part(part), expected, "{carrier:?}");
        }
    }
}

proptest! {
    /// A slice of a run equals the encoding of its messages alone.
    #[test]
    fn a_slice_equals_a_run_of_its_messages(
        payloads in prop::collection::vec("\\PC{0,30}|[\\x00-\\x1f]{0,5}", 1..12),
        cut in any::<prop::sample::Index>(),
        end in any::<prop::sample::Index>(),
    ) {
        let payloads: Vec<&str> = payloads.iter().map(String::as_str).collect();
        let news = texts(&payloads);
        let begin = cut.index(news.len());
        let end = begin + 1 + end.index(news.len() - begin);
        for format in formats() {
            let whole = run(format, &news);
            let part = whole.part(begin..end);
            let alone = run(format, &news[begin..end]);
            prop_assert_eq!(&part, alone.bytes());
            prop_assert_eq!(whole.part_with(begin..end, &own), alone.part_with(0..end - begin, &own));
            if format.carrier != Carrier::Html {
                let (positions, cursor) = received(format, &part);
                let sent: Vec<_> = news[begin..end].iter().map(|m| m.position).collect();
                prop_assert_eq!(&positions, &sent);
                let last = Cursor::text_of_one(topic("news").hash64(), sent[sent.len() - 1]);
                prop_assert_eq!(cursor, format.one_topic.then_some(last));
                let (again, cursor) = received(format, &whole.part_with(begin..end, &own));
                prop_assert_eq!(again, positions);
                if !format.one_topic {
                    prop_assert_eq!(cursor, Some(own(news[end - 1].position)));
                }
            }
        }
    }
}
