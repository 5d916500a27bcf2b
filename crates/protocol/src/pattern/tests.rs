use super::*;

#[test]
fn a_client_reads_the_events_and_lines_that_a_server_writes() {
    let pattern: TopicPattern = "a\"b.>".parse().unwrap();
    let subscribed = PatternSubscribed {
        id: None,
        pattern: pattern.clone(),
        answer: AnswerKind::Latest.into(),
        leaves_out: vec!["*.typing".parse().unwrap()],
        cursor: Some("C1".into()),
    };
    let gap = PatternGap {
        pattern,
        reason: Reason::DataLoss,
    };
    let [events, lines] = [Carrier::Sse, Carrier::Tail].map(|carrier| {
        let mut out = Vec::new();
        carrier.put_pattern_subscribed(&mut out, &subscribed);
        carrier.put_pattern_gap(&mut out, &gap, "C2");
        carrier.put_cursor(&mut out, "C3");
        out
    });
    let expected = [
        PatternFrame::Subscribed(subscribed),
        PatternFrame::Items {
            items: vec![PatternItem::Gap(gap)],
            cursor: Some("C2".into()),
        },
        PatternFrame::Cursor("C3".into()),
    ]
    .map(Ok);

    let lines = lines.split_inclusive(|byte| *byte == b'\n');
    assert_eq!(lines.map(PatternFrame::read).collect::<Vec<_>>(), expected);
    let mut parsed = Vec::new();
    sse::Parser::new(1_000).push(&events, &mut parsed).unwrap();
    let frames = parsed.into_iter().map(|item| {
        let sse::SseItem::Event(event) = item else {
            panic!("{item:?}")
        };
        PatternFrame::from_event(event)
    });
    assert_eq!(frames.collect::<Vec<_>>(), expected);
}
