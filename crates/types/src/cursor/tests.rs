use proptest::prelude::*;

use super::*;

fn cursor(rows: &[(&str, Position)]) -> Cursor {
    let mut cursor = Cursor::default();
    for (topic, position) in rows {
        cursor.set(topic.parse::<TopicName>().unwrap().hash64(), *position);
    }
    cursor
}

#[test]
fn cursors_match_the_examples_in_the_protocol() {
    let news = |offset| cursor(&[("news", Position::new(7, offset))]).to_string();
    assert_eq!(news(41), "AQHOpqnAjq0BJAcpA4oFuw");
    assert_eq!(news(42), "AQHOpqnAjq0BJAcqENr2Tw");
    assert_eq!(news(43), "AQHOpqnAjq0BJAcr4rF1TA");
    assert_eq!(news(100), "AQHOpqnAjq0BJAdk_dlU1A");
    let both = cursor(&[
        ("news", Position::new(7, 42)),
        ("chat.7", Position::new(7, 3)),
    ]);
    assert_eq!(both.to_string(), "AQLAJ6Rr_qIryQcDzqapwI6tASQHKrvFycM");
}

#[test]
fn a_cut_or_changed_cursor_is_refused() {
    let good = "AQHOpqnAjq0BJAcqENr2Tw";
    for end in 0..good.len() {
        assert!(good[..end].parse::<Cursor>().is_err(), "{end}");
    }
    assert!("AQHOpqnAjq0BJAcqENr2Tx".parse::<Cursor>().is_err());
    assert!("AQHOpqnAjq0BJAcrENr2Tw".parse::<Cursor>().is_err());
    assert_eq!(
        "A".repeat(40_961).parse::<Cursor>(),
        Err(BadCursor::TooLong(40_961))
    );
}

#[test]
fn a_cursor_holds_any_thousand_topics() {
    let mut cursor = Cursor::default();
    for hash in 0..1_000 {
        cursor.set(hash, Position::new(u64::MAX, u64::MAX));
    }
    assert_eq!(cursor.to_string().parse(), Ok(cursor));
}

#[test]
fn an_overlong_number_or_a_repeated_topic_is_refused() {
    let sealed = |mut bytes: Vec<u8>| {
        let sum = crc32c::crc32c(&bytes);
        bytes.extend_from_slice(&sum.to_be_bytes());
        URL_SAFE_NO_PAD.encode(bytes).parse::<Cursor>()
    };
    assert_eq!(sealed(vec![1, 0x80, 0x00]), Err(BadCursor::Number));
    let twice = [[1, 2].as_slice(), &[0; 8], &[1, 1], &[0; 8], &[1, 2]].concat();
    assert_eq!(sealed(twice), Err(BadCursor::Order));
    assert_eq!(sealed(vec![2, 0]), Err(BadCursor::Encoding));
    assert_eq!(sealed(vec![4, 0]), Err(BadCursor::Version));
    assert_eq!(sealed(vec![1, 0, 9]), Err(BadCursor::Encoding));
}

proptest! {
    #[test]
    fn cursors_round_trip_through_text(rows in prop::collection::btree_map(any::<u64>(), (any::<u64>(), any::<u64>()), 0..100)) {
        let mut cursor = Cursor::default();
        for (hash, (epoch, offset)) in rows {
            cursor.set(hash, Position::new(epoch, offset));
        }
        prop_assert_eq!(cursor.to_string().parse::<Cursor>().unwrap(), cursor);
    }

    #[test]
    fn the_parser_never_panics_on_arbitrary_input(text in "\\PC{0,80}") {
        let _outcome = text.parse::<Cursor>();
    }
}
