use super::*;

#[test]
fn a_key_is_the_same_bare_and_in_quotes() {
    let key = |raw: &str| idempotency_key(raw.as_bytes());
    assert_eq!(key("a1").unwrap(), key("\"a1\"").unwrap());
    assert_eq!(key(r#""a\"\\b""#).unwrap().as_bytes().as_ref(), br#"a"\b"#);
    let long = "k".repeat(128);
    assert_eq!(key(&long).unwrap(), key(&format!("\"{long}\"")).unwrap());
    let bad = [
        "",
        "\"\"",
        "\"a",
        "\"a\"b",
        "\"a\";x=1",
        "a b",
        "\"a b\"",
        "é",
        "\"\\a\"",
        "\"",
    ];
    for bad in bad {
        let refusal = key(bad).unwrap_err();
        assert_eq!(refusal.code, Code::InvalidArgument, "{bad}");
        assert_eq!(refusal.field.as_deref(), Some("Idempotency-Key"));
    }
    assert!(key(&"k".repeat(129)).is_err());
}

#[test]
fn an_age_is_a_whole_number() {
    assert_eq!(idempotency_age(b"1500"), Ok(1500));
    for bad in ["", "-1", "1.5", "+1", " 1", "18446744073709551616"] {
        let refusal = idempotency_age(bad.as_bytes()).unwrap_err();
        assert_eq!(refusal.field.as_deref(), Some("Idempotency-Age"), "{bad}");
    }
}

#[test]
fn an_empty_last_event_id_is_absent_and_a_bad_one_is_named() {
    assert_eq!(last_event_id(b""), Ok(None));
    let one = last_event_id(b"AQHOpqnAjq0BJAcqENr2Tw").unwrap();
    assert!(one.is_some());
    assert_eq!(last_event_id(b"old, AQHOpqnAjq0BJAcqENr2Tw"), Ok(one));
    for bad in [b"AQHOpqnA".as_slice(), b"\xff"] {
        let refusal = last_event_id(bad).unwrap_err();
        assert_eq!(refusal.code, Code::BadCursor);
        assert_eq!(refusal.field.as_deref(), Some("Last-Event-ID"));
    }
}

#[test]
fn credentials_are_found_and_never_shown() {
    let secret = bearer(b"bearer ffk_1").unwrap().unwrap();
    assert_eq!(secret.expose(), "ffk_1");
    assert!(!format!("{secret:?}").contains("ffk"));
    for bad in [b"Bearer".as_slice(), b"Bearer ", b"Bearer a b", b"eyJ", b""] {
        assert_eq!(bearer(bad).unwrap_err().code, Code::Unauthenticated);
    }
    // For a proxy on the way, which asks for a password.
    assert_eq!(bearer(b"Basic abc"), Ok(None));
    let cookie = |headers: &[&'static str]| {
        let headers: Vec<_> = headers.iter().map(|text| text.as_bytes()).collect();
        let token = cookie_token(&headers);
        token.map(|token| token.expose().to_owned())
    };
    assert_eq!(
        cookie(&["a=b; fanfare_token=eyJ; c=d"]).as_deref(),
        Some("eyJ")
    );
    let injected = ["fanfare_token=eve", "a=b; __Host-fanfare_token=\"anna\""];
    assert_eq!(cookie(&injected).as_deref(), Some("anna"));
    assert_eq!(cookie(&["a=b; fanfare_token="]), None);
    assert_eq!(cookie(&["xfanfare_token=a"]), None);
}

#[test]
fn html_is_served_only_if_accept_names_it() {
    assert!(prefers_html("text/html,application/xhtml+xml,*/*;q=0.8"));
    assert!(prefers_html("application/json;q=0.5, TEXT/HTML"));
    assert!(prefers_html("application/json, text/html"));
    for json in [
        "*/*",
        "",
        "application/json",
        "text/html;q=0",
        "application/json, text/html;q=0.9",
    ] {
        assert!(!prefers_html(json), "{json}");
    }
}

#[test]
fn only_other_subprotocols_are_refused() {
    assert_eq!(subprotocol([]), Offer::None);
    assert_eq!(subprotocol(["graphql-ws, fanfare.v1"]), Offer::Ours);
    assert_eq!(subprotocol(["graphql-ws", "fanfare.v1"]), Offer::Ours);
    assert_eq!(subprotocol(["fanfare.v2"]), Offer::Others);
}
