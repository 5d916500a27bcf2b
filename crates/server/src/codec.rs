//! Adapts the stored formats of `rpc` to the `Codec` trait of `consensus`, so that neither crate
//! depends on the other.

use std::sync::Arc;

use bytes::Bytes;
use fanfare_consensus::{Codec, Malformed};
use fanfare_core::shard::{Block, Entry};
use fanfare_core::view::{Command, View};
use fanfare_rpc::convert::stored;

/// A codec made of an encoding and a decoding function.
struct Stored<C> {
    encode: fn(&C) -> Bytes,
    decode: fn(&Bytes) -> Result<C, stored::Malformed>,
}

impl<C: 'static> Codec<C> for Stored<C> {
    fn encode(&self, value: &C) -> Bytes {
        (self.encode)(value)
    }

    fn decode(&self, bytes: &Bytes) -> Result<C, Malformed> {
        (self.decode)(bytes).map_err(|bad| Malformed {
            what: bad.to_string(),
        })
    }
}

/// Returns the codec for the log entries of shards.
pub(crate) fn entries() -> Arc<dyn Codec<Entry>> {
    Arc::new(Stored {
        encode: stored::encode_entry,
        decode: stored::decode_entry,
    })
}

/// Returns the codec for the blocks of shard snapshots.
pub(crate) fn blocks() -> Arc<dyn Codec<Block>> {
    Arc::new(Stored {
        encode: stored::encode_block,
        decode: stored::decode_block,
    })
}

/// Returns the codec for the commands of the metadata group.
pub(crate) fn commands() -> Arc<dyn Codec<Command>> {
    Arc::new(Stored {
        encode: stored::encode_view_command,
        decode: stored::decode_view_command,
    })
}

/// Returns the codec for a whole view.
pub(crate) fn views() -> Arc<dyn Codec<View>> {
    Arc::new(Stored {
        encode: stored::encode_view,
        decode: stored::decode_view,
    })
}
