//! Tests of a feed and its listeners, in isolation from the leader.

use super::*;
use crate::attach::tests::{listener, offsets};
use crate::link::Live;
use crate::rule::Html;
use crate::shard::tests::{World, draft, ephemeral, name, place, retain};

const TERM: Term = Term(3);

/// Returns a feed of a topic, with one listener at its head.
fn follow(world: &World, topic: &str) -> Feed {
    let mut feed = Feed::durable(name(topic), &world.shard);
    let attached = feed.attach(listener(1), None, TERM, &world.shard, 0);
    assert!(matches!(attached.unwrap().live, Live::Yes(_)));
    feed
}

/// Appends drafts in one entry, and returns the messages that are passed to the topic's feed.
fn place_all(world: &mut World, topic: &str, count: usize) -> Vec<Arc<Message>> {
    let drafts = vec![draft(topic, "x"); count];
    world.apply(place(drafts));
    world.effects.placed[&name(topic)].clone()
}

/// Updates the feed. Returns the offsets that listeners receive, and whether an attachment ended.
fn offer(feed: &mut Feed, world: &World, placed: Vec<Arc<Message>>) -> (Vec<u64>, bool) {
    let notices = feed.offer_new_messages(&world.shard, placed).notices;
    let ended = notices.iter().any(|one| matches!(one, Notice::Ended(..)));
    (offsets(&notices), ended)
}

#[test]
fn a_live_listener_gets_messages_that_are_not_retained() {
    let mut world = World::new();
    world.create("score", retain(1)).unwrap();
    world.publish("score");
    let mut feed = follow(&world, "score");
    let placed = place_all(&mut world, "score", 3);
    assert_eq!(offer(&mut feed, &world, placed), (vec![2, 3, 4], false));
    // Without the applied messages, two of them have already been trimmed.
    place_all(&mut world, "score", 3);
    let (offsets, ended) = offer(&mut feed, &world, Vec::new());
    assert!(ended && offsets.is_empty(), "{offsets:?}");
}

#[test]
fn a_listener_waiting_for_a_topic_gets_all_its_first_messages() {
    let mut world = World::new();
    world.rules("score.*", retain(1));
    let mut feed = follow(&world, "score.9");
    let placed = place_all(&mut world, "score.9", 3);
    assert_eq!(offer(&mut feed, &world, placed), (vec![1, 2, 3], false));
    // The same holds for a listener that waits again after the topic was deleted.
    world.delete("score.9").unwrap();
    assert_eq!(offer(&mut feed, &world, Vec::new()), (vec![], true));
    let attached = feed.attach(listener(2), None, TERM, &world.shard, 0);
    assert!(!attached.unwrap().exists);
    let placed = place_all(&mut world, "score.9", 3);
    assert_eq!(offer(&mut feed, &world, placed), (vec![1, 2, 3], false));
}

#[test]
fn a_listener_of_a_short_lived_topic_is_not_moved_to_its_successor() {
    let mut world = World::new();
    let mut feed = follow(&world, "news");
    let mut placed = place_all(&mut world, "news", 2);
    world.delete("news").unwrap();
    placed.extend(place_all(&mut world, "news", 2));
    assert_eq!(offer(&mut feed, &world, placed), (vec![1, 2], true));
}

#[test]
fn deleting_a_topic_detaches_its_listeners() {
    let mut world = World::new();
    world.publish("news");
    let mut feed = follow(&world, "news");
    world.delete("news").unwrap();
    world.publish("news");
    assert_eq!(offer(&mut feed, &world, Vec::new()), (vec![], true));
    assert!(feed.unused(0).is_some());
}

#[test]
fn new_rules_detach_listeners_only_if_the_policy_changes() {
    let mut world = World::new();
    world.publish("news");
    let mut feed = follow(&world, "news");
    world.rules("news", retain(5));
    let rules = world.shard.rules_of(&name("news"));
    assert_eq!(feed.on_rules(rules.clone(), 0), []);
    let html = Rules {
        html: Html::Verbatim,
        ..rules
    };
    assert_eq!(feed.on_rules(html, 0).len(), 1);
}

#[test]
fn the_feed_holds_the_messages_of_an_ephemeral_topic() {
    let mut world = World::new();
    world.rules("live", ephemeral());
    let rules = world.shard.rules_of(&name("live"));
    let secret = crate::shard::Secret([7; 32]);
    let stream = Ephemeral::new(name("live"), Epoch(9), rules, secret);
    let mut feed = Feed::ephemeral(name("live"), stream);
    let attached = feed.attach(listener(1), None, TERM, &world.shard, 0);
    assert_eq!(attached.unwrap().head, Position::new(9, 0));
    let (appended, notices) = feed.publish(&draft("live", "x"), 0, 0).unwrap();
    assert_eq!(appended.message.unwrap().position, Position::new(9, 1));
    assert_eq!(notices.len(), 1);
    assert!(feed.unused(0).is_none(), "the topic has a listener");
    let mut durable = follow(&world, "news");
    assert!(durable.publish(&draft("news", "x"), 0, 0).is_none());
}

#[test]
fn a_listener_that_waits_for_a_topic_must_attach_again_after_a_repair() {
    let mut world = World::new();
    let mut feed = follow(&world, "score");
    world.apply(crate::shard::Command::Repair { seconds: 9 });
    let placed = place_all(&mut world, "score", 1);
    assert_eq!(offer(&mut feed, &world, placed), (vec![], true));
}
