//! Splits JSON objects and arrays into the text of their values, which serde_json validates.
//!
//! serde_json's `RawValue` would do the same, but from version 1.0.157 it refuses values that
//! contain a certain member name. A publisher could stop the Rust library's subscribers with one.

use serde::Deserialize;
use serde::de::IgnoredAny;

/// The unread part of a JSON text. Each method returns `None` if the text does not continue as expected.
pub(super) struct Scanner<'a>(pub(super) &'a [u8]);

impl<'a> Scanner<'a> {
    /// Reads the items between two brackets, each with `item`, and then the end of the text.
    pub(super) fn read_all(
        mut self,
        [open, close]: [u8; 2],
        mut item: impl FnMut(&mut Self) -> Option<()>,
    ) -> Option<()> {
        self.take(open)?;
        if self.take(close).is_none() {
            item(&mut self)?;
            while self.take(b',').is_some() {
                item(&mut self)?;
            }
            self.take(close)?;
        }
        self.skip_whitespace();
        self.0.is_empty().then_some(())
    }

    /// Reads one punctuation mark.
    pub(super) fn take(&mut self, mark: u8) -> Option<()> {
        self.skip_whitespace();
        self.0 = self.0.strip_prefix(&[mark])?;
        Some(())
    }

    /// Reads and parses one value.
    pub(super) fn parse<T: Deserialize<'a>>(&mut self) -> Option<T> {
        let mut values = serde_json::Deserializer::from_slice(self.0).into_iter();
        let value = values.next()?.ok()?;
        self.0 = &self.0[values.byte_offset()..];
        Some(value)
    }

    /// Reads one value, and returns its text.
    pub(super) fn value(&mut self) -> Option<&'a str> {
        self.skip_whitespace();
        let start = self.0;
        self.parse::<IgnoredAny>()?;
        str::from_utf8(&start[..start.len() - self.0.len()]).ok()
    }

    fn skip_whitespace(&mut self) {
        while let [b' ' | b'\t' | b'\n' | b'\r', rest @ ..] = self.0 {
            self.0 = rest;
        }
    }
}
