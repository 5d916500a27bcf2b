use super::*;

#[test]
fn each_channel_has_its_own_topic() {
    for (naming, channel, topic) in [
        (Naming::Dots, "chat:v1.2", "chat:v1.2"),
        (Naming::Colons, "chat:v1.2", "chat.v1:2"),
        (Naming::Dots, "$members.$a", "%24members.$a"),
        (Naming::EscapedColons, "$chat:v1.2", "%24chat.v1:2"),
        (Naming::EscapedColons, ":a::b c:", "%.a.%.b%20c.%"),
        (Naming::EscapedDots, "%24.%.*>é", "%2524.%25.%2A%3E%C3%A9"),
    ] {
        let mapped = naming.topic(channel).unwrap();
        assert_eq!(
            (mapped.as_str(), &*naming.channel(&mapped)),
            (topic, channel)
        );
    }
    for channel in ["", "%24a", "a::b", "a:*", "é"] {
        assert!(Naming::Colons.topic(channel).is_err(), "{channel}");
    }
}

#[test]
fn a_name_admits_only_the_users_that_it_lists() {
    for (channel, user, expected) in [
        ("dialog#a.b,c", "a.b", Some(Access::ByName)),
        ("dialog#a.b,c", "a:b", None),
        ("dialog#a,c", "a,c", None),
        ("dialog#", "", None),
        ("$dialog#a", "a", None),
        (
            "pusher:7:#server-to-user-1",
            "server-to-user-1",
            Some(Access::ByGrants),
        ),
    ] {
        let topic = Naming::Colons.topic(channel).unwrap();
        assert_eq!(
            access(Naming::Colons, &topic, user, true).ok(),
            expected,
            "{channel}"
        );
    }
}

#[test]
fn a_star_matches_any_text() {
    for pattern in ["*", "chat:a", "c*", "*:*", "c**t*a", "chat:a*"] {
        assert!(matches(pattern, "chat:a"), "{pattern}");
    }
    for pattern in ["chat", "hat*", "chat:a*a", "*a*a*a*"] {
        assert!(!matches(pattern, "chat:a"), "{pattern}");
    }
}
