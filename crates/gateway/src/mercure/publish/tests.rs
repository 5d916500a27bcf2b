use super::*;
use crate::mercure::Config;

#[test]
fn no_spelling_of_a_topic_reaches_the_subscription_events() {
    let base = Config::default().base_url();
    for (topic, expected) in [
        ("//other/a/%2e%2E/.well-known/%6Dercure", [true, true]),
        (" \\.well-known\\mercure\\x", [true, true]),
        ("mercure/subscriptions/a/b", [true, true]),
        ("#general", [false, true]),
        ("/.well-known/mercure-news", [false, false]),
        ("/docs/.well-known/mercure", [false, false]),
        ("https://[", [false, false]),
    ] {
        let reserved = |version| is_reserved(&Topic::new(topic), &base, version);
        assert_eq!(
            [Version::V0, Version::V1].map(reserved),
            expected,
            "{topic}"
        );
    }
}
