use super::*;

#[test]
fn only_what_a_topic_cannot_contain_is_escaped() {
    for (name, topic) in [
        ("private-App.User.1", "pusher.7.private-App.User.1"),
        (".a..b.", "pusher.7.%2Ea.%2Eb%2E"),
        (
            "#server-to-user-a.b ~%",
            "pusher.7.#server-to-user-a%2Eb%20~%25",
        ),
    ] {
        let channel = Channel::parse("7", name).unwrap();
        assert_eq!((&*channel.name(), channel.topic().as_str()), (name, topic));
    }
}

#[test]
fn names_outside_the_alphabet_are_refused() {
    let long = "a".repeat(201);
    for name in [
        "",
        "a b",
        "a:b",
        "%2E",
        "~",
        ">",
        "é",
        "#a",
        USER_PREFIX,
        &long,
    ] {
        assert!(Channel::parse("7", name).is_err(), "{name}");
    }
}

proptest::proptest! {
    #[test]
    fn every_name_has_its_own_topic(id in "a{1,32}", name in "[.a]{1,200}") {
        let channel = Channel::parse(&id, &name).unwrap();
        assert_eq!(channel.name(), name);
        assert!(channel.topic().members().is_some());
    }
}
