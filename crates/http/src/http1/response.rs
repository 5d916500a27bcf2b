//! Writes HTTP/1.1 responses the way hyper does, except that a body of unknown size is always
//! chunked, even if the service has set `Content-Length`.

use std::cell::RefCell;
use std::io::{self, Write as _};
use std::time::{Duration, SystemTime};

use axum::body::Body;
use bytes::{Buf as _, Bytes};
use fanfare_host::Stream;
use http::header::{CONNECTION, CONTENT_LENGTH, DATE};
use http::{HeaderMap, Response, StatusCode};
use http_body_util::BodyExt as _;
use hyper::body::Body as _;
use tokio::io::AsyncWriteExt as _;

/// A response up to this size is copied into one buffer, so that it takes a single write.
const MAX_COPIED_BYTES: usize = 16 << 10;
/// Enough for a head and a short body, or for a handshake and a session's first frames.
const HEAD_CAPACITY: usize = 1 << 10;

/// How the client finds the end of a response body.
enum Framing {
    /// The status code implies that there is no body.
    NoBody,
    Length(u64),
    Chunked,
}

/// Writes a whole response. `is_last` announces that the connection closes after it.
///
/// Returns the written bytes if they fitted into one buffer, so that they can be cached.
pub(super) async fn write(
    stream: &mut Stream,
    response: Response<Body>,
    now_ms: u64,
    is_last: bool,
) -> io::Result<Option<Vec<u8>>> {
    let (parts, mut body) = response.into_parts();
    let framing = match (parts.status, body.size_hint().exact()) {
        (StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED, _) => Framing::NoBody,
        (_, Some(bytes)) => Framing::Length(bytes),
        (_, None) => Framing::Chunked,
    };
    let chunked = matches!(framing, Framing::Chunked);
    let mut out = head(parts.status, &parts.headers, &framing, now_ms, is_last);
    let mut is_single_write = !chunked;
    if chunked {
        // The first chunk may take a long time, so the head is sent at once.
        stream.write_all(&std::mem::take(&mut out)).await?;
    }
    while !matches!(framing, Framing::NoBody)
        && let Some(frame) = body.frame().await
    {
        let Ok(data) = frame.map_err(io::Error::other)?.into_data() else {
            continue;
        };
        if chunked && !data.is_empty() {
            write!(out, "{:x}\r\n", data.len())?;
            out.extend_from_slice(&data);
            out.extend_from_slice(b"\r\n");
            stream.write_all(&std::mem::take(&mut out)).await?;
        } else if out.len() + data.len() <= MAX_COPIED_BYTES {
            out.extend_from_slice(&data);
        } else {
            is_single_write = false;
            let both = &mut Bytes::from(std::mem::take(&mut out)).chain(data);
            stream.write_all_buf(both).await?;
        }
    }
    if chunked {
        out.extend_from_slice(b"0\r\n\r\n");
    }
    stream.write_all(&out).await?;
    Ok(is_single_write.then_some(out))
}

/// Returns true if the service has set `Connection: close`.
pub(super) fn closes_connection(response: &Response<Body>) -> bool {
    let values = response.headers().get_all(CONNECTION).iter();
    let mut options = values.flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
    options.any(|option| option.trim_ascii().eq_ignore_ascii_case(b"close"))
}

/// Returns the head of a response that takes over the socket. Unless it is an upgrade, it is
/// chunked and the last one on its connection.
pub(super) fn takeover_head(response: &Response<Body>, now_ms: u64) -> Vec<u8> {
    let (status, headers) = (response.status(), response.headers());
    match status {
        StatusCode::SWITCHING_PROTOCOLS => head(status, headers, &Framing::NoBody, now_ms, false),
        _ => head(status, headers, &Framing::Chunked, now_ms, true),
    }
}

fn head(
    status: StatusCode,
    headers: &HeaderMap,
    framing: &Framing,
    now_ms: u64,
    is_last: bool,
) -> Vec<u8> {
    let mut out = Vec::with_capacity(HEAD_CAPACITY);
    let mut put = |parts: &[&[u8]]| parts.iter().for_each(|part| out.extend_from_slice(part));
    let reason = status.canonical_reason().unwrap_or("");
    put(&[
        b"HTTP/1.1 ",
        status.as_str().as_bytes(),
        b" ",
        reason.as_bytes(),
        b"\r\n",
    ]);
    let has_length = matches!(framing, Framing::Length(_));
    // `Content-Length` must not be sent with a chunked body, or without a body.
    for (name, value) in headers
        .iter()
        .filter(|(name, _)| has_length || **name != CONTENT_LENGTH)
    {
        put(&[name.as_str().as_bytes(), b": ", value.as_bytes(), b"\r\n"]);
    }
    match framing {
        Framing::Length(bytes) if !headers.contains_key(CONTENT_LENGTH) => {
            put(&[b"content-length: ", bytes.to_string().as_bytes(), b"\r\n"]);
        }
        Framing::NoBody | Framing::Length(_) => {}
        Framing::Chunked => put(&[b"transfer-encoding: chunked\r\n"]),
    }
    if is_last && !headers.contains_key(CONNECTION) {
        put(&[b"connection: close\r\n"]);
    }
    if !headers.contains_key(DATE) {
        with_date(now_ms, |date| put(&[b"date: ", date.as_bytes(), b"\r\n"]));
    }
    put(&[b"\r\n"]);
    out
}

/// Calls `put` with the `Date` header for a time, which each thread formats once a second.
fn with_date(now_ms: u64, put: impl FnOnce(&str)) {
    thread_local! {
        static LAST: RefCell<(Option<u64>, String)> = const { RefCell::new((None, String::new())) };
    }
    LAST.with_borrow_mut(|(second, date)| {
        if second.replace(now_ms / 1_000) != Some(now_ms / 1_000) {
            *date = http_date(now_ms);
        }
        put(date);
    });
}

/// Formats a Unix time in milliseconds for the `Date` header.
pub(super) fn http_date(now_ms: u64) -> String {
    httpdate::fmt_http_date(SystemTime::UNIX_EPOCH + Duration::from_millis(now_ms))
}

#[test]
fn the_cached_date_follows_the_clock_in_both_directions() {
    for now_ms in [0, 999, 1_000, 86_400_000, 1_000] {
        with_date(now_ms, |date| assert_eq!(date, http_date(now_ms)));
    }
}
