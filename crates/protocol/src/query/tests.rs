//! Tests of query strings: every parameter, every limit, and which parameter an error names.

use fanfare_types::code::Outcome;
use fanfare_types::message::Ack;
use proptest::prelude::*;

use super::*;
use crate::testing::{blame, shown, topic};

use ReadRoute::{Poll, Sse, Tail, Ws};

const C42: &str = "AQHOpqnAjq0BJAcqENr2Tw";

fn read(route: ReadRoute, query: &str) -> Result<ReadQuery, Refusal> {
    ReadQuery::read(route, query, None, &Limits::default())
}

fn poll(query: &str) -> ReadQuery {
    read(Poll, query).unwrap()
}

#[test]
fn every_poll_parameter_is_parsed() {
    let query = poll(&format!(
        "topic=news&cursor={C42}&from=latest&min_position=7-45&format=html&limit=1000&wait=50&follow=3600"
    ));
    assert_eq!(query.topics[0].as_str(), "news");
    assert_eq!(query.cursor, Some(C42.parse().unwrap()));
    assert_eq!(query.from, [Since::Latest.into()]);
    assert_eq!(query.min_position, Some(Position::new(7, 45)));
    assert_eq!((query.format, query.limit), (BodyFormat::Html, 1_000));
    assert_eq!(query.wait, Duration::from_secs(50));
    assert_eq!(query.follow, Some(Duration::from_secs(3_600)));
}

#[test]
fn omitted_parameters_have_defaults() {
    let query = poll("topic=news&cursor=&");
    assert_eq!(
        (query.cursor.as_ref(), &*query.from, query.limit),
        (None, &[][..], 100)
    );
    assert_eq!((query.wait, query.follow), (Duration::ZERO, None));
    assert_eq!(query.heartbeat, Duration::from_secs(15));
    assert_eq!((query.format, query.cursors), (BodyFormat::Json, false));
    assert_eq!(query.polled_since(), Since::Last(20));
    assert_eq!(poll("topic=news&wait=1").polled_since(), Since::Latest);
    assert!(read(Ws, "").unwrap().topics.is_empty());
}

#[test]
fn limits_of_times_have_units() {
    let why = |query| read(Sse, query).unwrap_err().detail;
    let text = "must be a whole number of seconds from 5 to 55";
    assert_eq!(why("topic=news&heartbeat=60"), text);
}

#[test]
fn topics_are_percent_encoded() {
    let query = poll("topic=a%2Bb&topic=%24sys.x&topic=a/b:c");
    assert_eq!(query.topics, ["a+b", "$sys.x", "a/b:c"].map(topic));
}

#[test]
fn bad_topics_and_cursors_have_codes_of_their_own() {
    let long = format!("topic=news&cursor={}", "A".repeat(4_097));
    let topics = Vec::from_iter((0..=100).map(|n| format!("topic=t{n}")));
    assert_eq!(poll(&topics[..100].join("&")).topics.len(), 100);
    for (query, code, field) in [
        ("topic=a+b", Code::InvalidTopic, "topic"),
        ("topic=", Code::InvalidTopic, "topic"),
        ("topic", Code::InvalidTopic, "topic"),
        ("topic=%C3%A9", Code::InvalidTopic, "topic"),
        ("topic=a..b", Code::InvalidTopic, "topic"),
        ("topic=a*", Code::InvalidTopic, "topic"),
        ("join=a*", Code::InvalidTopic, "join"),
        (&topics.join("&"), Code::LimitExceeded, "topic"),
        (&"join=a&".repeat(101), Code::LimitExceeded, "join"),
        ("topic=news&cursor=AQHOpqnA", Code::BadCursor, "cursor"),
        (&long, Code::BadCursor, "cursor"),
        ("topic=news&lastEventId=42", Code::BadCursor, "lastEventId"),
    ] {
        let refusal = read(Sse, query).unwrap_err();
        assert_eq!(blame(&refusal), (code, Some(field)), "{query}");
    }
}

#[test]
fn every_wrong_parameter_is_named() {
    let stories = [
        (Poll, "", "topic"),
        (Sse, "cursor=", "topic"),
        (Poll, "topic=a&topic=a", "topic"),
        (Sse, "topic=a%", "topic"),
        (Sse, "topic=a%2", "topic"),
        (Sse, "topic=a%zz", "topic"),
        (Sse, "topic=%ff", "topic"),
        (Poll, "topic=a&limit=0", "limit"),
        (Poll, "topic=a&limit=1001", "limit"),
        (Poll, "topic=a&limit=1&limit=1", "limit"),
        (Poll, "topic=a&limit=-1", "limit"),
        (Poll, "topic=a&limit=01", "limit"),
        (Poll, "topic=a&limit=%2B1", "limit"),
        (Poll, "topic=a&limit=", "limit"),
        (Poll, "topic=a&limit=99999999999999999999", "limit"),
        (Poll, "topic=a&wait=51", "wait"),
        (Poll, "topic=a&wait=1.5", "wait"),
        (Poll, "topic=a&format=html&follow=0", "follow"),
        (Poll, "topic=a&format=html&follow=3601", "follow"),
        (Poll, "topic=a&follow=5", "follow"),
        (Poll, "topic=a&format=xml", "format"),
        (Poll, "topic=a&heartbeat=15", "heartbeat"),
        (Poll, "topic=a&token=x", "token"),
        (Poll, "topic=a&colour=red", "colour"),
        (Poll, "topic=a&Limit=1", "Limit"),
        (Poll, "topic=a&=1", ""),
        (Poll, "topic=a&%zz=1", "%zz"),
        (Poll, "topic=a&cursor=&cursor=", "cursor"),
        (Poll, "topic=a&from=last:0", "from"),
        (Poll, "topic=a&from=last:1001", "from"),
        (Poll, "topic=a&from=last:", "from"),
        (Poll, "topic=a&from=", "from"),
        (Poll, "topic=a&from=now", "from"),
        (Poll, "topic=a&from=0-0", "from"),
        (Poll, "topic=a&from=07-1", "from"),
        (Poll, "topic=a&topic=b&from=7-42", "from"),
        (Poll, "topic=a&from=latest&from=latest", "from"),
        (Tail, "topic=a&topic=b&topic=c&from=7-1&from=7-2", "from"),
        (Sse, "topic=a&topic=b&from=7-1&from=7-2&from=7-3", "from"),
        (Ws, "from=7-1&from=7-2", "from"),
        (Poll, "topic=a&topic=b&min_position=7-42", "min_position"),
        (Poll, "topic=a&min_position=0-0", "min_position"),
        (Poll, "topic=a&min_position=x", "min_position"),
        (Ws, "from=7-42", "from"),
        (Ws, "from=earliest", "from"),
        (Ws, "min_position=7-42", "min_position"),
        (Ws, "topic=a&cursors=1", "cursors"),
        (Ws, "topic=a&format=json", "format"),
        (Ws, "token=", "token"),
        (Sse, "topic=a&heartbeat=4", "heartbeat"),
        (Sse, "topic=a&heartbeat=56", "heartbeat"),
        (Sse, "topic=a&heartbeats=15", "heartbeats"),
        (Poll, "topic=a&heartbeats=true", "heartbeats"),
        (Sse, "topic=a&cursors=true", "cursors"),
        (Sse, "topic=a&limit=1", "limit"),
        (Tail, "topic=a&format=json", "format"),
        (Tail, "topic=a&token=x", "token"),
        (Sse, "topic=a&member=anna", "member"),
        (Sse, "join=a&member=", "member"),
        (Sse, "join=a&member=a%0Ab", "member"),
        (Sse, "join=a&stay=5", "stay"),
        (Poll, "join=a&stay=301", "stay"),
        (Poll, "join=a&data=Anna", "data"),
        (Ws, "join=a", "join"),
    ];
    for (route, query, field) in stories {
        let refusal = read(route, query).unwrap_err();
        assert_eq!(refusal.code, Code::InvalidArgument, "{query}");
        assert_eq!(refusal.field.as_deref(), Some(field), "{query}");
        assert_eq!(refusal.outcome, Outcome::None, "{query}");
    }
}

#[test]
fn polyfill_and_cache_buster_parameters_change_nothing() {
    let added = "_=1734637414000&utm_source=caf%E9&evs_buffer_size_limit=262144&_=2";
    for route in [Ws, Sse, Tail, Poll] {
        let plain = read(route, "topic=news").unwrap();
        assert_eq!(read(route, &format!("topic=news&{added}")).unwrap(), plain);
    }
    assert!(PublishQuery::read(&format!("topic=news&{added}")).is_ok());
    assert!(PublishQuery::read_batch(added).is_ok());
}

#[test]
fn a_polyfill_resumes_from_the_id_in_its_url() {
    let query = read(
        Sse,
        &format!("topic=news&from=earliest&cursor=&lastEventId=&lastEventId={C42}&r=5347023947"),
    )
    .unwrap();
    assert_eq!(query.cursor.unwrap().to_string(), C42);

    let poll = read(Poll, "topic=news&lastEventId=42").unwrap_err();
    assert!(poll.detail.contains("`cursor`"), "{}", poll.detail);
}

#[test]
fn each_topic_may_have_its_own_start_position() {
    let starts = |query: &str| {
        let read = |route| read(route, query).unwrap();
        let routes = [Ws, Sse, Tail].map(read);
        let query = read(Poll);
        assert!(routes.iter().all(|route| route.from == query.from));
        let starts = query.starts();
        let text = crate::start::format;
        starts
            .map(|(topic, from)| format!("{topic} {}", from.map_or("-".to_owned(), text)))
            .collect::<Vec<_>>()
    };
    assert_eq!(starts("topic=b&topic=a"), ["b -", "a -"]);
    assert_eq!(
        starts("topic=b&topic=a&from=last:5"),
        ["b last:5", "a last:5"]
    );
    let mixed = ["b 7-42", "a latest", "c 9-0"];
    assert_eq!(
        starts("topic=b&from=7-42&topic=a&from=latest&topic=c&from=9-0"),
        mixed
    );
    assert_eq!(
        starts("from=7-42&from=latest&from=9-0&topic=b&topic=a&topic=c"),
        mixed
    );
    let alone = read(Sse, "topic=a&topic=b&from=7-42").unwrap_err();
    assert!(
        alone.detail.contains("once for each `topic`"),
        "{}",
        alone.detail
    );
}

#[test]
fn only_a_poll_uses_accept_and_format_overrides_it() {
    let accept = Some("text/html,*/*;q=0.8");
    for (route, query, format) in [
        (Poll, "topic=a", BodyFormat::Html),
        (Poll, "topic=a&follow=5", BodyFormat::Html),
        (Poll, "topic=a&format=json", BodyFormat::Json),
        (Sse, "topic=a", BodyFormat::Json),
        (Sse, "topic=a&format=html", BodyFormat::Html),
    ] {
        let read = ReadQuery::read(route, query, accept, &Limits::default());
        assert_eq!(read.unwrap().format, format, "{route:?} {query}");
    }
}

#[test]
fn a_stream_may_carry_a_token_that_is_never_printed() {
    let query = read(Ws, "topic=a&token=eyJ.x&cursors=true&heartbeat=55").unwrap();
    assert_eq!(query.token.as_ref().unwrap().expose(), "eyJ.x");
    assert!(query.cursors);
    assert!(!format!("{query:?}").contains("eyJ"));
    for bad in ["topic=a&token=eyJ&token=eyJ", "topic=a&token=eyJ%"] {
        let refusal = read(Sse, bad).unwrap_err();
        assert!(!format!("{refusal:?}").contains("eyJ"), "{bad}");
    }
}

#[test]
fn every_publish_parameter_is_parsed() {
    let query = PublishQuery::read(
        "topic=news&ack=none&event=score&tag=lang:en&tag=url:http%3A//x&expect=0-0&timeout=30",
    )
    .unwrap();
    assert_eq!((query.topic.as_str(), query.ack), ("news", Ack::None));
    assert_eq!(query.event.unwrap().as_str(), "score");
    let tags: Vec<_> = query.tags.iter().collect();
    assert_eq!(tags, [("lang", "en"), ("url", "http://x")]);
    assert_eq!(query.expect, Some(Position::NONE));
    assert_eq!(query.timeout, Duration::from_secs(30));
    assert_eq!(
        PublishQuery::read("topic=a").unwrap().timeout,
        Duration::from_secs(5)
    );
    assert_eq!(
        PublishQuery::read_batch("timeout=7"),
        Ok(Duration::from_secs(7))
    );
    assert_eq!(PublishQuery::read_batch(""), Ok(PublishQuery::TIMEOUT));
}

#[test]
fn every_wrong_parameter_of_a_publish_is_named() {
    let tags: String = (0..17).map(|n| format!("&tag=k{n}:v")).collect();
    let long = format!("topic=a&tag=a:{}", "v".repeat(257));
    let many = format!("topic=a{tags}");
    let stories = [
        ("", "topic"),
        ("topic=a&topic=b", "topic"),
        ("topic=a&ack=all", "ack"),
        ("topic=a&ack=none&ack=none", "ack"),
        ("topic=a&event=error", "event"),
        ("topic=a&event=a+b", "event"),
        ("topic=a&tag=lang", "tag"),
        ("topic=a&tag=:en", "tag"),
        ("topic=a&tag=Lang:en", "tag"),
        ("topic=a&tag=a:1&tag=a:2", "tag"),
        (many.as_str(), "tag"),
        (long.as_str(), "tag"),
        ("topic=a&expect=7", "expect"),
        ("topic=a&expect=0-1", "expect"),
        ("topic=a&end=over", "end"),
        ("topic=a&set=a&set=b", "set"),
        ("topic=a&set=a&expect_value=7", "expect_value"),
        ("topic=a&author=", "author"),
        ("topic=a&timeout=0", "timeout"),
        ("topic=a&timeout=31", "timeout"),
        ("topic=a&cursor=x", "cursor"),
        ("topic=a&key=x", "key"),
    ];
    for (query, field) in stories {
        let refusal = PublishQuery::read(query).unwrap_err();
        assert_eq!(refusal.code, Code::InvalidArgument, "{query}");
        assert_eq!(refusal.field.as_deref(), Some(field), "{query}");
        assert_eq!(refusal.outcome, Outcome::NotPlaced, "{query}");
    }
    let system = PublishQuery::read("topic=$sys.a").unwrap_err();
    assert_eq!(system.code, Code::InvalidTopic);
    let batch = PublishQuery::read_batch("topic=a").unwrap_err();
    assert_eq!(
        (batch.field.as_deref(), batch.outcome),
        (Some("topic"), Outcome::NotPlaced)
    );
}

#[test]
fn an_error_does_not_grow_with_an_unknown_parameter_name() {
    let refusal = read(Poll, &"é".repeat(10_000)).unwrap_err();
    assert!(refusal.field.unwrap().len() <= 128);
}

proptest! {
    #[test]
    fn encoded_text_is_decoded(text in "\\PC{0,40}") {
        let encoded = shown(|out| put_encoded(out, &text));
        prop_assert!(encoded.bytes().all(|b| b.is_ascii_alphanumeric() || b"-._~%".contains(&b)));
        prop_assert_eq!(decode(&encoded), Some(text.into()));
    }

    #[test]
    fn the_reader_never_panics_on_arbitrary_input(query in "((topic|cursor|from|limit|tag|wait)?=?[ -~é%+&]{0,6}&?){0,6}") {
        for route in [Ws, Sse, Tail, Poll] {
            let _outcome = read(route, &query);
        }
        let _outcome = PublishQuery::read(&query);
    }
}

#[test]
fn only_a_last_event_id_with_every_topic_marks_a_reconnect() {
    let is_reconnect = |query: String| read(Sse, &query).unwrap().is_reconnect;
    assert!(is_reconnect(format!("topic=news&lastEventId={C42}")));
    assert!(!is_reconnect(format!("topic=news&cursor={C42}")));
    assert!(!is_reconnect(format!(
        "topic=news&topic=a&lastEventId={C42}"
    )));
}

#[test]
fn a_request_for_a_state_is_read_from_its_own_url() {
    let query = "topic=a&prefix=%24x.&min_position=7-3";
    let request = StateQuery::read(query, None).unwrap().request;
    assert_eq!(request.prefix, "$x.");
    let url = String::from_utf8(StateQuery::url(&request)).unwrap();
    let again = StateQuery::read(url.strip_prefix("/v1/state?").unwrap(), None);
    assert_eq!(again.unwrap().request, request);
    for (query, field) in [
        ("name=n", "topic"),
        ("topic=a&name=n&prefix=", "prefix"),
        ("topic=a&name=n&name=m", "name"),
        ("topic=a&name=n..m", "name"),
        ("topic=a&wait=5", "wait"),
    ] {
        let why = StateQuery::read(query, None).unwrap_err();
        assert_eq!(blame(&why), (Code::InvalidArgument, Some(field)));
    }
}

#[test]
fn a_trim_excludes_the_parameters_of_a_deletion() {
    let trim = TrimQuery {
        topic: topic("a"),
        through: Position::new(7, 0),
    };
    assert_eq!(trim.url(), b"/v1/messages?topic=a&through=7-0");
    let read = DeleteQuery::read("topic=a&through=7-0");
    assert_eq!(read, Ok(DeleteQuery::Trim(trim)));
    for more in ["position=7-1", "announce=false"] {
        let why = DeleteQuery::read(&format!("topic=a&through=7-1&{more}")).unwrap_err();
        assert_eq!(blame(&why), (Code::InvalidArgument, Some("through")));
    }
}
