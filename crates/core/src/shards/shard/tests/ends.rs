//! Topics that end (E1), and the deadlines of open ones (E2).

use super::*;
use crate::end::EndReason::{self, Abandoned, Done, Stopped};
use crate::end::MAX_OPEN_TOPICS;
use crate::hook::{HookId, HookTable};
use crate::level::ENDS;
use crate::message::Tags;
use crate::testing::{end_after, ending, hook};

const RUN: &str = "run.1";

impl World {
    fn with_runs() -> Self {
        let mut world = Self::new();
        world.rules("run.>", end_after(30));
        world
    }

    fn end(&mut self, topic: &str, end: EndReason) -> Position {
        self.store(ending(end, draft(topic, "")))
    }

    fn end_of(&self, topic: &str) -> Option<EndReason> {
        let end = self.resume_from(topic, Since::Latest).end;
        assert_eq!(self.shard.get(&name(topic)).and_then(|info| info.end), end);
        end
    }

    /// Names a topic in an `EndIdle` after `ms`, and returns true if that has ended it.
    fn abandons(&mut self, topic: &str, ms: u64) -> bool {
        let topics = vec![name(topic), name(topic)];
        self.later(ms)
            .apply(Command::EndIdle { topics, wall_ms: 5 });
        let placed = self.effects.placed.values().flatten();
        let ends: Vec<_> = placed.map(|last| last.content.meta.end()).collect();
        assert!(ends.is_empty() || ends == [Some(Abandoned)], "{ends:?}");
        !ends.is_empty()
    }

    fn open_topics(&self) -> u64 {
        self.shard.open_fill().used
    }
}

#[test]
fn the_first_end_wins_and_only_its_retry_is_not_refused() {
    let mut world = World::with_runs();
    let first = world.publish(RUN);
    let last = ending(Done, keyed(RUN, "bye", "k"));
    let head = world.store(last.clone());
    assert_eq!((world.end_of(RUN), world.open_topics()), (Some(Done), 0));

    let later = [
        draft(RUN, "more"),
        ending(Stopped, draft(RUN, "")),
        expecting(first, draft(RUN, "more")),
    ];
    for draft in later {
        assert_eq!(world.place(draft), refused_for(Cause::Ended(Done), head));
    }
    let again = world.place(last);
    assert!(matches!(again, DraftOutcome::Duplicate { position, .. } if position == head));
    let other = ending(Stopped, keyed(RUN, "bye", "k"));
    assert_eq!(world.place(other), key_taken(head));

    world.delete(RUN).unwrap();
    assert_eq!(world.publish(RUN).offset, Offset(1));
}

#[test]
fn an_end_needs_the_rule_and_may_be_the_first_message() {
    let mut world = World::with_runs();
    let outcome = world.place(ending(Done, draft("chat", "")));
    assert_eq!(outcome, refused_for(Cause::NoEndRule, Position::NONE));
    assert_eq!(world.shard.topic_count(), 0);

    assert_eq!(world.end(RUN, Stopped).offset, Offset(1));
    assert_eq!((world.end_of(RUN), world.open_topics()), (Some(Stopped), 0));
}

#[test]
fn a_topic_is_abandoned_only_once_its_newest_deadline_has_passed() {
    let mut world = World::with_runs();
    world.publish(RUN);
    world.later(20_000).publish(RUN);
    world.restart();
    assert!(!world.abandons(RUN, 29_999));
    assert_eq!(world.shard.idle_topics(world.now).count(), 0);
    assert_eq!(world.shard.idle_topics(world.now + 1).count(), 1);
    assert!(world.abandons(RUN, 1));
    assert_eq!(
        (world.end_of(RUN), world.open_topics()),
        (Some(Abandoned), 0)
    );
    assert!(!world.abandons(RUN, HOUR));
}

#[test]
fn a_deadline_begins_again_if_its_rule_returns_within_an_hour() {
    let mut world = World::with_runs();
    world.publish(RUN);
    world.rules("run.>", PatternRules::default());
    assert!(!world.abandons(RUN, HOUR - 1));
    world.restart();
    world.rules("run.>", end_after(30));
    assert!(!world.abandons(RUN, 29_999));
    assert!(world.abandons(RUN, 1));
}

#[test]
fn a_topic_is_open_for_only_an_hour_without_its_rule_even_after_a_hold() {
    let mut world = World::with_runs();
    world.publish(RUN);
    world.apply(Command::PauseDeadlines { is_paused: true });
    world.rules("run.>", PatternRules::default());
    world.apply(Command::PauseDeadlines { is_paused: false });
    assert!(!world.abandons(RUN, HOUR));
    assert_eq!(world.open_topics(), 0);
}

#[test]
fn a_rule_applies_from_the_next_message_and_at_level_11_turning_it_off_cancels() {
    let mut world = World::at_level(ENDS);
    world.publish(RUN);
    world.rules("run.>", end_after(30));
    assert!(!world.abandons(RUN, MINUTE));

    world.publish(RUN);
    world.rules("run.>", end_after(1));
    assert!(!world.abandons(RUN, 2_000));

    world.rules("run.>", PatternRules::default());
    assert_eq!(world.shard.idle_topics(u64::MAX).count(), 0);
    world.rules("run.>", end_after(1));
    assert!(!world.abandons(RUN, MINUTE));
}

#[test]
fn the_log_records_the_time_while_a_topic_is_open() {
    let (mut world, mut rules) = (World::new(), end_after(30));
    rules.rules = retain_age(86_400);
    world.rules("run.>", rules);
    world.idle(2 * HOUR);
    world.publish(RUN);
    assert!(!world.shard.needs_tick(world.now + 999));
    assert!(world.shard.needs_tick(world.now + 1_000));
    world.end(RUN, Done);
    assert!(!world.shard.needs_tick(world.now + 1_000));
}

#[test]
fn an_open_topic_is_not_forgotten_and_an_ended_one_keeps_its_reason() {
    let (mut world, mut rules) = (World::new(), end_after(86_400));
    rules.forget_after = Some(Duration::from_secs(60));
    world.rules("run.>", rules);
    world.publish("run.open");
    let head = world.end(RUN, Stopped);
    world.idle(2 * HOUR);
    assert_eq!(
        (world.shard.topic_count(), world.shard.remnant_count()),
        (1, 1)
    );
    assert_eq!(world.end_of(RUN), Some(Stopped));

    let restored = Shard::restore(SHARDS, world.blocks()).unwrap();
    assert_eq!(restored.get(&name(RUN)).unwrap().end, Some(Stopped));
    let outcome = world.place(draft(RUN, "more"));
    assert_eq!(outcome, refused_for(Cause::Ended(Stopped), head));
}

#[test]
fn the_end_outlasts_its_message_and_a_repair() {
    let mut world = World::with_runs();
    let head = world.end(RUN, Done);
    let outcome = world.apply(Command::DeleteMessages {
        costs: Vec::new(),
        topic: name(RUN),
        epoch: head.epoch,
        offsets: vec![head.offset],
        announce: true,
        wall_ms: 5,
        values: Vec::new(),
    });
    assert_eq!(outcome, Outcome::MessagesDeleted(Ok(1)));
    assert!(world.effects.placed.is_empty());
    let (topic, through) = (name(RUN), head);
    world.apply(Command::TrimThrough { topic, through });
    world.apply(Command::Repair { seconds: 5 });
    assert_eq!(world.end_of(RUN), Some(Done));
    assert_eq!(
        world.resume_from(RUN, Since::Latest).head.offset,
        head.offset
    );
}

#[test]
fn a_shard_with_too_many_open_topics_refuses_only_a_first_message() {
    let mut world = World::with_runs();
    world.shard.shards = u32::try_from(MAX_OPEN_TOPICS / 2).unwrap();
    world.publish(RUN);
    world.publish("run.2");
    let outcome = world.place(draft("run.3", "hi"));
    assert_eq!(outcome, refused_for(Cause::OpenTopics, Position::NONE));
    assert_eq!(world.shard.get(&name("run.3")), None);
    world.publish(RUN);
    world.publish("chat");
    world.end("run.4", Stopped);

    world.delete("run.2").unwrap();
    world.publish("run.3");
}

#[test]
fn a_hook_for_ends_has_a_backlog_of_only_the_last_message() {
    let (mut world, id) = (World::with_runs(), HookId(1));
    let mut filter = hook("a", &[], &[]).filter;
    filter.ends = vec!["run.>".parse().unwrap()];
    let rows = [(id, filter)].into();
    world.apply(Command::SetHooks(HookTable { version: 1, rows }));
    let before = world.publish(RUN);
    assert_eq!(world.shard.hook_cursor(id, &name(RUN)), None);
    assert!(world.abandons(RUN, MINUTE));
    let cursor = world.shard.hook_cursor(id, &name(RUN)).unwrap();
    assert_eq!((cursor.after, cursor.head), (before, before.next()));
}

#[test]
fn below_its_level_a_shard_ignores_an_end_as_older_binaries_do() {
    let [mut new, mut old] = [(); 2].map(|()| World::at_level(ENDS - 1));
    new.store(ending(Done, keyed(RUN, "bye", "k")));
    old.store(keyed(RUN, "bye", "k"));
    assert_eq!(new.blocks(), old.blocks());
    assert_eq!(new.end_of(RUN), None);
}

#[test]
fn a_retry_in_another_span_is_a_duplicate_from_level_11() {
    let traced = |key: &str, span: &str| {
        let mut draft = keyed("chat", "hi", key);
        let tags = Tags::new([("traceparent".to_owned(), span.to_owned())]);
        Arc::make_mut(&mut draft.content.meta).tags = tags.unwrap();
        draft
    };
    let is_duplicate = |outcome: DraftOutcome| matches!(outcome, DraftOutcome::Duplicate { .. });
    let mut world = World::at_level(crate::level::UNTRACED_KEYS - 1);
    let first = world.store(traced("old", "a"));
    assert_eq!(world.place(traced("old", "b")), key_taken(first));

    world.apply(Command::SetLevel(crate::level::UNTRACED_KEYS));
    assert!(is_duplicate(world.place(traced("old", "a"))));
    world.store(traced("new", "a"));
    assert!(is_duplicate(world.place(traced("new", "b"))));
}
