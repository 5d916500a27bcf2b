//! Tests of the log index of each message. It lets a client that followed many topics up to an
//! entry receive everything after it, or learn that something is missing.

use super::*;

/// The contents of a snapshot.
#[derive(Default)]
struct Indexes {
    header: Header,
    rows: Vec<TopicRow>,
    stones: Vec<Tombstone>,
}

fn indexes(shard: &Shard) -> Indexes {
    let mut all = Indexes::default();
    for block in shard.freeze() {
        match block {
            Block::Header(header) => all.header = *header,
            Block::Topics(more) => all.rows.extend(more),
            Block::Tombstones(more) => all.stones.extend(more),
            Block::History(_)
            | Block::Keys { .. }
            | Block::Remnants(_)
            | Block::Outbound(_)
            | Block::End(_) => {}
        }
    }
    all
}

/// Returns the log indexes of a topic's last trimmed message and of its retained messages.
fn placed(shard: &Shard, topic: &str) -> (u64, Vec<u64>) {
    let rows = indexes(shard).rows;
    let row = rows.iter().find(|row| row.name == name(topic)).unwrap();
    let records = row.records.iter().map(|record| record.index);
    (row.trimmed_index, records.collect())
}

#[test]
fn each_message_and_the_last_trimmed_one_record_their_log_index() {
    let mut world = World::in_memory();
    world.create("news", retain(2)).unwrap();
    for topic in ["news", "chat", "news", "news"] {
        world.publish(topic);
    }
    // `Begin` and `Create` were the first two entries.
    assert_eq!(placed(&world.shard, "news"), (3, vec![5, 6]));
    assert_eq!(placed(&world.shard, "chat"), (0, vec![4]));
    let restored = Shard::restore(SHARDS, world.blocks()).unwrap();
    assert_eq!(placed(&restored, "news"), (3, vec![5, 6]));
}

#[test]
fn a_deleted_or_forgotten_topic_keeps_the_log_index_of_its_last_message() {
    let mut world = World::in_memory();
    world.publish("news");
    world.publish("chat");
    world.delete("news").unwrap();
    let now = indexes(&world.shard);
    assert_eq!(
        (now.stones[0].newest_index, now.header.forgotten_index),
        (2, 0)
    );
    // The tombstone expires after a day, and unused topics are forgotten later.
    world.later(25 * HOUR).apply(Command::Tick);
    assert_eq!(indexes(&world.shard).header.forgotten_index, 2);
    world.later(30 * 24 * HOUR).apply(Command::Tick);
    world.later(30 * 24 * HOUR).apply(Command::Tick);
    assert_eq!(world.shard.topic_count(), 0);
    assert_eq!(indexes(&world.shard).header.forgotten_index, 3);
}

#[test]
fn an_accepted_loss_records_its_log_index() {
    let mut world = World::in_memory();
    world.publish("news");
    world.apply(Command::Repair { seconds: 0 });
    assert_eq!(indexes(&world.shard).header.repaired_index, 3);
    assert_eq!(placed(&world.shard, "news"), (0, vec![2]));
}

#[test]
fn log_indexes_are_not_recorded_below_their_feature_level() {
    let signed = |payload: &str| {
        let mut draft = draft("news", payload);
        draft.content.sign(Some("anna".into()));
        place(vec![draft])
    };
    let mut world = World::at_level(6);
    for command in [signed("a"), Command::SetLevel(7), signed("b")] {
        world.apply(command);
    }
    assert_eq!(placed(&world.shard, "news"), (0, vec![0, 4]));
    let rows = indexes(&world.shard).rows;
    let by = rows[0]
        .records
        .iter()
        .map(|record| record.message.content.meta.by());
    assert_eq!(by.collect::<Vec<_>>(), [None, Some("anna")]);
}
