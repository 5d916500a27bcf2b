//! The encoding of commands, which the user of this crate provides.

use bytes::Bytes;

/// Encodes and decodes commands for storage and replication.
pub trait Codec<C>: Send + Sync + 'static {
    fn encode(&self, command: &C) -> Bytes;
    fn decode(&self, stored: &Bytes) -> Result<C, Malformed>;
}

/// Stored bytes could not be decoded. The replica stops instead of guessing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed {what}")]
pub struct Malformed {
    pub what: String,
}
