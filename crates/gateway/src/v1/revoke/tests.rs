use super::*;

fn of_subject(body: &str) -> NewRevocation {
    match parse(body.as_bytes()).unwrap() {
        Request::Subject(request) => request,
        Request::Tenant(request) => panic!("{request:?}"),
    }
}

#[test]
fn a_body_names_a_subject_and_optionally_topics() {
    let plain = of_subject(r#"{"subject":"anna"}"#);
    assert_eq!(plain, NewRevocation::new("anna"));
    let limited = of_subject(r#"{"subject":"anna","duration":"2m"}"#);
    assert_eq!(limited.duration.map(|time| time.as_secs()), Some(120));
    let saved = "\u{feff}{\r\n\"subject\": \"anna\",\r\n\"topics\": [\"chat.*\"]}\r\n";
    assert_eq!(of_subject(saved).topics, ["chat.*".parse().unwrap()]);
}

#[test]
fn a_body_names_a_tenant_instead() {
    let mut expected = TenantRevocation::new("t.acme".parse().unwrap());
    expected.duration = Some(Duration::from_secs(10));
    let parsed = parse(br#"{"tenant":"t.acme","duration":"10s"}"#);
    assert_eq!(parsed, Ok(Request::Tenant(expected)));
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
        (br#"{"tenant":"t.a","subject":"a"}"#, "leave out `subject`"),
        (br#"{"tenant":"t.a","topics":[]}"#, "leave out `subject`"),
        (br#"{"tenant":17}"#, "must be the prefix"),
        (br#"{"tenant":"t.a.>"}"#, "without wildcards"),
        (many.as_bytes(), "has 101 patterns; the limit is 100"),
    ] {
        let refusal = parse(body).unwrap_err();
        assert_eq!(refusal.code, Code::InvalidArgument);
        assert!(refusal.detail.contains(cause), "{}", refusal.detail);
    }
}
