//! Version 11: feature level 11 adds the trimming of a topic through a position, and through
//! an offset for the disk budget.

use fanfare_core::id::Term;
use fanfare_core::position::{Epoch, Offset, Position};
use fanfare_core::shard::{At, Command, Entry, Shard};
use fanfare_core::testing::topic;
use fanfare_host::golden::Values;
use fanfare_rpc::convert::stored::{self, tables};

use crate::log::{begin, place};
use crate::values;

/// Returns the entry, the chain and the row after a command that trims two of three messages.
fn trimmed(trim: Command) -> Values {
    let messages = place(&[("chat", "a"), ("chat", "b"), ("chat", "c")]);
    let (mut shard, mut now) = (Shard::new(16), Values::new());
    for (index, command) in (1..).zip([begin(11), messages, trim]) {
        let entry = Entry {
            running_ms: index * 1_000,
            command,
        };
        let bytes = stored::encode_entry(&entry);
        assert_eq!(stored::decode_entry(&bytes).unwrap(), entry);
        let term = Term(2);
        shard.apply(At { term, index }, &entry);
        now.insert("entry".to_owned(), bytes.to_vec());
    }
    now.insert("chain".to_owned(), shard.chain().to_be_bytes().to_vec());
    for (name, topic) in &shard.flush().unwrap().rows {
        let row = topic.as_ref().and_then(|topic| topic.row()).unwrap();
        assert_eq!(row.extent.cuts.offset.0, 2);
        let value = tables::encode_row(&row);
        assert_eq!(tables::decode_row(&value).unwrap(), Some(row));
        now.insert(format!("row_{name}"), value.to_vec());
    }
    now
}

#[test]
fn a_trimmed_topic_has_the_same_entry_chain_and_row() {
    let now = trimmed(Command::TrimThrough {
        topic: topic("chat"),
        through: Position::new(1_000_001, 2),
    });
    assert_eq!(values("v11", "trim.txt", &now), now);
}

#[test]
fn a_shrunk_topic_has_the_same_entry_chain_and_row() {
    let now = trimmed(Command::ShrinkThrough {
        topic: topic("chat"),
        stream: Epoch(1_000_001),
        through: Offset(2),
    });
    assert_eq!(values("v11", "shrink.txt", &now), now);
}
