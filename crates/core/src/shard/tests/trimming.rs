//! Trimming a topic through a position.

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
    let rules = crate::rule::PatternRules {
        retain_last: Some(1),
        ..Default::default()
    };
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
