use super::super::tests::{World, name};

#[test]
fn a_corrupt_message_is_detected_and_kept_out_of_snapshots() {
    let mut world = World::in_memory();
    for topic in ["a", "b", "c"] {
        world.publish(topic);
        world.publish(topic);
    }
    let whole = world.shard.sample(None, u64::MAX);
    assert_eq!((whole.last(), whole.damaged()), (Some(&name("c")), None));
    assert!(world.blocks().iter().all(super::Block::is_sound));
    let damaged = world.shard.damage().unwrap();
    let whole = world.shard.sample(None, u64::MAX);
    assert_eq!(whole.damaged(), Some(&damaged));
    assert!(!world.blocks().iter().all(super::Block::is_sound));
}

#[test]
fn consecutive_samples_cover_every_topic() {
    let mut world = World::new();
    for n in 0..9 {
        world.publish(&format!("t{n}"));
    }
    let (mut after, mut samples) = (None, 0);
    loop {
        let sample = world.shard.sample(after.as_ref(), 1);
        let Some(last) = sample.last().cloned() else {
            break;
        };
        assert!(after.is_none_or(|after| after < last));
        after = Some(last);
        samples += 1;
    }
    assert_eq!((after, samples), (Some(name("t8")), 9));
}
