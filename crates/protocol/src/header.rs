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
mod tests;
