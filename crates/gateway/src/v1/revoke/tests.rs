use super::*;

#[test]
fn a_body_names_a_subject_and_optionally_topics() {
    let plain = parse(br#"{"subject":"anna"}"#).unwrap();
    assert_eq!(plain, NewRevocation::new("anna"));
    let limited = parse(br#"{"subject":"anna","duration":"2m"}"#).unwrap();
    assert_eq!(limited.duration.map(|time| time.as_secs()), Some(120));
    let saved = "\u{feff}{\r\n\"subject\": \"anna\",\r\n\"topics\": [\"chat.*\"]}\r\n";
    let topics = parse(saved.as_bytes()).unwrap().topics;
    assert_eq!(topics, ["chat.*".parse().unwrap()]);
}

#[test]
fn an_invalid_body_is_refused_with_its_cause() {
    let many = json!({ "subject": "a", "topics": vec!["t"; 101] }).to_string();
    for (body, cause) in [
        (&b""[..], "must be a JSON object"),
        (br#"["anna"]"#, "must be a JSON object"),
        (b"\xff\xfe{\0}\0", "UTF-8"),
        (b"{}", "`subject` is required"),
        (br#"{"subject":17}"#, "must be a string"),
        (br#"{"subject":"a","subject":"b"}"#, "duplicate field"),
        (br#"{"subject":"a","topic":"t"}"#, "unknown field `topic`"),
        (br#"{"subject":"a","topics":"t"}"#, "must be a list"),
        (br#"{"subject":"a","topics":["a..b"]}"#, "\"a..b\""),
        (br#"{"subject":"a","duration":10}"#, "with its unit"),
        (many.as_bytes(), "has 101 patterns; the limit is 100"),
    ] {
        let refusal = parse(body).unwrap_err();
        assert_eq!(refusal.code, Code::InvalidArgument);
        assert!(refusal.detail.contains(cause), "{}", refusal.detail);
    }
}
