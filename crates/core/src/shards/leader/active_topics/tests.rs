//! Tests of how requests reach a topic's feed, in isolation from the leader.

use super::*;
use crate::leader::waiting::tests::{Draft, until};
use crate::shard::Command;
use crate::shard::tests::{World, draft, durable, ephemeral, explicit, name, pos, table};

type Topics = ActiveTopics<Feed, Draft>;

/// Returns a shard whose `e.>` topics are ephemeral, and its active topics.
fn world() -> (World, Topics) {
    let mut world = World::new();
    world.rules("e.>", ephemeral());
    (world, ActiveTopics::new(Secret([1; 32])))
}

/// Sends a request for a topic, offering this epoch if a new stream needs one.
fn serve(
    (world, topics): &mut (World, Topics),
    topic: &str,
    to: Use,
    epoch: Option<u64>,
) -> Result<(), Blocked> {
    let topic = name(topic);
    let Access::NeedsFeed(class) = topics.access(&topic, to, true, &world.shard)? else {
        return Ok(());
    };
    let feed = topics.new_feed(&topic, class, &world.shard, 0, || epoch.map(Epoch))?;
    topics.insert(topic, class, feed);
    Ok(())
}

#[test]
fn a_stream_waits_for_its_epoch_and_later_drafts_queue_behind_it() {
    let mut both = world();
    assert_eq!(
        serve(&mut both, "e.a", Use::Publish, None),
        Err(Blocked::Waits)
    );
    assert!(both.1.wants_epochs());
    both.1.wait(until("e.a", Duration::MAX));
    // An epoch is available now, but this draft must not overtake the waiting one.
    assert_eq!(
        serve(&mut both, "e.a", Use::Publish, Some(7)),
        Err(Blocked::Waits)
    );
    assert_eq!(serve(&mut both, "e.b", Use::Publish, Some(7)), Ok(()));
    assert!(!both.1.on_tick(Duration::ZERO).1, "none is set aside yet");
    assert_eq!(both.1.retry().len(), 1);
    assert_eq!(serve(&mut both, "e.a", Use::Publish, Some(8)), Ok(()));
}

#[test]
fn what_cannot_be_served_is_refused_with_its_reason() {
    let mut both = world();
    let refused = |why| Err(Blocked::Refused(why));
    for to in [Use::Publish, Use::Read] {
        assert_eq!(
            serve(&mut both, "d", to, None),
            refused(TopicRejection::Durable)
        );
    }
    assert_eq!(serve(&mut both, "d", Use::Listen, None), Ok(()));
    let mut rules = explicit();
    rules.version = 9;
    both.0.apply(Command::SetRules(rules));
    assert_eq!(
        serve(&mut both, "new", Use::Listen, None),
        refused(TopicRejection::NoSuchTopic)
    );
}

#[test]
fn an_idle_stream_resumes_unless_its_topic_was_deleted() {
    let mut both = world();
    serve(&mut both, "e.a", Use::Publish, Some(101)).unwrap();
    let topic = name("e.a");
    let feed = both.1.get_mut(&topic).unwrap();
    feed.publish(&draft("e.a", "x"), 0, 0).unwrap();
    let remnant = feed.stream(0).unwrap().remnant(0);
    let head = |both: &(World, Topics)| both.1.get(&topic).unwrap().history().unwrap().head();
    both.1.retire(&topic, Some(remnant)).unwrap();
    serve(&mut both, "e.a", Use::Read, None).unwrap();
    assert_eq!(head(&both), pos(101, 1));
    both.1.retire(&topic, Some(remnant)).unwrap();
    both.0.create("e.a", ephemeral()).unwrap();
    both.0.delete("e.a").unwrap();
    let epoch = both.0.effects.deleted[0].1.0 + 1;
    serve(&mut both, "e.a", Use::Read, Some(epoch)).unwrap();
    assert_eq!(head(&both), pos(epoch, 0));
}

#[test]
fn a_stream_ends_when_its_topic_is_created_deleted_or_changes_class() {
    let mut both = world();
    for topic in ["e.a", "e.b", "e.c", "d"] {
        serve(&mut both, topic, Use::Listen, Some(7)).unwrap();
    }
    let (world, topics) = &mut both;
    let names = |out: Vec<(TopicName, Feed)>| -> Vec<TopicName> {
        out.into_iter().map(|(topic, _)| topic).collect()
    };
    let changed = BTreeSet::from([name("e.a"), name("d"), name("nobody")]);
    assert_eq!(names(topics.on_changed(&changed)), [name("e.a")]);
    let mut rules = table(9);
    assert!(rules.put("e.>".parse().unwrap(), ephemeral()));
    assert!(rules.put("e.b".parse().unwrap(), durable()));
    world.apply(Command::SetRules(rules));
    let out = topics.on_rules(|topic| world.shard.usable_as(topic));
    assert_eq!(names(out), [name("e.b")]);
    let left: Vec<_> = topics.iter().map(|(topic, _)| topic.clone()).collect();
    assert_eq!(left, [name("d"), name("e.c")]);
}

#[test]
fn a_repair_with_seams_ends_the_ephemeral_streams() {
    let mut both = world();
    assert_eq!(serve(&mut both, "e.a", Use::Publish, Some(7)), Ok(()));
    assert_eq!(serve(&mut both, "d", Use::Listen, None), Ok(()));
    let (mut world, mut topics) = both;
    for (seconds, expected) in [(0, vec![]), (9, vec![name("e.a")])] {
        world.apply(Command::Repair { seconds });
        let ended = topics.on_repair(&world.shard).into_iter();
        assert_eq!(Vec::from_iter(ended.map(|(topic, _)| topic)), expected);
    }
}
