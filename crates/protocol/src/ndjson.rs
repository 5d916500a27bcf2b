//! NDJSON: splits a stream into lines for clients (protocol section 8), and encodes the results of
//! a batch (section 3). The lines of a batch request are in `json::draft`.

use fanfare_types::receipt::{Receipt, Refusal};

use crate::json::ack::FullAck;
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
    FullAck::from(receipt).put(out);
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
mod tests;
