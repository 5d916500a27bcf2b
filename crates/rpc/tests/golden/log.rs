//! Compares a shard's log with what a release stored: its entries, their effects, and the final
//! snapshot.

use std::sync::Arc;

use bytes::Bytes;
use fanfare_core::id::Term;
use fanfare_core::message::{Ack, Content, Draft, Key, Meta};
use fanfare_core::shard::{At, Batch, Block, Command, Entry, Secret, Shard};
use fanfare_host::golden::Values;
use fanfare_rpc::convert::stored;

use crate::values;

const SHARDS: u32 = 16;

/// The name, running time in milliseconds and command of each entry in a log.
pub(crate) type Log = Vec<(&'static str, u64, Command)>;

pub(crate) fn begin(level: u32) -> Command {
    Command::Begin {
        epoch_counter: 1_000_000,
        secret: Secret([7; 32]),
        level,
    }
}

/// Returns a command that publishes one message to each topic, using the payload as its key.
pub(crate) fn place(drafts: &[(&str, &'static str)]) -> Command {
    let draft = |(topic, payload): &(&str, &'static str)| Draft {
        topic: topic.parse().unwrap(),
        content: Content {
            payload: Bytes::from_static(payload.as_bytes()),
            meta: Arc::new(Meta::default()),
        },
        key: Key::new(Bytes::from_static(payload.as_bytes())).ok(),
        key_age_ms: 0,
        ack: Ack::Committed,
        expect: None,
    };
    Command::Place(Batch {
        wall_ms: 1_767_300_000_000,
        drafts: drafts.iter().map(draft).collect(),
    })
}

/// Compares the log with what `version` stored: the bytes of the entries, the hash chain after
/// each, and the blocks of the final snapshot. Returns the shard.
pub(crate) fn hold(version: &str, log: Log) -> Shard {
    let (mut shard, mut entries, mut chains) = (Shard::new(SHARDS), Values::new(), Values::new());
    for (index, (name, running_ms, command)) in (1_u64..).zip(log) {
        let entry = Entry {
            running_ms,
            command,
        };
        let bytes = stored::encode_entry(&entry);
        assert_eq!(stored::decode_entry(&bytes).unwrap(), entry, "{name}");
        let term = Term(2);
        shard.apply(At { term, index }, &entry);
        let name = format!("{index:02}_{name}");
        entries.insert(name.clone(), bytes.to_vec());
        chains.insert(name, shard.chain().to_be_bytes().to_vec());
    }
    assert_eq!(values(version, "shard_entries.txt", &entries), entries);
    assert_eq!(values(version, "shard_chains.txt", &chains), chains);
    let blocks: Vec<Block> = shard.freeze().collect();
    let now = (0_u32..).zip(&blocks).map(|(n, block)| {
        let bytes = stored::encode_block(block).to_vec();
        (format!("block_{n:02}"), bytes)
    });
    let old = values(version, "shard_snapshot.txt", &now.collect());
    let read = old.into_values().map(Bytes::from);
    let read: Vec<Block> = read
        .map(|bytes| stored::decode_block(&bytes).unwrap())
        .collect();
    assert_eq!(read, blocks, "the state of the same log");
    let restored = Shard::restore(SHARDS, read).unwrap();
    assert_eq!(restored.chain(), shard.chain());
    shard
}
