//! The stored format of what Raft groups replicate: a version byte followed by protobuf (package
//! `fanfare.stored.v1`). Decoded payloads are slices of the input buffer.

mod block;
mod credentials;
mod outbound;
mod shard;
pub mod tables;
pub(crate) mod view;
mod view_command;

use bytes::{BufMut as _, Bytes, BytesMut};
use fanfare_core::restore::Source;
use fanfare_core::shard::{Block, Entry};
use fanfare_core::view::{Command as ViewCommand, View};
use prost::Message;

pub use super::Malformed;
use crate::pb::stored as pb;

/// The format version, which is the first byte of every stored value.
const VERSION: u8 = 1;

/// Encodes an entry of a shard's log.
pub fn encode_entry(entry: &Entry) -> Bytes {
    put(&pb::ShardEntry::from(entry))
}

/// Decodes an entry of a shard's log.
pub fn decode_entry(stored: &Bytes) -> Result<Entry, Malformed> {
    take::<pb::ShardEntry>(stored)?.try_into()
}

/// Encodes a block of a shard's snapshot.
pub fn encode_block(block: &Block) -> Bytes {
    put(&pb::Block::from(block))
}

/// Decodes a block of a shard's snapshot.
pub fn decode_block(stored: &Bytes) -> Result<Block, Malformed> {
    take::<pb::Block>(stored)?.try_into()
}

/// Encodes a command of the metadata group.
pub fn encode_view_command(command: &ViewCommand) -> Bytes {
    put(&pb::ViewCommand::from(command))
}

/// Decodes a command of the metadata group.
pub fn decode_view_command(stored: &Bytes) -> Result<ViewCommand, Malformed> {
    take::<pb::ViewCommand>(stored)?.try_into()
}

/// Encodes the whole view.
pub fn encode_view(view: &View) -> Bytes {
    put(&pb::View::from(view))
}

/// Decodes the whole view.
pub fn decode_view(stored: &Bytes) -> Result<View, Malformed> {
    take::<pb::View>(stored)?.try_into()
}

/// Encodes what the nodes are told about a snapshot that is restored.
pub fn encode_restore_source(source: &Source) -> Bytes {
    put(&pb::RestoreSource::from(source))
}

/// Decodes what the nodes are told about a snapshot that is restored.
pub fn decode_restore_source(stored: &Bytes) -> Result<Source, Malformed> {
    take::<pb::RestoreSource>(stored)?.try_into()
}

fn put(message: &impl Message) -> Bytes {
    let mut out = BytesMut::with_capacity(1 + message.encoded_len());
    out.put_u8(VERSION);
    message.encode_raw(&mut out);
    out.freeze()
}

fn take<T: Message + Default>(stored: &Bytes) -> Result<T, Malformed> {
    match stored.first() {
        Some(&VERSION) => {
            T::decode(stored.slice(1..)).map_err(|bad| Malformed::new("bytes", bad.to_string()))
        }
        Some(other) => Err(Malformed::new(
            "version",
            format!("{other} is not known; this is {VERSION}"),
        )),
        None => Err(Malformed::missing("version")),
    }
}

#[cfg(test)]
mod table_tests;
#[cfg(test)]
mod tests;
