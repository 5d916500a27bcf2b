use proptest::prelude::*;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketContext};

use super::*;

const LIMIT: usize = 200;

#[test]
fn the_clients_own_limit_applies_to_each_message_above_the_usual_one() {
    let mut filter = FrameSizeFilter::new(LIMIT);
    let mut passed = |sizes: [usize; 2], limit: usize| {
        let first = frame(Data::Text, &vec![b'x'; sizes[0]], false);
        let last = frame(Data::Continue, &vec![b'x'; sizes[1]], true);
        let mut out = Vec::new();
        filter.push(&[first, last].concat(), &mut out, &|| limit);
        let mut parser = WebSocketContext::new(Role::Server, None);
        let message = parser.read(&mut std::io::Cursor::new(out)).unwrap();
        (message.len(), filter.take_raised())
    };
    assert_eq!(passed([100, 100], 500), (200, None));
    assert_eq!(passed([100, 101], 500), (201, Some(500)));
    assert_eq!(passed([300, 200], 500), (500, Some(500)));
    assert_eq!(passed([300, 900], 500), (501, Some(500)));
    assert_eq!(passed([300, 200], LIMIT), (201, Some(LIMIT)));
}

/// Returns a masked frame, as a client sends it.
fn frame(data: Data, payload: &[u8], last: bool) -> Vec<u8> {
    masked(Frame::message(payload.to_vec(), OpCode::Data(data), last))
}

fn masked(mut frame: Frame) -> Vec<u8> {
    frame.header_mut().mask = Some([1, 2, 3, 4]);
    let mut out = Vec::new();
    frame.format(&mut out).unwrap();
    out
}

fn text(payload: &str) -> Vec<u8> {
    frame(Data::Text, payload.as_bytes(), true)
}

/// Filters and parses bytes that arrive in pieces of `piece` bytes.
fn read(bytes: &[u8], piece: usize) -> Vec<Message> {
    read_through(FrameSizeFilter::new(LIMIT), bytes, piece)
}

fn read_through(mut filter: FrameSizeFilter, bytes: &[u8], piece: usize) -> Vec<Message> {
    let mut out = Vec::new();
    for piece in bytes.chunks(piece) {
        filter.push(piece, &mut out, &|| LIMIT);
    }
    let mut reader = WebSocketContext::from_partially_read(out, Role::Server, None);
    let mut nothing = std::io::Cursor::new(Vec::new());
    std::iter::from_fn(|| reader.read(&mut nothing).ok()).collect()
}

#[test]
fn an_oversized_message_is_truncated_and_the_next_is_intact() {
    let large = "é".repeat(LIMIT);
    let sent = [text("a"), text(&large), text("b")].concat();
    for piece in [1, 3, 7, 1_000] {
        let expected = [b"a", &large.as_bytes()[..=LIMIT], b"b"];
        let expected = expected.map(|payload| Message::binary(payload.to_vec()));
        assert_eq!(read(&sent, piece), expected);
    }
}

#[test]
fn the_first_message_may_have_a_limit_of_its_own() {
    let sent = [text(&"x".repeat(60)), text(&"y".repeat(60))].concat();
    let read = read_through(FrameSizeFilter::new(LIMIT).first(50), &sent, sent.len());
    assert_eq!(Vec::from_iter(read.iter().map(Message::len)), [51, 60]);
}

#[test]
fn the_parts_of_a_message_count_together_and_pings_pass_between_them() {
    let part = "x".repeat(150);
    let sent = [
        frame(Data::Text, part.as_bytes(), false),
        masked(Frame::ping("you?")),
        frame(Data::Continue, part.as_bytes(), false),
        frame(Data::Continue, part.as_bytes(), true),
        text("b"),
    ];
    let read = read(&sent.concat(), 64);
    assert_eq!(read[0], Message::Ping("you?".into()));
    assert_eq!(read[1].len(), LIMIT + 1);
    assert_eq!(read[2], Message::Binary("b".into()));
}

#[test]
fn an_oversized_message_is_reported_before_its_last_fragment() {
    let start = frame(Data::Text, &[b'x'; LIMIT + 1], false);
    assert_eq!(read(&start, 64), [Message::binary(vec![b'x'; LIMIT + 1])]);
    let interrupted = [start, text("b")].concat();
    assert_eq!(read(&interrupted, 64).len(), 1);
}

#[test]
fn binary_is_distinguished_from_text() {
    let sent = [
        frame(Data::Binary, b"\xff\xff", false),
        frame(Data::Continue, b"\xff", true),
    ];
    assert_eq!(read(&sent.concat(), 5), [Message::Text("".into())]);
}

proptest! {
    #[test]
    fn a_message_within_the_limit_passes_unchanged(
        payloads in prop::collection::vec("\\PC{0,60}", 0..10),
        piece in 1..100_usize,
    ) {
        let payloads: Vec<_> = payloads.iter().filter(|text| text.len() <= LIMIT).collect();
        let sent: Vec<u8> = payloads.iter().flat_map(|payload| text(payload)).collect();
        let read = read(&sent, piece);
        prop_assert_eq!(read.len(), payloads.len());
        for (message, payload) in read.iter().zip(payloads) {
            prop_assert_eq!(message.clone().into_data(), payload.as_bytes());
        }
    }

    #[test]
    fn the_filter_never_panics_on_arbitrary_input(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        FrameSizeFilter::new(LIMIT).push(&bytes, &mut Vec::new(), &|| LIMIT);
    }
}
