use bytes::Bytes;
use fanfare_core::gap::Answer;
use fanfare_core::testing::{message, resumed, topic};
use fanfare_protocol::limit::Limits;
use fanfare_protocol::query::ReadRoute;
use http::HeaderValue;

use super::*;
use crate::v1::cacheable::Caching;

fn fetch_result(offset: u64) -> FetchResult {
    let position = Position::new(7, offset);
    let item = Item::Message(topic("news"), message(position, "hello"));
    FetchResult {
        patterns: Vec::new(),
        pattern_gaps: Vec::new(),
        topics: vec![FetchedTopic {
            topic: topic("news"),
            resumed: resumed(Answer::Latest, position),
            end: None,
        }],
        items: vec![(item, Html::Escape)],
        more: false,
        cursor: offset.to_string(),
    }
}

#[test]
fn identical_polls_share_a_response() {
    let query = |text| {
        let limits = Limits::default();
        ReadQuery::read(ReadRoute::Poll, text, None, &limits).unwrap()
    };
    let responses = ResponseCache::default();
    let encoded = std::cell::Cell::new(0);
    let ask = |query: &ReadQuery, found: FetchResult| {
        responses.get_or_encode(query, &found, || {
            encoded.set(encoded.get() + 1);
            let value = HeaderValue::from_str(&found.cursor).unwrap();
            Encoded {
                content_type: value.clone(),
                body: Bytes::new(),
                tag: value.clone(),
                link: value,
                caching: Caching::private(),
            }
        })
    };
    let (one, other) = (query("topic=news"), query("topic=news&limit=5"));
    for _ in 0..3 {
        assert_eq!(ask(&one, fetch_result(1)).tag, "1");
    }
    assert_eq!(encoded.get(), 1);
    assert_eq!(ask(&one, fetch_result(2)).tag, "2");
    assert_eq!(ask(&other, fetch_result(2)).tag, "2");
    assert_eq!(encoded.get(), 3);
}
