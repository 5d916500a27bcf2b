use fanfare_types::code::Code;
use fanfare_types::position::Position;
use fanfare_types::receipt::Reached;
use fanfare_types::rule::Class;
use proptest::prelude::*;

use super::*;
use crate::testing::topic;

#[test]
fn each_response_has_the_index_of_its_line() {
    let receipt = Receipt {
        topic: topic("news"),
        position: Some(Position::new(7, 42)),
        class: Class::Ephemeral,
        reached: Reached::Ephemeral,
        duplicate: true,
        dedup_remaining_ms: None,
        end_after_ms: None,
    };
    let refusal = Refusal::for_publish(Code::InvalidArgument, "unknown member").field("colour");
    let mut out = Vec::new();
    put_batch_ack(&mut out, 0, receipt);
    put_batch_error(&mut out, 1, &refusal, "", None);
    let text = String::from_utf8(out).unwrap();
    let lines: Vec<&str> = text.lines().collect();
    assert_eq!(
        lines[0],
        r#"{"index":0,"ack":{"topic":"news","position":"7-42","class":"ephemeral","reached":"ephemeral","duplicate":true}}"#
    );
    assert!(lines[1].starts_with(r#"{"index":1,"error":{"type":"/v1/errors/invalid_argument","#));
}

proptest! {
    #[test]
    fn lines_are_reassembled_from_any_chunking(lines in prop::collection::vec("[a-z]{1,20}", 1..8), cuts in prop::collection::vec(any::<prop::sample::Index>(), 0..8)) {
        let stream = lines.join("\n") + "\n";
        let mut ends: Vec<usize> = cuts.iter().map(|cut| cut.index(stream.len())).collect();
        ends.extend([0, stream.len()]);
        ends.sort_unstable();
        let (mut cutter, mut got) = (Lines::new(20), Vec::new());
        for two in ends.windows(2) {
            let piece = &stream.as_bytes()[two[0]..two[1]];
            cutter.push(piece, |line| got.push(String::from_utf8(line.to_vec()).unwrap())).unwrap();
        }
        prop_assert_eq!(got, lines);
    }
}

#[test]
fn an_unterminated_long_line_is_refused() {
    let mut cutter = Lines::new(4);
    cutter.push(b"abc", |_| {}).unwrap();
    assert_eq!(
        cutter.push(b"de", |_| {}),
        Err(Malformed::TooLong { limit: 4 })
    );
}
