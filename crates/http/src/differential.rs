//! Compares the HTTP/1.1 fast path with hyper. The seeded test and the `http1` fuzz target both
//! call [`compare_with_hyper`].

mod fake_socket;

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use fanfare_host::RealClock;
use futures_util::StreamExt as _;
use http::header::{CONNECTION, CONTENT_LENGTH};
use http::{HeaderValue, Request, Response, StatusCode};
use http_body_util::BodyExt as _;
use parking_lot::Mutex;
use tokio::time::sleep;

use crate::accept::accept;
use crate::fake_service::{NoShortcut, test_context, test_limits};
use crate::limits::Limits;
use crate::takeover::SocketTakeover;
use fake_socket::FakeClient;

/// In a script, ends a TCP segment. The next one follows immediately.
const SPLIT: u8 = 0xfe;
/// In a script, ends a TCP segment and waits until the server is idle.
const WAIT: u8 = 0xff;
/// Longer scripts are truncated, so that their waits stay below the idle timeout.
const MAX_SCRIPT_BYTES: usize = 16 << 10;
/// Follows every script. hyper parses an unfinished head after its first read and then only at its
/// end, so the size of that read decides how early an invalid head is rejected.
const END_OF_HEAD: &[u8] = b"\r\n\r\n";
const HTTP2_PREFACE: &str = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The end of hyper's response to an invalid head, as [`normalize`] leaves it.
const REJECTION_END: &str = "\r\nconnection: close\r\ncontent-length: 0\r\ndate\r\n\r\n";

/// Tokio's time is paused, so a sleep completes only once every task is idle.
const CLIENT_PAUSE: Duration = Duration::from_millis(20);
const SERVICE_PAUSE: Duration = Duration::from_millis(1);
/// Every timeout that could still produce a response expires in this time, but not the idle one.
const FINAL_PAUSE: Duration = Duration::from_secs(60);

/// What the service and the client observed on one connection.
#[derive(Debug, PartialEq, Eq)]
struct Transcript {
    requests: Vec<String>,
    responses: String,
    closed: bool,
}

impl Transcript {
    /// Removes a final response to an invalid head, and returns true if there was one.
    fn remove_rejection(&mut self) -> bool {
        let start = self.responses.strip_suffix(REJECTION_END).and_then(|rest| {
            let start = rest.rfind("http/1.1 4")?;
            (!rest[start..].contains('\n')).then_some(start)
        });
        if let Some(start) = start {
            self.responses.truncate(start);
        }
        start.is_some()
    }
}

#[derive(Default)]
struct ServiceLog {
    requests: Vec<String>,
    fast_path_requests: usize,
}

/// Sends `script` to a listener with the fast path and to one without it, and returns the number of
/// requests that the fast path served. The bytes `0xfe` and `0xff` split the script into segments.
///
/// # Panics
///
/// Panics if the two listeners differ in the requests that they pass to the service, in their
/// responses, or in whether they close the connection.
pub fn compare_with_hyper(script: &[u8]) -> usize {
    let script = &script[..script.len().min(MAX_SCRIPT_BYTES)];
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .expect("a runtime without I/O can always be built");
    let (fast, fast_path_requests) = runtime.block_on(run(script, true));
    let (hyper, _) = runtime.block_on(run(script, false));
    assert_eq!(
        fast,
        hyper,
        "fast path (left) for {}",
        script.escape_ascii()
    );
    fast_path_requests
}

/// Returns the transcripts from before and after [`END_OF_HEAD`].
async fn run(script: &[u8], fast_path: bool) -> ([Transcript; 2], usize) {
    let log = Arc::new(Mutex::new(ServiceLog::default()));
    let service = tower::service_fn({
        let log = Arc::clone(&log);
        move |request| respond(request, Arc::clone(&log))
    });
    let limits = Limits {
        fast_path,
        ..test_limits(1)
    };
    let context = test_context(Arc::new(RealClock::new()));
    let (client, listener) = FakeClient::connect();
    let accepting = accept::<_, NoShortcut>("test", listener, service, limits, context.clone());
    context.tracker.spawn(accepting);

    for segments in script.split(|byte| *byte == WAIT) {
        for segment in segments.split(|byte| *byte == SPLIT) {
            client.send(segment);
        }
        sleep(CLIENT_PAUSE).await;
    }
    let observe = || Transcript {
        requests: log.lock().requests.clone(),
        responses: normalize(&client.received()),
        closed: client.is_closed(),
    };
    sleep(FINAL_PAUSE).await;
    let mut after_script = observe();
    client.send(END_OF_HEAD);
    sleep(FINAL_PAUSE).await;
    let mut at_end = observe();
    context.stop.cancel();
    context.abort.cancel();

    if after_script.remove_rejection() {
        after_script.closed = false;
    }
    // A preface after a request closes the connection. hyper first rejects a part of the preface,
    // but not the whole, so this response too depends on the size of a read.
    let sent = sent_text(script);
    if sent.contains(HTTP2_PREFACE) {
        after_script.closed = false;
        at_end.remove_rejection();
    }
    // After a handover, the listener waits for the rest of the preface until the idle timeout.
    if sent.ends_with(HTTP2_PREFACE.trim_end_matches("SM\r\n\r\n")) {
        at_end.remove_rejection();
        at_end.closed = false;
    }
    let fast_path_requests = log.lock().fast_path_requests;
    ([after_script, at_end], fast_path_requests)
}

fn sent_text(script: &[u8]) -> String {
    let mut sent = [script, END_OF_HEAD].concat();
    sent.retain(|byte| ![SPLIT, WAIT].contains(byte));
    String::from_utf8_lossy(&sent).into_owned()
}

/// Records a request, and responds with the kind of response that its path names.
async fn respond(
    request: Request<Body>,
    log: Arc<Mutex<ServiceLog>>,
) -> Result<Response<Body>, Infallible> {
    let (head, body) = request.into_parts();
    let path = head.uri.path();
    let body = match path {
        "/unread" => None,
        _ => body.collect().await.ok().map(|body| body.to_bytes()),
    };
    {
        let mut log = log.lock();
        let (method, uri, headers) = (&head.method, &head.uri, &head.headers);
        let request = format!("{method} {uri} {:?} {headers:?} {body:?}", head.version);
        log.requests.push(request);
        log.fast_path_requests += usize::from(head.extensions.get::<SocketTakeover>().is_some());
    }
    if path == "/slow" {
        sleep(SERVICE_PAUSE).await;
    }
    let mut response = Response::new(match path {
        "/empty" | "/204" | "/304" => Body::empty(),
        "/large" => Body::from("x".repeat(20_000)),
        "/stream" => stream(vec![Ok("more than nine"), Ok(""), Ok("end")]),
        "/empty-stream" => stream(Vec::new()),
        "/failing-stream" => stream(vec![Ok("start"), Err(io::ErrorKind::Other.into())]),
        _ => Body::from("hello"),
    });
    if let Ok(status) = path.trim_start_matches('/').parse::<StatusCode>()
        && (200..600).contains(&status.as_u16())
        && status.canonical_reason().is_some()
    {
        *response.status_mut() = status;
    }
    let headers = response.headers_mut();
    match path {
        "/sized" => headers.insert(CONTENT_LENGTH, 5.into()),
        // axum adds this header to every empty response.
        "/204" | "/304" => headers.insert(CONTENT_LENGTH, 0.into()),
        "/close" => headers.insert(CONNECTION, HeaderValue::from_static("close")),
        _ => None,
    };
    Ok(response)
}

/// Returns a body of unknown length that pauses before each item.
fn stream(items: Vec<io::Result<&'static str>>) -> Body {
    Body::from_stream(futures_util::stream::iter(items).then(async |item| {
        sleep(SERVICE_PAUSE).await;
        item.map(Bytes::from)
    }))
}

/// Removes the differences that carry no meaning: the date, and the case of chunk sizes.
fn normalize(responses: &[u8]) -> String {
    // HTTP/2 frames hold a compressed date. hyper serves them on both listeners, so only their
    // presence matters.
    if !responses.is_empty() && !responses.starts_with(b"HTTP/1.") {
        return "HTTP/2".to_owned();
    }
    let text = String::from_utf8_lossy(responses).to_ascii_lowercase();
    let lines = text
        .split("\r\n")
        .map(|line| match line.starts_with("date: ") {
            true => "date",
            false => line,
        });
    lines.collect::<Vec<_>>().join("\r\n")
}

#[cfg(test)]
mod tests;
