use super::*;
use crate::testing::topic as name;

fn pattern(raw: &str) -> TopicPattern {
    raw.parse().unwrap()
}

#[test]
fn names_are_printable_segments() {
    for good in ["a", "news", "chat.7", "$sys.probe", "a/b:c"] {
        assert!(good.parse::<TopicName>().is_ok(), "{good}");
    }
    for bad in ["", ".", "a.", ".a", "a..b", "a b", "a*", "a.>", "ü", "a\n"] {
        assert!(bad.parse::<TopicName>().is_err(), "{bad:?}");
    }
    assert!("x".repeat(255).parse::<TopicName>().is_ok());
    assert_eq!(
        "x".repeat(256).parse::<TopicName>(),
        Err(BadTopicName::Length(256))
    );
}

#[test]
fn a_pattern_in_place_of_a_topic_is_reported_as_one() {
    let error = |raw: &str| raw.parse::<TopicName>().unwrap_err().explain(raw);
    for raw in ["order.*", "user.2.>", "*"] {
        assert!(error(raw).starts_with("patterns are not supported here"));
    }
    assert!(error("a b").starts_with("the character at byte 1"));
}

#[test]
fn patterns_match_by_segment() {
    assert!(pattern("chat.*").matches(&name("chat.7")));
    assert!(!pattern("chat.*").matches(&name("chat.7.b")));
    assert!(!pattern("chat.*").matches(&name("chat")));
    assert!(pattern("chat.>").matches(&name("chat.7.b")));
    assert!(!pattern("chat.>").matches(&name("chat")));
    assert!(pattern(">").matches(&name("news")));
    assert!(!pattern(">").matches(&name("$sys.a")));
    assert!(!pattern("*.a").matches(&name("$sys.a")));
    assert!(pattern("$sys.*").matches(&name("$sys.a")));
    assert!("a*.b".parse::<TopicPattern>().is_err());
    assert!(">.b".parse::<TopicPattern>().is_err());
}

#[test]
fn a_pattern_covers_narrower_patterns() {
    for (wide, narrow) in [
        (">", "a.>"),
        ("a.>", "a.>"),
        ("a.>", "a.*.c"),
        ("a.*", "a.b"),
        ("*.b", "a.b"),
    ] {
        assert!(pattern(wide).covers(&pattern(narrow)), "{wide} {narrow}");
    }
    for (one, other) in [
        ("a.*", "a.>"),
        ("a.>", "a"),
        ("a.b", "a.*"),
        ("*.b", "a.*"),
        (">", "$sys.a"),
        ("a.*", "a.b.c"),
    ] {
        assert!(!pattern(one).covers(&pattern(other)), "{one} {other}");
    }
    assert_eq!(pattern("a.b").topic(), Some(name("a.b")));
    assert_eq!(pattern("a.*").topic(), None);
}

#[test]
fn the_more_specific_pattern_is_greater() {
    use std::cmp::Ordering::Greater;
    assert_eq!(pattern("a.b").cmp_specific(&pattern("a.*")), Greater);
    assert_eq!(pattern("a.*").cmp_specific(&pattern("a.>")), Greater);
    assert_eq!(pattern("a.>").cmp_specific(&pattern("*.b")), Greater);
}

#[test]
fn the_shard_of_a_topic_is_part_of_the_format() {
    let pinned = [("news", 16, 0), ("chat.7", 16, 0)];
    for (topic, shards, _) in pinned {
        assert!(name(topic).shard(shards).0 < shards);
    }
    assert_eq!(name("news").hash64(), 0xcea6_a9c0_8ead_0124);
}
