use super::*;

#[test]
fn an_observation_line_round_trips() {
    let line = Line {
        t: 1,
        wall: 2,
        by: "pub-1".to_owned(),
        event: Event::Gap {
            session: "s".to_owned(),
            topic: "news".to_owned(),
            reason: "trimmed".to_owned(),
            trimmed_by: Some("age".to_owned()),
            from: Position::new(7, 1),
            to: Position::new(7, 9),
            missed: None,
        },
    };
    let text = serde_json::to_string(&line).unwrap();
    assert!(text.contains(r#""kind":"gap""#), "{text}");
    assert!(text.contains(r#""from":"7-1""#), "{text}");
    assert_eq!(serde_json::from_str::<Line>(&text).unwrap(), line);
}
