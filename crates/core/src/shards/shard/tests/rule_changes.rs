//! Tests of rule changes and of their previews.

use super::*;

fn own(world: &mut World, topic: &str, own: RuleLayer, whole: bool) -> Result<TopicInfo, Refused> {
    let topic = name(topic);
    let Outcome::Created(result) = world.apply(Command::SetOwn { topic, own, whole }) else {
        panic!("a command has its own outcome");
    };
    result.map(|info| *info)
}

/// Returns the impact of a change on all topics.
fn rule_impact(world: &World, change: &RuleChange) -> RuleImpact {
    let table = world.shard.table_after(change);
    let mut all = RuleImpact::default();
    for info in world.shard.list(None, None, 100) {
        if change.concerns(&info.name) {
            all += world.shard.rule_impact(change, &table, &info);
        }
    }
    all
}

fn pattern(of: &str, rules: Option<RuleLayer>) -> RuleChange {
    RuleChange::Pattern(of.parse().unwrap(), rules.map(Into::into))
}

#[test]
fn a_topics_own_rules_change_one_by_one_or_all_at_once() {
    let mut world = World::new();
    world.create("own.x", retain(5)).unwrap();
    let info = own(&mut world, "own.x", retain(50), false).unwrap();
    assert_eq!((info.rules.retain_count, info.own), (50, retain(50)));
    let info = own(&mut world, "own.x", retain_age(86_400), false).unwrap();
    let both = retain(50).with(&retain_age(86_400));
    assert_eq!(info.own, both, "the others stay");
    world.publish_many("own.x", 50);
    let info = own(&mut world, "own.x", retain(20), false).unwrap();
    assert_eq!(
        info.retained(),
        20,
        "they apply to retained messages at once"
    );
    assert!(world.effects.rules_changed);
    world.rules(">", retain(7));
    let info = own(&mut world, "own.x", RuleLayer::default(), true).unwrap();
    assert_eq!((info.rules.retain_count, info.retained()), (7, 7));
    let none = own(&mut world, "nobody", retain(1), false).unwrap_err();
    assert_eq!(none.code, Code::TopicNotFound);
}

#[test]
fn the_class_of_a_topic_cannot_change() {
    let mut world = World::new();
    world.create("live", ephemeral()).unwrap();
    let info = own(&mut world, "live", retain(9), true).unwrap();
    assert_eq!(info.own, retain(9).with(&ephemeral()));
    assert_eq!(world.shard.class_of(&name("live")), Class::Ephemeral);
}

#[test]
fn the_predicted_impact_of_a_change_matches_its_effect() {
    let mut world = World::new();
    world.rules("audit.>", retain(100));
    for topic in ["audit.a", "audit.b", "audit.c", "news"] {
        world.publish_many(topic, 30);
        world.later(HOUR / 6);
    }
    world.create("audit.own", retain(3)).unwrap();
    let changes = [
        pattern("audit.>", Some(retain(10))),
        pattern("audit.>", Some(retain_age(3_600).with(&retain(25)))),
        pattern("audit.a", Some(retain(1))),
        pattern("audit.>", Some(retain(1_000))),
        pattern("*.*", Some(retain(1))),
        pattern("audit.>", None),
    ];
    let retained = |world: &World| -> u64 {
        let all = world.shard.list(None, None, 100);
        all.iter().map(TopicInfo::retained).sum()
    };
    let impacts = changes.map(|change| {
        let impact = rule_impact(&world, &change);
        let mut table = world.shard.table_after(&change);
        table.version += 1;
        let before = retained(&world);
        let mut after = World::new();
        for entry in &world.log[1..] {
            after.now = entry.running_ms;
            after.apply(entry.command.clone());
        }
        after.now = world.now;
        after.apply(Command::SetRules(table));
        assert_eq!(impact.messages, before - retained(&after), "{change:?}");
        (impact.topics, impact.others, impact.losing, impact.messages)
    });
    let none = impacts[5].3;
    assert_eq!(
        impacts,
        [
            (3, 1, 3, 60),
            (3, 1, 3, 15),
            (1, 0, 1, 29),
            (3, 1, 0, 0),
            (0, 4, 0, 0),
            (4, 0, 0, none)
        ]
    );
}
