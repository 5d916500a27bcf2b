//! Compares the log of a shard or of the metadata group with what a release stored: its entries,
//! their effects, and the final state.

use std::collections::BTreeSet;

use bytes::Bytes;
use fanfare_core::id::{ClusterId, DiskId, NodeId, ReplicaId, Term};
use fanfare_core::placement::{self, Zones};
use fanfare_core::shard::{At, Batch, Block, Command, Entry, Secret, Shard};
use fanfare_core::testing::{done, keyed};
use fanfare_core::view::{self, Addresses, Bootstrap, NewNode, Replica, View};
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
    let draft = |(topic, payload): &(&str, &str)| keyed(topic, payload, payload);
    Command::Place(Batch {
        wall_ms: 1_767_300_000_000,
        drafts: drafts.iter().map(draft).collect(),
    })
}

/// Compares the log with what `version` stored: the bytes of the entries, the hash chain after
/// each, and the blocks of the final snapshot. Returns the shard.
pub(crate) fn assert_log_matches_golden(version: &str, log: Log) -> Shard {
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
        // The files of version 1 do not number their entries.
        let name = match version {
            "v1" => name.to_owned(),
            _ => format!("{index:02}_{name}"),
        };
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

/// Returns the bootstrap of nodes 1 to `nodes`, with the values that the golden files hold.
pub(crate) fn bootstrap(level: u32, nodes: u64, shards: u32) -> Bootstrap {
    let ids: BTreeSet<NodeId> = (1..=nodes).map(NodeId).collect();
    let node = |id: &NodeId| NewNode {
        id: *id,
        name: format!("n{id}"),
        disk: DiskId(u128::from(id.0) << 100),
        level,
        addresses: Addresses {
            peer: format!("10.0.0.{id}:7070"),
            ..Addresses::default()
        },
        zone: None,
    };
    let meta = |id: &NodeId| Replica {
        id: ReplicaId(id.0),
        node: *id,
    };
    Bootstrap {
        cluster: ClusterId(9 << 64),
        level,
        payload_limit: 65_536,
        nodes: ids.iter().map(node).collect(),
        meta: ids.iter().map(meta).collect(),
        shards: placement::first(&ids, Zones::default(), shards),
    }
}

/// Compares metadata commands, and the view after each, with what `version` stored. Each command
/// must change the view.
pub(crate) fn assert_view_matches_golden(version: &str, commands: Vec<(&str, view::Command)>) {
    let (mut view, mut now) = (View::empty(), Values::new());
    for (n, (name, command)) in (0_u64..).zip(commands) {
        let before = view.version;
        assert!(done(&mut view, &command) > before, "{name}");
        let bytes = stored::encode_view_command(&command);
        assert_eq!(stored::decode_view_command(&bytes).unwrap(), command);
        now.insert(format!("{n:02}_{name}_command"), bytes.to_vec());
        let bytes = stored::encode_view(&view);
        assert_eq!(stored::decode_view(&bytes).unwrap(), view);
        now.insert(format!("{n:02}_{name}_view"), bytes.to_vec());
    }
    assert_eq!(values(version, "view.txt", &now), now);
}
