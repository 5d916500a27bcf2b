use super::super::tests::{World, content, name, pos, retain_bytes};
use super::*;

/// One file, which has one stream.
struct File(Vec<Filed>);

impl Files for File {
    type Error = &'static str;

    fn records<'a>(
        &'a self,
        _: (&'a TopicName, Epoch),
        _: u64,
        from: Offset,
    ) -> impl Iterator<Item = Result<Filed, Self::Error>> + 'a {
        let wanted = self.0.iter().filter(move |record| record.offset >= from);
        wanted.cloned().map(Ok)
    }

    fn missing(&self, _: &TopicName, _: u64) -> Self::Error {
        "missing"
    }
}

#[test]
fn a_file_may_lack_trimmed_messages_but_no_retained_one() {
    let (mut world, mut file) = (World::new(), File(Vec::new()));
    world
        .create("news", retain_bytes(3 * content("hi").cost()))
        .unwrap();
    for count in [2, 9] {
        world.publish_many("news", count);
        let flush = world.shard.flush().unwrap();
        file.0.extend(flush.rows[0].1.as_ref().unwrap().buffered());
        world.shard.flushed(&flush);
    }
    let offsets: Vec<u64> = file.0.iter().map(|record| record.offset.0).collect();
    assert_eq!(offsets, [1, 2, 9, 10, 11]);
    let reading = world.shard.reading(&name("news")).unwrap();
    let start = |file: &File| reading.info(file).map(|info| info.start);
    assert_eq!(start(&file), Ok(pos(101, 9)));
    file.0.remove(2);
    assert_eq!(start(&file), Err("missing"));
}
