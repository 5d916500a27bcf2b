//! Splits a streamed body into lines. Each byte is searched once, however small the pieces are.

use bytes::{Buf as _, BytesMut};

/// Buffers the part of a body that has not been returned as lines yet.
pub(super) struct Lines {
    buffer: BytesMut,
    /// The length of the prefix that is known to contain no line feed.
    searched: usize,
    /// The maximum length of a line.
    max_len: usize,
    /// True while the rest of an overlong line is being discarded.
    skipping: bool,
    #[cfg(test)]
    looked_at: usize,
}

impl Lines {
    pub(super) fn new(max_len: usize) -> Self {
        Self {
            buffer: BytesMut::new(),
            searched: 0,
            max_len,
            skipping: false,
            #[cfg(test)]
            looked_at: 0,
        }
    }

    pub(super) fn push(&mut self, piece: &[u8]) {
        self.buffer.extend_from_slice(piece);
    }

    /// Returns the next line without its line feed, or the beginning of one that is too long.
    pub(super) fn next(&mut self) -> Option<BytesMut> {
        loop {
            let new = &self.buffer[self.searched..];
            #[cfg(test)]
            {
                self.looked_at += new.len();
            }
            let Some(at) = new.iter().position(|byte| *byte == b'\n') else {
                return self.unfinished();
            };
            let line = self.buffer.split_to(self.searched + at);
            self.buffer.advance(1);
            self.searched = 0;
            if !std::mem::take(&mut self.skipping) {
                return Some(line);
            }
        }
    }

    fn unfinished(&mut self) -> Option<BytesMut> {
        self.searched = self.buffer.len();
        let too_long = self.skipping || self.searched > self.max_len;
        if !too_long {
            return None;
        }
        self.searched = 0;
        let begun = self.buffer.split();
        (!std::mem::replace(&mut self.skipping, true)).then_some(begun)
    }

    /// Returns the text after the last line feed.
    pub(super) fn last(self) -> Option<BytesMut> {
        (!self.skipping).then_some(self.buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str, pieces: usize, max_len: usize) -> Vec<String> {
        let mut lines = Lines::new(max_len);
        let mut read = Vec::new();
        let mut keep = |line: BytesMut| read.push(String::from_utf8(line.to_vec()).unwrap());
        for piece in text.as_bytes().chunks(pieces) {
            lines.push(piece);
            while let Some(line) = lines.next() {
                keep(line);
            }
        }
        lines.last().map(&mut keep);
        read
    }

    #[test]
    fn lines_are_the_same_for_any_chunking() {
        for pieces in 1..20 {
            assert_eq!(
                read("one\n\ntwo\nthree", pieces, 9),
                ["one", "", "two", "three"]
            );
            assert_eq!(read("one\n", pieces, 9), ["one", ""]);
        }
    }

    #[test]
    fn an_overlong_line_is_reported_once_and_the_next_is_intact() {
        for pieces in 1..20 {
            let lines = read("one\nmuch too long\ntwo\nmuch too long again", pieces, 5);
            assert_eq!(lines.len(), 4, "{lines:?}");
            assert!(lines[1].len() > 5 && lines[3].len() > 5, "{lines:?}");
            assert_eq!((&*lines[0], &*lines[2]), ("one", "two"));
        }
    }

    #[test]
    fn a_long_line_in_tiny_pieces_takes_linear_time() {
        let mut lines = Lines::new(1 << 20);
        for count in 1..=100_000 {
            lines.push(b"x");
            assert!(lines.next().is_none());
            // Checked at each step, because a quadratic search would take minutes to reach the end.
            assert_eq!(lines.looked_at, count);
        }
    }
}
