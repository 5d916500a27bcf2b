//! The hashes of a message's content, which are part of the stored format.

use xxhash_rust::xxh3::Xxh3;

use super::{Action, Content, EventName};
use crate::level::{KNOWN, UNTRACED_KEYS};

/// The tags of a W3C trace context. A retry in a new span has other values in them.
const TRACE_TAGS: [&str; 2] = ["traceparent", "tracestate"];

impl Content {
    /// Returns the xxh3-64 of the payload, content type, event, tags, action (if any) and author (if
    /// known), each preceded by its length as a big-endian u64.
    pub fn hash64(&self) -> u64 {
        self.hash_of(self.meta.by(), &[])
    }

    /// Returns the hash for the row of an idempotency key, in a shard at this feature level.
    #[doc(hidden)]
    pub fn key_hash(&self, level: u32) -> u64 {
        self.hash_of(self.meta.by(), omitted_tags(level))
    }

    /// Returns true if this content matches `placed`, the hash in an idempotency key's row.
    ///
    /// Stored content without an author matches any author. It may date from before authors were
    /// recorded, or from before its publisher had a token.
    pub fn is_again(&self, placed: u64) -> bool {
        self.is_again_at(placed, KNOWN)
    }

    /// Like [`is_again`](Self::is_again), in a shard at this feature level. The row may date from a
    /// lower one.
    #[doc(hidden)]
    pub fn is_again_at(&self, placed: u64, level: u32) -> bool {
        let by = self.meta.by();
        let matches = |omitted: &[&str]| {
            placed == self.hash_of(by, omitted)
                || (by.is_some() && placed == self.hash_of(None, omitted))
        };
        matches(omitted_tags(level)) || (level >= UNTRACED_KEYS && matches(&[]))
    }

    fn hash_of(&self, by: Option<&str>, omitted: &[&str]) -> u64 {
        let mut hash = Xxh3::new();
        let mut part = |bytes: &[u8]| {
            hash.update(&(bytes.len() as u64).to_be_bytes());
            hash.update(bytes);
        };
        part(&self.payload);
        part(self.meta.content_type.as_str().as_bytes());
        let event = self.meta.event.as_ref().map_or("", EventName::as_str);
        part(event.as_bytes());
        for (key, value) in self.meta.tags.iter() {
            if !omitted.contains(&key) {
                part(key.as_bytes());
                part(value.as_bytes());
            }
        }
        // No tag's key begins with `$`.
        if let Some(action) = self.meta.action() {
            part(match action {
                Action::End(_) => b"$end",
                Action::Set(_) => b"$set",
                Action::Unset(_) => b"$unset",
            });
            part(action.text().as_bytes());
        }
        // Tags add parts in pairs, so this single part cannot be mistaken for a tag.
        if let Some(by) = by {
            part(by.as_bytes());
        }
        hash.digest()
    }
}

fn omitted_tags(level: u32) -> &'static [&'static str] {
    if level >= UNTRACED_KEYS {
        &TRACE_TAGS
    } else {
        &[]
    }
}
