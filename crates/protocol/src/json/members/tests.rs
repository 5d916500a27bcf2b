use super::*;

#[test]
fn members_are_taken_by_name_and_the_rest_are_reported() {
    let mut members = Members::read(br#" {"a":"x\u0041","n":7,"b":true,"z":{ }} "#).unwrap();
    assert_eq!(members.text("a").unwrap().as_deref(), Some("xA"));
    assert_eq!(members.number("n").unwrap(), Some(7));
    assert!(members.flag("b").unwrap());
    assert_eq!(members.text("none").unwrap(), None);
    assert_eq!(members.finish().unwrap_err().field, "z");
    assert!(members.object("z").unwrap().is_some());
    assert_eq!(members.finish(), Ok(()));
}

#[test]
fn a_truncated_object_yields_its_first_members() {
    let (mut begun, whole) = Members::begun(br#"{"type":"publish","id":3,"data":"lon"#);
    assert!(!whole);
    assert_eq!(begun.number("id").unwrap(), Some(3));
    assert_eq!(begun.raw("type"), Some("\"publish\""));
    assert_eq!(begun.raw("data"), None);
}

#[test]
fn an_unpaired_surrogate_becomes_a_replacement_character() {
    for (raw, text) in [
        (r#""see you \ud83d""#, "see you \u{fffd}"),
        (r#""\ude00\ud83d\ude00\ud83d\n""#, "\u{fffd}😀\u{fffd}\n"),
        (r#""\ud83d\ud83d\ude00 é""#, "\u{fffd}😀 é"),
        (r#""퟿\ud800""#, "\u{d7ff}\u{fffd}"),
    ] {
        assert_eq!(read_string(raw).as_deref(), Some(text), "{raw}");
    }
    for no_text in ["[104, 105]", "1", "null", "{}"] {
        assert_eq!(read_string(no_text), None, "{no_text}");
    }
}

#[test]
fn a_byte_order_mark_before_an_object_is_ignored() {
    let mut members = Members::read(b"\xef\xbb\xbf{\"n\":7}").unwrap();
    assert_eq!(members.number("n").unwrap(), Some(7));
}

#[test]
fn a_duplicate_member_is_named() {
    let mut members = Members::read(br#"{"a":1,"\u0061":2}"#).unwrap();
    assert_eq!(members.number("a").unwrap(), Some(1));
    assert_eq!(
        members.finish().unwrap_err(),
        InvalidMember::new("a", "repeated member")
    );
}

#[test]
fn only_whole_numbers_are_numbers() {
    for bad in ["1.0", "1e3", "-1", "\"1\"", "null", "18446744073709551616"] {
        let json = format!("{{\"n\":{bad}}}");
        let mut members = Members::read(json.as_bytes()).unwrap();
        assert_eq!(members.number("n").unwrap_err().field, "n", "{bad}");
    }
}

#[test]
fn other_json_values_are_not_objects() {
    for bad in ["", "[]", "\"a\"", "{", "{} {}", "{\"a\":}", "nul"] {
        assert!(Members::read(bad.as_bytes()).is_none(), "{bad}");
    }
    assert!(Members::read(b"{\"a\":\"\xff\"}").is_none());
    let deep = format!("{{\"a\":{}{}}}", "[".repeat(60_000), "]".repeat(60_000));
    assert!(Members::read(deep.as_bytes()).is_some());
    let wide: String = (0..600).map(|n| format!(",\"m{n}\":0")).collect();
    assert!(Members::read(format!("{{{}}}", &wide[1..]).as_bytes()).is_none());
}

#[test]
fn a_value_may_have_the_member_name_that_serde_json_reserves() {
    let data = r#"{"$serde_json::private::RawValue":1}"#;
    assert!(crate::write::is_json(data.as_bytes()));
    let frame = format!(r#"{{"data":{data},"list":[ {data} ]}}"#);
    let mut members = Members::read(frame.as_bytes()).unwrap();
    assert_eq!(members.raw("data"), Some(data));
    assert_eq!(members.array("list").unwrap().unwrap(), [data]);
}

#[test]
fn an_edited_object_is_accepted_exactly_if_serde_json_accepts_it() {
    let object = br#" {"a" : 1.5 , "b":[true, {}],"c":"x\n","d":null} "#;
    let marks = b" \t\n\x0c,:\"{}[]1x\xff";
    for at in 0..object.len() {
        let (before, after) = object.split_at(at);
        let insertions = marks.map(|mark| [before, &[mark], after].concat());
        let cuts = [before.to_vec(), [before, &after[1..]].concat()];
        for json in insertions.iter().chain(&cuts) {
            let expected = serde_json::from_slice::<serde_json::Map<_, _>>(json).is_ok();
            let shown = json.escape_ascii();
            assert_eq!(Members::read(json).is_some(), expected, "{shown}");
        }
    }
}
