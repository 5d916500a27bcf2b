//! Tests of subscribers and polls on topics that exist, do not exist yet, or were deleted.

use super::*;

#[test]
fn since_selects_where_a_subscriber_starts() {
    let mut world = World::new();
    world.publish_many("news", 4);
    let begin = |since| world.resume_from("news", since).begin();
    assert_eq!(begin(Since::Latest), pos(101, 4));
    assert_eq!(begin(Since::Earliest), pos(101, 0));
    assert_eq!(begin(Since::Last(3)), pos(101, 1));
    assert_eq!(begin(Since::Last(1_000)), pos(101, 0));
    assert_eq!(begin(Since::After(pos(101, 4))), pos(101, 4));
    assert_eq!(
        world.resume_from("news", Since::Latest).answer,
        Answer::Latest
    );
}

#[test]
fn a_waiting_reader_gets_the_topic_from_its_first_message() {
    let mut world = World::new();
    let waiting = world.resume_from("news", Since::Latest);
    assert_eq!(
        (waiting.answer, waiting.head),
        (Answer::Latest, pos(FIRST, 0))
    );
    assert!(!waiting.exists);
    world.publish("other");
    world.publish("news");
    let resumed = world.recovers("news", waiting.head);
    assert_eq!(resumed.head, pos(102, 1));
    let page = world.page("news", waiting.head);
    assert_eq!(page.gap, None);
    assert_eq!(page.messages[0].position, pos(102, 1));
}

#[test]
fn a_reader_that_waited_too_long_gets_a_retention_gap() {
    let mut world = World::new();
    let waiting = world.resume_from("news", Since::Latest).head;
    world.create("news", retain(2)).unwrap();
    world.publish_many("news", 5);
    let gap = world.gap("news", waiting);
    assert_eq!(gap.reason, GapReason::Trimmed(Some(TrimmedBy::Count)));
    assert_eq!((gap.to, gap.missed), (pos(101, 3), Some(3)));
    let page = world.page("news", waiting);
    assert_eq!(page.gap, Some(gap));
    assert_eq!(page.messages[0].position, pos(101, 4));
}

#[test]
fn a_topic_that_was_created_and_deleted_causes_a_gap() {
    let mut world = World::new();
    let waiting = world.resume_from("news", Since::Latest).head;
    world.publish("news");
    let ended = world.delete("news").unwrap();
    let gap = world.gap("news", waiting);
    assert_eq!(gap.reason, GapReason::EpochChanged);
    assert_eq!((gap.to, gap.missed), (pos(ended.0, 0), None));
    // A reader can wait at the head that follows the gap.
    world.recovers("news", gap.to);
    world.publish("news");
    assert_eq!(world.gap("news", waiting).to, pos(103, 0));
    world.recovers("news", gap.to);
}

#[test]
fn a_reader_that_waited_in_an_earlier_cluster_gets_a_gap() {
    let waiting = pos(50, 0);
    let mut world = World::new();
    let gap = world.gap("news", waiting);
    assert_eq!(gap.reason, GapReason::EpochChanged);
    assert_eq!((gap.to, gap.missed), (pos(FIRST, 0), None));
    let polled = world.poll("news", Since::After(waiting));
    assert_eq!(polled.answer, Answer::Gap(gap));
    world.publish("news");
    assert_eq!(
        world.gap("news", waiting).reason,
        GapReason::EpochChanged,
        "once there is a topic too"
    );
    world.recovers("news", gap.to);
}

#[test]
fn deleting_another_topic_causes_no_gap() {
    let mut world = World::new();
    let waiting = world.resume_from("news", Since::Latest).head;
    world.publish("other");
    world.delete("other").unwrap();
    let resumed = world.recovers("news", waiting);
    assert_eq!(resumed.head, pos(102, 0), "the present counter");
}

#[test]
fn a_reader_of_a_deleted_and_recreated_topic_gets_a_gap() {
    let mut world = World::new();
    world.publish("news");
    let old = world.publish("news");
    world.delete("news").unwrap();
    world.publish("news");
    let gap = world.gap("news", old);
    assert_eq!(gap.reason, GapReason::EpochChanged);
    assert_eq!((gap.from, gap.to), (old, pos(103, 0)));
    // Offset 0 of the old epoch also belongs to the old stream.
    assert_eq!(
        world.gap("news", pos(101, 0)).reason,
        GapReason::EpochChanged
    );
}

#[test]
fn after_a_day_the_shard_no_longer_knows_why_a_topic_ended() {
    let mut world = World::new();
    let waiting = world.resume_from("news", Since::Latest).head;
    world.publish("other");
    let ended = world.delete("other").unwrap();
    world.later(24 * HOUR - 1).apply(Command::Tick);
    world.recovers("news", waiting);
    assert!(world.shard.needs_tick(world.now + 1));
    world.later(1).apply(Command::Tick);
    let gap = world.gap("news", waiting);
    assert_eq!(
        gap.reason,
        GapReason::EpochChanged,
        "the shard cannot prove that none was"
    );
    let head = pos(ended.0, 0);
    world.recovers("news", head);
}

#[test]
fn tombstones_are_bounded_and_the_oldest_are_forgotten() {
    let mut world = World::new();
    let waiting = world.resume_from("b", Since::Latest).head;
    world.publish("a");
    world.delete("a").unwrap();
    for _ in 0..=tombstones::Tombstones::MAX {
        world.create("b", RuleLayer::default()).unwrap();
        world.delete("b").unwrap();
    }
    assert_eq!(world.gap("c", waiting).reason, GapReason::EpochChanged);
    let polled = world.poll("c", Since::Latest).head;
    let again = world.poll("c", Since::After(polled));
    assert_eq!(again.answer, Answer::Recovered(polled));
    // Dropping an older tombstone of a name with a later one loses nothing, so only `a` was
    // forgotten.
    world.recovers("c", pos(FIRST + 2, 0));
}

#[test]
fn a_polls_counter_moves_once_an_hour() {
    let mut world = World::new();
    let first = world.poll("news", Since::Latest).head;
    assert_eq!(first, pos(FIRST, 0));
    world.publish("other");
    let second = world.poll("news", Since::After(first));
    assert_eq!(
        (second.answer, second.head),
        (Answer::Recovered(first), first)
    );
    assert_eq!(
        world.resume_from("news", Since::After(first)).head,
        pos(101, 0)
    );
    world.later(HOUR).publish("another");
    let third = world.poll("news", Since::After(first));
    assert_eq!(
        (third.answer, third.head),
        (Answer::Recovered(first), pos(101, 0))
    );
    // A session's counter is newer than the hourly one, and a poll must not move it back.
    let present = world.resume_from("news", Since::Latest).head;
    assert_eq!(world.poll("news", Since::After(present)).head, present);
}

#[test]
fn a_poll_gets_one_gap_for_a_deleted_topic() {
    let mut world = World::new();
    let old = world.publish("news");
    let ended = world.delete("news").unwrap();
    world.publish("other");
    let response = world.poll("news", Since::After(old));
    assert!(matches!(response.answer, Answer::Gap(gap) if gap.reason == GapReason::EpochChanged));
    assert_eq!(response.head, pos(ended.0, 0));
    for since in [Since::After(response.begin()), Since::Latest] {
        let head = world.poll("news", since).head;
        let again = world.poll("news", Since::After(head));
        assert_eq!(again.answer, Answer::Recovered(head));
    }
}

#[test]
fn a_position_ahead_of_the_head_is_reported_at_once() {
    let mut world = World::new();
    let head = world.publish("news");
    for ahead in [pos(101, 2), pos(102, 0), pos(u64::MAX, u64::MAX)] {
        let gap = world.gap("news", ahead);
        assert_eq!(
            (gap.reason, gap.from, gap.to),
            (GapReason::PositionAhead, ahead, head)
        );
        let page = world.page("news", ahead);
        assert_eq!((page.gap, page.messages.len(), page.head), (None, 0, head));
    }
    for ahead in [pos(102, 0), pos(101, 7)] {
        let gap = world.gap("absent", ahead);
        assert_eq!(
            (gap.reason, gap.to),
            (GapReason::PositionAhead, pos(101, 0))
        );
        let polled = world.poll("absent", Since::After(ahead));
        assert_eq!(polled.answer, Answer::Gap(gap));
        let page = world.page("absent", ahead);
        assert_eq!((page.gap, page.head), (None, pos(101, 0)));
    }
}

#[test]
fn pages_are_bounded_by_messages_and_by_bytes() {
    let mut world = World::new();
    world.publish_many("news", 5);
    let offsets = |limit, bytes| {
        let page = world
            .shard
            .page(&name("news"), pos(101, 1), limit, bytes)
            .unwrap();
        let offsets = page.messages.iter().map(|m| m.position.offset.0);
        offsets.collect::<Vec<_>>()
    };
    assert_eq!(offsets(2, 1 << 20), [2, 3]);
    assert_eq!(offsets(9, 1 << 20), [2, 3, 4, 5]);
    assert_eq!(offsets(9, 1), [2]);
    assert_eq!(offsets(9, 3 * content("hi").cost()), [2, 3, 4]);
}

#[test]
fn ephemeral_topics_are_not_read_from_the_shard() {
    let mut world = World::new();
    world.rules("live.*", ephemeral());
    world.create("ticker", ephemeral()).unwrap();
    for topic in ["live.a", "ticker"] {
        let resumed = world
            .shard
            .resume_from(&name(topic), Since::Latest, false, Term(1));
        assert_eq!(resumed, Err(Unreadable::Ephemeral));
        let page = world.shard.page(&name(topic), pos(1, 1), 1, 1);
        assert_eq!(page, Err(Unreadable::Ephemeral));
        assert_eq!(world.shard.head(&name(topic)), Err(Unreadable::Ephemeral));
    }
}

#[test]
fn readers_cannot_wait_for_a_topic_if_creation_is_explicit() {
    let mut world = World::new();
    world.apply(Command::SetRules(explicit()));
    let resumed = world
        .shard
        .resume_from(&name("news"), Since::Latest, false, Term(1));
    assert_eq!(resumed, Err(Unreadable::TopicNotFound));
}

#[test]
fn topics_are_listed_by_name_page_by_page() {
    let mut world = World::new();
    for topic in ["chat.2", "chat.1", "news", "chat.3"] {
        world.publish(topic);
    }
    let list = |pattern: Option<&str>, after: Option<&str>, limit| {
        let pattern = pattern.map(|pattern| pattern.parse().unwrap());
        let after = after.map(name);
        let rows = world.shard.list(pattern.as_ref(), after.as_ref(), limit);
        let names = rows.into_iter().map(|row| row.name.to_string());
        names.collect::<Vec<_>>()
    };
    let chat = Some("chat.*");
    assert_eq!(list(chat, None, 2), ["chat.1", "chat.2"]);
    assert_eq!(list(chat, Some("chat.2"), 2), ["chat.3"]);
    assert_eq!(list(None, Some("chat.2"), 9), ["chat.3", "news"]);
}
