//! Tests of polls: ETags and canonical URLs. The golden files have bodies with every kind of item.

use fanfare_types::gap::Answer;
use fanfare_types::position::Position;
use fanfare_types::testing::resumed;
use proptest::prelude::*;

use super::*;
use crate::limit::Limits;
use crate::query::ReadRoute;
use crate::testing::{shown, topic};

fn query(text: &str) -> ReadQuery {
    ReadQuery::read(ReadRoute::Poll, text, None, &Limits::default()).unwrap()
}

#[test]
fn an_empty_poll_is_an_empty_list() {
    let latest = resumed(Answer::Latest, Position::new(7, 42));
    let topics = ["news", "a\"b"].map(|name| Subscribed::new(None, topic(name), &latest, None));
    let json = shown(|out| put_body(out, &topics, &[], false, "C42"));
    assert!(json.ends_with(r#"},"items":[],"more":false,"cursor":"C42"}"#));
    let read = PollBody::read(json.as_bytes()).unwrap();
    assert_eq!(read.topics, topics);
    assert!(read.items.is_empty());
}

#[test]
fn an_etag_depends_on_format_and_cursor() {
    let tag = etag(BodyFormat::Json, "AQHOpqnAjq0BJAcqENr2Tw");
    assert_eq!(tag, "W/\"j-b413015db9753c8f\"");
    assert_ne!(tag, etag(BodyFormat::Html, "AQHOpqnAjq0BJAcqENr2Tw"));
    assert_ne!(tag, etag(BodyFormat::Json, "AQHOpqnAjq0BJAcr4rF1TA"));
    assert!(etag_matches(&tag, &tag));
    assert!(etag_matches(
        &format!("\"x\", {}", tag.trim_start_matches("W/")),
        &tag
    ));
    assert!(etag_matches("*", &tag));
    for other in ["", "\"*\"", "\"x\"", "j-b413015db9753c8f"] {
        assert!(!etag_matches(other, &tag), "{other}");
    }
}

#[test]
fn the_next_url_is_canonical() {
    for (sent, next) in [
        ("topic=news&cursor=", "topic=news"),
        (
            "follow=5&topic=a&format=html",
            "topic=a&format=html&follow=5",
        ),
        (
            "wait=25&min_position=7-1&limit=100&topic=b%2Bc%26",
            "topic=b%2Bc%26&wait=25",
        ),
        (
            "limit=5&format=html&wait=25&follow=5&topic=b&topic=a&from=latest",
            "topic=a&topic=b&format=html&limit=5&wait=25&follow=5",
        ),
    ] {
        let url = next_url("", &query(sent), Some("C42"));
        assert_eq!(url, format!("/v1/poll?{next}&cursor=C42"));
    }
    let unchanged = [
        "",
        "&from=7-41",
        "&from=earliest",
        "&from=last%3A5&min_position=7-1",
    ];
    for start in unchanged {
        let url = next_url("/push", &query(&format!("topic=a{start}")), None);
        assert_eq!(url, format!("/push/v1/poll?topic=a{start}"));
    }
    let unsorted = "topic=b&from=7-41&topic=c&from=latest&topic=a&from=9-0";
    assert_eq!(
        next_url("", &query(unsorted), None),
        "/v1/poll?topic=a&topic=b&topic=c&from=9-0&from=7-41&from=latest"
    );
    assert_eq!(
        next_url("", &query("topic=b&topic=a&from=earliest"), None),
        "/v1/poll?topic=a&topic=b&from=earliest"
    );
    assert_eq!(link("/v1/poll?a=b"), "</v1/poll?a=b>; rel=\"next\"");
}

proptest! {
    #[test]
    fn the_next_url_keeps_the_parameters(names in prop::collection::btree_set("[!-)+-=?-~]{1,8}", 1..5), limit in 1..=1_000_usize, wait in 0..=50_u64) {
        let mut request = query("topic=x");
        request.topics = names.iter().filter_map(|name| name.parse().ok()).collect();
        prop_assume!(!request.topics.is_empty());
        request.topics.sort();
        (request.limit, request.wait) = (limit, std::time::Duration::from_secs(wait));
        let url = next_url("", &request, None);
        prop_assert_eq!(query(url.strip_prefix("/v1/poll?").unwrap()), request);
    }

    #[test]
    fn the_reader_never_panics_on_arbitrary_input(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let _outcome = PollBody::read(&bytes);
    }
}
