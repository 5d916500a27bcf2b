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
mod tests;
