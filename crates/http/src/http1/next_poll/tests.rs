use super::*;

#[test]
fn the_next_request_has_the_new_cursor_and_tag_where_the_old_ones_were() {
    let poll = |cursor: &str, tag: &str| {
        format!(
            "GET /v1/poll?from_cursor=old&cursor={cursor}&wait=20 HTTP/1.1\r\nHost: a\r\n{tag}Cookie: cursor=old\r\n\r\n"
        )
    };
    let next = |request: &str, tag: &str| {
        let request = Bytes::copy_from_slice(request.as_bytes());
        let mut matcher = NextPollMatcher::new(&request, "cursor", "old").unwrap();
        matcher.expect("a-new-one", tag);
        String::from_utf8(matcher.expected).unwrap()
    };
    assert_eq!(next(&poll("old", ""), "W/\"2\""), poll("a-new-one", ""));
    let tag = |tag: &str| format!("if-none-MATCH: {tag}\r\n");
    assert_eq!(
        next(&poll("old", &tag("W/\"1\"")), "W/\"2\""),
        poll("a-new-one", &tag("W/\"2\""))
    );
    for other in ["old2", "ol"] {
        let request = Bytes::from(poll(other, ""));
        assert!(
            NextPollMatcher::new(&request, "cursor", "old").is_none(),
            "{other}"
        );
    }
}
