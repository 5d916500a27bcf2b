//! NDJSON: splits a stream into lines for clients (protocol section 8), and encodes the results of
//! a batch (section 3). The lines of a batch request are in `json::draft`.

use fanfare_types::receipt::{Receipt, Refusal};

use crate::json::ack::Acked;
use crate::json::problem::{put_problem, status};
use crate::json::{Malformed, put_name, put_number};

/// The media type of NDJSON.
pub const CONTENT_TYPE: &str = "application/x-ndjson";

/// Splits a stream into lines of bounded length.
#[derive(Debug)]
pub struct Lines {
    limit: usize,
    rest: Vec<u8>,
}

impl Lines {
    /// Creates a splitter for lines of at most `limit` bytes.
    pub fn new(limit: usize) -> Self {
        Self {
            limit,
            rest: Vec::new(),
        }
    }

    /// Calls `take` for each line that `piece` completes, without its line feed. Empty lines are
    /// skipped.
    pub fn push(&mut self, piece: &[u8], mut take: impl FnMut(&[u8])) -> Result<(), Malformed> {
        let mut piece = piece;
        loop {
            let end = piece.iter().position(|b| *b == b'\n');
            let part = &piece[..end.unwrap_or(piece.len())];
            if self.rest.len() + part.len() > self.limit {
                return Err(Malformed::TooLong { limit: self.limit });
            }
            let Some(end) = end else {
                self.rest.extend_from_slice(part);
                return Ok(());
            };
            if self.rest.is_empty() {
                take_unless_blank(part, &mut take);
            } else {
                self.rest.extend_from_slice(part);
                take_unless_blank(&self.rest, &mut take);
                self.rest.clear();
            }
            piece = &piece[end + 1..];
        }
    }
}

fn take_unless_blank(line: &[u8], take: &mut impl FnMut(&[u8])) {
    if !line.trim_ascii().is_empty() {
        take(line);
    }
}

/// Appends the line for an accepted message.
pub fn put_batch_ack(out: &mut Vec<u8>, index: usize, receipt: Receipt) {
    out.push(b'{');
    put_number(out, "index", index);
    put_name(out, "ack");
    Acked::from(receipt).put(out);
    out.extend_from_slice(b"}\n");
}

/// Appends the line for a refused message. `base` is as in [`put_problem`].
pub fn put_batch_error(
    out: &mut Vec<u8>,
    index: usize,
    refusal: &Refusal,
    base: &str,
    request_id: Option<&str>,
) {
    out.push(b'{');
    put_number(out, "index", index);
    put_name(out, "error");
    put_problem(out, refusal, status(refusal), base, request_id);
    out.extend_from_slice(b"}\n");
}

#[cfg(test)]
mod tests {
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
        assert!(
            lines[1].starts_with(r#"{"index":1,"error":{"type":"/v1/errors/invalid_argument","#)
        );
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
}
