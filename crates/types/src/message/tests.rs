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
