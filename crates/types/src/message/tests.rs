use super::*;
use crate::testing::content;

#[test]
fn json_and_text_are_recognized_by_their_media_type() {
    let ct = |raw: &str| raw.parse::<ContentType>().unwrap();
    assert!(ct("application/json").is_json());
    assert!(ct("Application/JSON; charset=utf-8").is_json());
    assert!(ct("application/problem+json").is_json());
    assert!(!ct("application/jsonl").is_json());
    assert!(ct("text/html").is_text());
    assert!(!ct("image/png").is_text());
    assert!("".parse::<ContentType>().is_err());
    assert!("text".parse::<ContentType>().is_err());
}

#[test]
fn event_names_of_an_event_source_are_refused() {
    assert!("score".parse::<EventName>().is_ok());
    for bad in ["", "open", "error", "message", "$gap", "a b", "é"] {
        assert!(bad.parse::<EventName>().is_err(), "{bad}");
    }
}

#[test]
fn tags_are_sorted_and_never_repeated() {
    let pair = |k: &str, v: &str| (k.to_owned(), v.to_owned());
    let tags = Tags::new([pair("b", "2"), pair("a", "1")]).unwrap();
    assert_eq!(tags.iter().collect::<Vec<_>>(), [("a", "1"), ("b", "2")]);
    assert_eq!(
        Tags::new([pair("a", "1"), pair("a", "2")]),
        Err(BadField::TagTwice)
    );
    assert_eq!(Tags::new([pair("A", "1")]), Err(BadField::TagKey));
}

#[test]
fn a_content_hash_separates_its_fields() {
    let mut with_event = content("a");
    Arc::make_mut(&mut with_event.meta).event = Some("e".parse().unwrap());
    let plain = content("a").hash64();
    assert_eq!(plain, content("a").hash64());
    assert_ne!(plain, content("b").hash64());
    assert_ne!(plain, with_event.hash64());
}

#[test]
fn a_key_is_bound_to_its_author_unless_it_has_none() {
    let by = |by: Option<&str>| {
        let mut content = content("a");
        content.sign(by.map(Arc::from));
        content
    };
    let placed = by(Some("anna")).hash64();
    assert!(by(Some("anna")).is_again(placed));
    assert!(!by(Some("ben")).is_again(placed) && !by(None).is_again(placed));
    let placed = by(None).hash64();
    assert!(by(None).is_again(placed) && by(Some("anna")).is_again(placed));
}

#[test]
fn a_message_may_have_a_system_event_of_a_newer_release() {
    assert_eq!(EventName::of_message("$newer").unwrap().as_str(), "$newer");
    assert!(EventName::of_message("$a b").is_err());
}

fn draft_with(texts: OptionTexts<'_>) -> Result<Draft, &'static str> {
    let mut draft = Draft::new("a".parse().unwrap(), ContentType::default(), "x");
    draft.set_options(texts.parse().map_err(|bad| bad.field)?);
    Ok(draft)
}

#[test]
fn a_key_covers_the_action_but_not_the_expected_value() {
    let hash = |texts| draft_with(texts).unwrap().content.hash64();
    let plain = OptionTexts::default();
    let name = Some("done");
    let set = OptionTexts { set: name, ..plain };
    let all = [
        plain,
        set,
        OptionTexts { end: name, ..plain },
        OptionTexts {
            unset: name,
            ..plain
        },
    ];
    assert_eq!(std::collections::BTreeSet::from(all.map(hash)).len(), 4);
    let expect_value = Some(Position::new(7, 1));
    assert_eq!(
        hash(set),
        hash(OptionTexts {
            expect_value,
            ..set
        })
    );
}

#[test]
fn options_that_exclude_or_need_each_other_are_refused_by_name() {
    let none = OptionTexts::default();
    let (word, expect_value) = (Some("done"), Some(Position::NONE));
    let long = "n".repeat(129);
    let stories = [
        (
            OptionTexts {
                end: Some("over"),
                ..none
            },
            "end",
        ),
        (
            OptionTexts {
                set: Some("a..b"),
                ..none
            },
            "set",
        ),
        (
            OptionTexts {
                unset: Some(&long),
                ..none
            },
            "unset",
        ),
        (
            OptionTexts {
                end: word,
                set: word,
                ..none
            },
            "set",
        ),
        (
            OptionTexts {
                set: word,
                unset: word,
                ..none
            },
            "unset",
        ),
        (
            OptionTexts {
                end: word,
                expect_value,
                ..none
            },
            "expect_value",
        ),
        (
            OptionTexts {
                author: Some("$key.a"),
                ..none
            },
            "author",
        ),
    ];
    for (texts, field) in stories {
        assert_eq!(draft_with(texts), Err(field), "{texts:?}");
    }
}

#[test]
fn a_retry_in_a_new_span_is_a_duplicate_once_the_level_allows_it() {
    use crate::level::UNTRACED_KEYS as LEVEL;
    let traced = |span: &str| {
        let mut content = content("a");
        let tags = Tags::new([("traceparent".to_owned(), span.to_owned())]);
        Arc::make_mut(&mut content.meta).tags = tags.unwrap();
        content
    };
    let (first, second) = (traced("1"), traced("2"));
    assert!(second.is_again_at(first.key_hash(LEVEL), LEVEL));
    assert!(first.is_again_at(first.key_hash(LEVEL - 1), LEVEL));
    assert!(!second.is_again_at(first.key_hash(LEVEL - 1), LEVEL - 1));
    assert!(!second.is_again_at(content("a").hash64(), LEVEL - 1));
}
