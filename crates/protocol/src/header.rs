//! Parses request headers: idempotency keys, credentials, `Accept` and the WebSocket subprotocol.
//! Refusals never repeat a header's value.

use fanfare_types::code::Code;
use fanfare_types::cursor::Cursor;
use fanfare_types::message::Key;
use fanfare_types::receipt::Refusal;

use crate::field::{read_cursor, refused, text_key};
use crate::secret::Secret;

/// The header with a publish's idempotency key.
pub const KEY: &str = "Idempotency-Key";
/// The header with the age of that key, in milliseconds.
pub const KEY_AGE: &str = "Idempotency-Age";
/// The header in which an `EventSource` sends its cursor.
pub const LAST_EVENT_ID: &str = "Last-Event-ID";
/// The cookie that may carry a token.
pub const TOKEN_COOKIE: &str = "fanfare_token";
/// A variant that browsers accept only from the exact host, over TLS. It takes precedence, because
/// any subdomain can set the other cookie.
pub const HOST_TOKEN_COOKIE: &str = "__Host-fanfare_token";
/// The WebSocket subprotocol.
pub const SUBPROTOCOL: &str = "fanfare.v1";

/// Reads `Idempotency-Key`, which may be bare or a quoted structured string. Both forms give the
/// same key.
pub fn idempotency_key(raw: &[u8]) -> Result<Key, Refusal> {
    let raw = raw.trim_ascii();
    let Some(quoted) = raw.strip_prefix(b"\"") else {
        return text_key(raw, KEY);
    };
    let mut key = Vec::with_capacity(quoted.len());
    let mut bytes = quoted.iter();
    loop {
        match bytes.next() {
            Some(b'"') if bytes.as_slice().is_empty() => return text_key(&key, KEY),
            Some(b'\\') => match bytes.next() {
                Some(&escaped @ (b'"' | b'\\')) => key.push(escaped),
                _ => {
                    return Err(refused(
                        KEY,
                        "a backslash must be followed by a quote or another backslash",
                    ));
                }
            },
            Some(b'"') | None => {
                return Err(refused(
                    KEY,
                    "a key that begins with a quote must end with one",
                ));
            }
            Some(&byte) => key.push(byte),
        }
    }
}

/// Reads `Idempotency-Age`, the milliseconds since the key was first sent.
pub fn idempotency_age(raw: &[u8]) -> Result<u64, Refusal> {
    let digits = !raw.is_empty() && raw.iter().all(u8::is_ascii_digit);
    std::str::from_utf8(raw)
        .ok()
        .filter(|_| digits)
        .and_then(|text| text.parse().ok())
        .ok_or_else(|| refused(KEY_AGE, "must be a whole number of milliseconds"))
}

/// Reads `Last-Event-ID`. An empty one counts as absent.
///
/// If a page sets this header and a library adds it again on reconnect, the browser joins both
/// values with a comma. The last one is the newest.
pub fn last_event_id(raw: &[u8]) -> Result<Option<Cursor>, Refusal> {
    match std::str::from_utf8(raw) {
        Ok(text) => {
            let last = text.rsplit(',').next().unwrap_or_default();
            read_cursor(last.trim(), LAST_EVENT_ID)
        }
        Err(_) => Err(Refusal::new(Code::BadCursor, "not a valid cursor").field(LAST_EVENT_ID)),
    }
}

/// Reads the bearer credential in `Authorization`. Other schemes are ignored, because they may be
/// meant for a proxy that requires a password.
pub fn bearer(raw: &[u8]) -> Result<Option<Secret>, Refusal> {
    let text = std::str::from_utf8(raw).unwrap_or_default().trim();
    let parts = text.split_once(' ');
    if parts.is_some_and(|(scheme, _)| !scheme.eq_ignore_ascii_case("bearer")) {
        return Ok(None);
    }
    let credential = parts
        .map(|(_, credential)| credential.trim())
        .filter(|text| !text.is_empty() && text.bytes().all(|b| b.is_ascii_graphic()));
    match credential {
        Some(credential) => Ok(Some(Secret::new(credential))),
        None => Err(Refusal::new(
            Code::Unauthenticated,
            "`Authorization` must be `Bearer` and a token or key",
        )
        .field("Authorization")),
    }
}

/// Returns the token in the `Cookie` headers, if there is one.
pub fn cookie_token(headers: &[&[u8]]) -> Option<Secret> {
    cookie(headers, &[HOST_TOKEN_COOKIE, TOKEN_COOKIE])
}

/// Returns the value of the first of `names` that the `Cookie` headers have, unless it is empty.
pub fn cookie(headers: &[&[u8]], names: &[&str]) -> Option<Secret> {
    let texts = headers
        .iter()
        .filter_map(|raw| std::str::from_utf8(raw).ok());
    let pairs = texts.flat_map(|text| text.split(';'));
    let pairs = pairs.filter_map(|pair| pair.trim().split_once('='));
    let named = |wanted| {
        let mut pairs = pairs.clone();
        pairs.find(|(name, _)| *name == wanted)
    };
    let value = names.iter().copied().find_map(named)?.1;
    let bare = value
        .strip_prefix('"')
        .and_then(|rest| rest.strip_suffix('"'))
        .unwrap_or(value);
    Some(bare).filter(|bare| !bare.is_empty()).map(Secret::new)
}

/// Returns true if `Accept` lists `text/html` with at least the quality of JSON. `*/*` alone means
/// JSON.
pub fn prefers_html(accept: &str) -> bool {
    let quality = |wanted: &[&str]| {
        accept
            .split(',')
            .filter_map(|range| {
                let mut parts = range.split(';').map(str::trim);
                let essence = parts.next()?;
                if !wanted.iter().any(|w| essence.eq_ignore_ascii_case(w)) {
                    return None;
                }
                let q = parts.find_map(|part| part.strip_prefix("q="));
                Some(q.map_or(1.0, |q| q.parse::<f32>().unwrap_or(0.0)))
            })
            .fold(0.0_f32, f32::max)
    };
    let html = quality(&["text/html"]);
    html > 0.0 && html >= quality(&["application/json"])
}

/// The subprotocols that a handshake offers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Offer {
    /// There are none. The server speaks version 1 without confirming a subprotocol.
    None,
    /// Ours is among them, and is confirmed.
    Ours,
    /// There are only others, and the handshake is refused.
    Others,
}

/// Reads all values of `Sec-WebSocket-Protocol`.
pub fn subprotocol<'a>(values: impl IntoIterator<Item = &'a str>) -> Offer {
    let mut offer = Offer::None;
    for name in values.into_iter().flat_map(|value| value.split(',')) {
        match name.trim() {
            SUBPROTOCOL => return Offer::Ours,
            "" => {}
            _ => offer = Offer::Others,
        }
    }
    offer
}

/// Returns the refusal of a handshake that offers only other subprotocols.
pub fn wrong_subprotocol() -> Refusal {
    let why = "this server only supports the subprotocol fanfare.v1";
    Refusal::new(Code::ProtocolError, why).field("Sec-WebSocket-Protocol")
}

#[cfg(test)]
mod tests {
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
}
