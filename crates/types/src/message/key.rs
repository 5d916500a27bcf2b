//! Idempotency keys.

use std::fmt;

use bytes::Bytes;

use super::BadField;
use crate::fence::Fence;

/// A publisher's idempotency key: 1–128 bytes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    bytes: Bytes,
    /// Set for a row of the outbox. As a field of `Draft`, it would break programs that build one.
    fence: Option<Box<Fence>>,
}

impl Key {
    /// Maximum length of a key, in bytes.
    pub const MAX_LEN: usize = 128;

    /// Creates a key, checking only its length. Text transports also require printable ASCII.
    pub fn new(bytes: Bytes) -> Result<Self, BadField> {
        if (1..=Self::MAX_LEN).contains(&bytes.len()) {
            Ok(Self { bytes, fence: None })
        } else {
            Err(BadField::Key)
        }
    }

    /// Creates the key of a row of the outbox. No client protocol carries the fence.
    #[doc(hidden)]
    pub fn of_outbox(row: [u8; 16], fence: Fence) -> Self {
        Self {
            bytes: Bytes::copy_from_slice(&row),
            fence: Some(Box::new(fence)),
        }
    }

    /// Returns the key's bytes.
    pub fn as_bytes(&self) -> &Bytes {
        &self.bytes
    }

    pub(super) fn outbox_row(&self) -> Option<([u8; 16], Fence)> {
        let fence = self.fence.as_deref()?;
        Some((*self.bytes.first_chunk()?, *fence))
    }

    /// Copies the bytes into their own allocation.
    pub(super) fn detached(self) -> Self {
        let bytes = Bytes::copy_from_slice(&self.bytes);
        Self { bytes, ..self }
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({})", self.bytes.escape_ascii())
    }
}
