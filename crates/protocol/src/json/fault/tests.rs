use super::*;

fn why(json: &str) -> String {
    fault(json.as_bytes()).unwrap()
}

#[test]
fn a_fault_has_its_reason_and_place() {
    for (json, detail) in [
        ("{\"a\":1,}", "a comma with nothing after it, at column 8"),
        (
            "[1, 2,\n]",
            "a comma with nothing after it, at line 2, column 1",
        ),
        ("{\"temp\": NaN}", "`NaN` is not valid JSON, at column 10"),
        ("[-Infinity]", "`Infinity` is not valid JSON, at column 3"),
        ("{\"ok\": True}", "`True` is not valid JSON, at column 8"),
        ("{\"ü\": nil}", "`nil` is not valid JSON, at column 7"),
        ("// hi\n1", "JSON has no comments, at line 1, column 1"),
        ("{\"a\":1 /* x */}", "JSON has no comments, at column 8"),
        (
            "{'a':1}",
            "strings and names need straight double quotes, at column 2",
        ),
        (
            "{“a”:1}",
            "strings and names need straight double quotes, at column 2",
        ),
        ("{a:1}", "names need double quotes, at column 2"),
        (
            "{\"a\":1} {}",
            "there is more text after the value, at column 9",
        ),
        ("{\"a\":[1", "it ends too early"),
        ("", "it is empty"),
        (" \r\n", "it is empty"),
        ("```json\n{}\n```", "it is enclosed in a Markdown fence"),
        ("{\"a\" 1}", "expected `:`, at column 6"),
        ("{\u{a0}\"a\":1}", "a no-break space, at column 2"),
    ] {
        assert_eq!(why(json), detail, "{json}");
    }
    let line_end = why("{\"a\":\"x\ny\"}");
    assert!(line_end.starts_with("a line break or tab"), "{line_end}");
}

#[test]
fn other_encodings_are_named_in_the_error() {
    let wide: Vec<u8> = "{\"a\":1}"
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    assert!(fault(&wide).unwrap().starts_with("it is UTF-16"));
    let marked = [b"\xff\xfe", &*wide].concat();
    assert!(fault(&marked).unwrap().starts_with("it is UTF-16"));
    assert_eq!(explain_bad_ndjson(&marked), explain_bad_ndjson(&wide));
    assert_eq!(
        fault(b"{\"name\":\"Jos\xe9\"}").unwrap(),
        "a byte that is not UTF-8, at column 13"
    );
}

#[test]
fn json_depth_is_limited() {
    let nested = |levels: usize| format!("{}1{}", "[".repeat(levels), "]".repeat(levels));
    assert_eq!(fault(nested(JSON_DEPTH).as_bytes()), None);
    assert_eq!(
        why(&nested(JSON_DEPTH + 1)),
        "more than 100 levels of lists and objects, at column 101"
    );
    assert!(fault(nested(30_000).as_bytes()).is_some());
    let brackets = format!("[{}]", vec!["\"[[[{{{\\\"[\""; 40].join(","));
    assert_eq!(
        fault(brackets.as_bytes()),
        None,
        "those in strings do not count"
    );
    let flat = vec!["{}"; 500].join(",");
    assert_eq!(fault(format!("[{flat}]").as_bytes()), None);
}

#[test]
fn a_value_that_is_not_an_object_is_named_by_its_type() {
    for (json, detail) in [
        ("[]", "this is a list"),
        ("\"a\"", "this is a string"),
        ("-1", "this is a number"),
        ("null", "this is a word"),
        ("{", "it ends too early"),
    ] {
        assert_eq!(explain_bad_object(json.as_bytes()), detail, "{json}");
    }
}

#[test]
fn the_first_line_reveals_input_that_is_not_ndjson() {
    for first in ["[", "[{\"topic\":\"a\"}]", "```json", "```", "{"] {
        assert!(explain_bad_ndjson(first.as_bytes()).is_some(), "{first}");
    }
    for first in [
        "{\"topic\":\"a\",\"data\":1}",
        "{\"topic\":\"a",
        "topic,data",
        "",
    ] {
        assert_eq!(explain_bad_ndjson(first.as_bytes()), None, "{first}");
    }
}
