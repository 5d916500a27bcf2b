//! Version 11: a repair takes its epochs from the time, and leaves seams in the header and the rows.

use fanfare_core::position::Position;
use fanfare_core::shard::Command;
use fanfare_host::golden::Values;
use fanfare_rpc::convert::stored::tables;

use crate::log::{assert_log_matches_golden, begin, place};
use crate::values;

const TIME: u64 = 30_000_000;

#[test]
fn the_same_log_leaves_the_same_seams() {
    let repair = |seconds| Command::Repair { seconds };
    let messages = [("t.noisy.1", "a"), ("t.quiet.1", "b")];
    let log = vec![
        ("begin", 0, begin(11)),
        ("place", 1_000, place(&messages)),
        ("repair", 2_000, repair(TIME)),
        ("repair_again", 3_000, repair(TIME)),
        ("repair_later", 4_000, repair(TIME + 60)),
    ];
    let shard = assert_log_matches_golden("v11/seams", log);
    assert_eq!(shard.repaired_at(), TIME + 60);

    let (name, topic) = shard.flush().unwrap().rows.pop().unwrap();
    let row = topic.unwrap().row().unwrap();
    let epochs = [1_000_002, (TIME << 20) + 1];
    assert_eq!(row.seams, epochs.map(|epoch| Position::new(epoch, 1)));
    let value = tables::encode_row(&row);
    assert_eq!(tables::decode_row(&value).unwrap(), Some(row));
    let now = Values::from([(format!("row_{name}"), value.to_vec())]);
    assert_eq!(values("v11/seams", "tables.txt", &now), now);
}
