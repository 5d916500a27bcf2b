use proptest::prelude::*;

use super::*;

fn parsed(pieces: &[&[u8]]) -> Vec<SseItem> {
    let mut parser = Parser::new(1 << 20);
    let mut items = Vec::new();
    for piece in pieces {
        parser.push(piece, &mut items).unwrap();
    }
    items
}

fn event(name: Option<&str>, data: &str, id: Option<&str>) -> SseItem {
    SseItem::Event(Event {
        name: name.map(Into::into),
        data: data.into(),
        id: id.map(Into::into),
    })
}

#[test]
fn an_event_has_a_data_line_for_each_line() {
    let mut out = Vec::new();
    put_event(&mut out, Some("C42"), Some("score"), b"a\r\nb\rc\n");
    assert_eq!(
        String::from_utf8(out).unwrap(),
        "id: C42\nevent: score\ndata: a\ndata: b\ndata: c\ndata: \n\n"
    );
}

#[test]
fn the_parser_reads_what_the_standard_allows() {
    let stream = "\u{feff}: hb\r\n\r\nretry:800\nretry: x\nid\nevent: e\rdata:a\ndata\nunknown: x\n\n\
                  id: 7\n\nid: \0\ndata: b\r\r";
    assert_eq!(
        parsed(&[stream.as_bytes()]),
        [
            SseItem::Comment,
            SseItem::Retry(800),
            event(Some("e"), "a\n", Some("")),
            event(None, "b", None),
        ]
    );
}

#[test]
fn a_line_ending_split_across_chunks_counts_once() {
    let whole: &[u8] = b"data: a\r\ndata: b\r\n\r\n";
    for at in 0..=whole.len() {
        let (first, second) = whole.split_at(at);
        assert_eq!(
            parsed(&[first, second]),
            [event(None, "a\nb", None)],
            "{at}"
        );
    }
}

#[test]
fn an_id_persists_and_an_unfinished_event_is_dropped() {
    let mut parser = Parser::new(100);
    let mut items = Vec::new();
    parser
        .push(b"id: 1\ndata: a\n\ndata: b\n\nid: 2\ndata: c", &mut items)
        .unwrap();
    assert_eq!(items.len(), 2);
    assert_eq!(parser.last_id(), Some("1"));
}

#[test]
fn unbounded_input_is_refused() {
    let mut parser = Parser::new(10);
    let long = parser.push(b"data: 456789", &mut Vec::new());
    assert_eq!(long, Err(Malformed::TooLong { limit: 10 }));
    let mut parser = Parser::new(10);
    let mut many = |piece: &[u8]| parser.push(piece, &mut Vec::new());
    many(b"data: 1234\ndata: 1234\n").unwrap();
    assert_eq!(many(b"data: 1\n"), Err(Malformed::TooLong { limit: 10 }));
    let bad = Parser::new(10).push(b"data: \xff\n", &mut Vec::new());
    assert_eq!(bad, Err(Malformed::NotUtf8));
}

#[test]
fn unknown_system_events_are_ignored() {
    let item = |name: &str, data: &str| Event {
        name: Some(name.to_owned()),
        data: data.to_owned(),
        id: None,
    };
    let frame = item("$hint", "not even JSON").into_frame();
    assert_eq!(frame, Ok(ServerFrame::Other("$hint".to_owned())));
    for message in ["score", EventName::MEMBERS, EventName::CHANGE] {
        assert!(item(message, "not even JSON").into_frame().is_err());
    }
}

#[test]
fn a_message_with_a_system_event_is_delivered() {
    use crate::pattern::PatternFrame;
    for name in [EventName::DELETED, "$later"] {
        let event = Event {
            name: Some(name.to_owned()),
            data: format!(
                r#"{{"type":"message","topic":"a","position":"7-2","time":"2026-01-01T00:00:00.000Z","event":"{name}","content_type":"application/json","data":{{"position":"7-1"}}}}"#
            ),
            id: None,
        };
        let frame = event.clone().into_frame();
        assert!(matches!(frame, Ok(ServerFrame::Items { .. })), "{frame:?}");
        let frame = PatternFrame::from_event(event);
        assert!(matches!(frame, Ok(PatternFrame::Items { .. })), "{frame:?}");
    }
}

proptest! {
    #[test]
    fn events_round_trip_with_any_chunking(
        events in prop::collection::vec((prop::option::of("[!-~]{1,20}"), "[a-z\\r\\n :é]{0,40}", prop::option::of("[A-Za-z0-9_-]{1,30}")), 1..6),
        cuts in prop::collection::vec(any::<prop::sample::Index>(), 0..8),
    ) {
        let mut stream = Vec::new();
        let mut sent = Vec::new();
        for (name, data, id) in &events {
            put_event(&mut stream, id.as_deref(), name.as_deref(), data.as_bytes());
            let data = data.replace("\r\n", "\n").replace('\r', "\n");
            sent.push(event(name.as_deref(), &data, id.as_deref()));
        }
        let mut ends: Vec<usize> = cuts.iter().map(|cut| cut.index(stream.len())).collect();
        ends.extend([0, stream.len()]);
        ends.sort_unstable();
        let pieces: Vec<&[u8]> = ends.windows(2).map(|two| &stream[two[0]..two[1]]).collect();
        prop_assert_eq!(parsed(&pieces), sent);
    }

    #[test]
    fn the_parser_never_panics_on_arbitrary_input(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        let _outcome = Parser::new(64).push(&bytes, &mut Vec::new());
    }
}
