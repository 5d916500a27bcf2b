//! Trimming a topic through a position, and through an offset for the disk budget.

use super::*;

fn trim(world: &mut World, topic: &str, through: Position) -> Result<(), Code> {
    let topic = name(topic);
    let outcome = world.apply(Command::TrimThrough { topic, through });
    let Outcome::Deleted(result) = outcome else {
        panic!("{outcome:?}");
    };
    result.map(drop).map_err(|refused| refused.code)
}

#[test]
fn a_trimmed_topic_continues_in_its_epoch_and_edges_drop_their_copies() {
    let mut world = World::new();
    let mut rules = crate::rule::PatternRules::default();
    rules.retain_last = Some(1);
    world.rules("a", rules);
    let [first, _, head] = [(); 3].map(|()| world.publish("a"));
    assert_eq!(trim(&mut world, "a", head), Ok(()));
    assert_eq!(world.effects.erased, [name("a")]);
    assert!(world.recovers("a", head).last_deletion > 0);
    assert_eq!(world.gap("a", first).missed, Some(2));
    assert!(world.page("a", first).messages.is_empty());

    assert_eq!(world.publish("a"), head.next());
    for repeated in [head, first] {
        assert_eq!(trim(&mut world, "a", repeated), Ok(()));
        let page = world.page("a", first);
        assert_eq!(page.gap.map(|gap| gap.to), Some(head));
        assert_eq!(page.messages.len(), 1);
    }
}

#[test]
fn a_trim_on_request_names_no_limit_until_a_limit_passes_it() {
    let mut world = World::new();
    world.rules("a", retain(3));
    let [first, second, _] = [(); 3].map(|()| world.publish("a"));
    assert_eq!(trim(&mut world, "a", second), Ok(()));
    let on_request = GapReason::Trimmed(None);
    assert_eq!(world.gap("a", first).reason, on_request);
    assert_eq!(world.page("a", first).gap.unwrap().reason, on_request);

    world.publish_many("a", 3);
    let by_count = GapReason::Trimmed(Some(TrimmedBy::Count));
    assert_eq!(world.gap("a", first).reason, by_count);
}

#[test]
fn a_trim_through_offset_0_changes_nothing() {
    let mut world = World::new();
    let head = world.publish("a");
    for through in [head.before(), pos(FIRST, 0), Position::NONE] {
        assert_eq!(trim(&mut world, "a", through), Ok(()));
        assert!(world.effects.is_empty());
    }
    assert_eq!(world.page("a", head.before()).messages.len(), 1);
}

#[test]
fn only_a_position_that_the_topic_has_can_be_trimmed() {
    let mut world = World::new();
    let head = world.publish("a");
    for other in [head.next(), pos(head.epoch.0 - 1, 1)] {
        assert_eq!(trim(&mut world, "a", other), Err(Code::ExpectationFailed));
    }
    assert_eq!(trim(&mut world, "b", head), Err(Code::TopicNotFound));
    assert_eq!(world.page("a", head.before()).messages.len(), 1);

    let mut older = World::at_level(crate::level::TRIMS_ON_REQUEST - 1);
    let head = older.publish("a");
    assert_eq!(trim(&mut older, "a", head), Err(Code::NotReady));
}

fn shrink(world: &mut World, topic: &str, through: Position) {
    world.apply(Command::ShrinkThrough {
        topic: name(topic),
        stream: through.epoch,
        through: through.offset,
    });
}

#[test]
fn the_budget_trims_through_an_offset_except_what_retain_last_protects_by_then() {
    let mut world = World::new();
    let [first, second, _, fourth, _] = [(); 5].map(|()| world.publish("a"));
    shrink(&mut world, "a", second);
    let by_budget = |to| crate::testing::trimmed(crate::gap::TrimmedBy::Budget, first, to);
    assert_eq!(world.gap("a", first), by_budget(second));

    let mut rules = crate::rule::PatternRules::default();
    rules.retain_last = Some(2);
    world.rules("a", rules);
    shrink(&mut world, "a", fourth);
    assert_eq!(world.gap("a", first), by_budget(second.next()));
}

#[test]
fn the_budget_spares_a_topic_that_was_created_again_after_the_count() {
    let mut world = World::new();
    let [counted, _] = [(); 2].map(|()| world.publish("a"));
    world.delete("a").unwrap();
    let [first, _] = [(); 2].map(|()| world.publish("a"));
    shrink(&mut world, "a", counted);
    assert_eq!(world.page("a", first.before()).messages.len(), 2);
}

#[test]
fn a_cut_takes_the_older_unprotected_messages_of_only_the_topics_that_it_names() {
    let mut world = World::new();
    let mut rules = crate::rule::PatternRules::default();
    rules.retain_last = Some(1);
    world.rules("kept", rules);
    let names = ["noisy", "kept", "quiet"];
    let firsts = names.map(|topic| world.publish(topic));
    let entry = world.shard.applied().index + 1;
    world.publish("noisy");
    let may_lose = |world: &World| {
        let row = |topic| &world.shard.topics[&name(topic)];
        names.map(|topic| world.shard.may_lose_below(&name(topic), row(topic), entry))
    };
    assert_eq!(may_lose(&world), [true, false, true]);

    let topics = vec![name("noisy"), name("kept"), name("missing")];
    world.apply(Command::Cut { topics, entry });
    assert_eq!(may_lose(&world), [false, false, true]);
    let gap = world.gap("noisy", firsts[0].before());
    assert_eq!(gap.reason, GapReason::Trimmed(Some(TrimmedBy::Budget)));
    for (topic, first) in names.into_iter().zip(firsts) {
        let left = world.page(topic, first.before()).messages;
        assert_eq!(left.len(), 1, "{topic}");
    }
}
