//! Publishes over HTTP: the request for a draft or a batch, and what its response means.

mod batch;

use std::fmt;

use bytes::Bytes;
use fanfare_host::within;
use fanfare_protocol::header::{KEY, KEY_AGE};
use fanfare_protocol::json::ack::FullAck;
use fanfare_protocol::ndjson;
use fanfare_protocol::query::put_encoded;
use fanfare_types::code::{Advice, Code};
use fanfare_types::message::{Ack, Content, Draft, Meta};
use http::{HeaderValue, Request, header};
use http_body_util::Full;

use crate::draft_queue::{GRACE, PublishTimeouts, Sent};
use crate::http::{Http, authorized};
use crate::machine::Machine;
use crate::server_error::{Ending, ServerError, Status};

pub(crate) use batch::{BatchLimit, Upload, may_be_stored};

/// The result of one request.
pub(crate) enum Uploaded {
    /// The result of each draft, in order.
    Results(Vec<(u64, Sent)>),
    /// The node is too busy for the whole batch.
    Overloaded {
        ids: Vec<u64>,
        error: Box<ServerError>,
    },
    /// The batch was refused as a whole, and its drafts may pass in smaller requests.
    Rejected {
        ids: Vec<u64>,
        bytes: usize,
        error: Box<ServerError>,
    },
}

/// Returns the `timeout` parameter, in seconds.
fn timeout_secs(timeouts: &PublishTimeouts) -> u64 {
    timeouts.sending.as_secs().clamp(1, 30)
}

/// Returns the path and query for publishing a single draft.
fn path(draft: &Draft, timeouts: &PublishTimeouts) -> String {
    let mut out = b"/v1/publish?topic=".to_vec();
    put_encoded(&mut out, draft.topic.as_str());
    let mut put = |name: &str, value: &str| {
        out.extend_from_slice(format!("&{name}=").as_bytes());
        put_encoded(&mut out, value);
    };
    let Meta {
        content_type: _,
        event,
        tags,
    } = &*draft.content.meta;
    if draft.ack == Ack::None {
        put("ack", "none");
    }
    if let Some(event) = event {
        put("event", event.as_str());
    }
    for (key, value) in tags.iter() {
        put("tag", &format!("{key}:{value}"));
    }
    if let Some(expect) = draft.expect {
        put("expect", &expect.to_string());
    }
    let options = draft.options();
    if let Some(action) = &options.action {
        put(action.member(), action.text());
    }
    if let Some(expected) = options.expect_value {
        put("expect_value", &expected.to_string());
    }
    if let Some(author) = &options.author {
        put("author", author);
    }
    put("timeout", &timeout_secs(timeouts).to_string());
    // Percent-encoding leaves only ASCII.
    String::from_utf8(out).unwrap_or_default()
}

/// Builds the request for a single draft. Fails if a value is not valid in a header.
fn request(
    draft: &Draft,
    timeouts: &PublishTimeouts,
    authorization: Option<&str>,
) -> Result<Request<Full<Bytes>>, Ending> {
    let Content { payload, meta } = &draft.content;
    let mut request = Request::post(path(draft, timeouts))
        .header(header::CONTENT_TYPE, meta.content_type.as_str());
    if let Some(key) = &draft.key {
        // The key is quoted, so that it may itself begin with a quote.
        let mut quoted = vec![b'"'];
        for byte in key.as_bytes() {
            if matches!(byte, b'"' | b'\\') {
                quoted.push(b'\\');
            }
            quoted.push(*byte);
        }
        quoted.push(b'"');
        request = request.header(KEY, HeaderValue::from_bytes(&quoted).map_err(unsendable)?);
        if draft.key_age_ms > 0 {
            request = request.header(KEY_AGE, draft.key_age_ms);
        }
    }
    authorized(request, authorization)?
        .body(Full::new(payload.clone()))
        .map_err(unsendable)
}

fn batch_request(
    body: Vec<u8>,
    timeouts: &PublishTimeouts,
    authorization: Option<&str>,
) -> Result<Request<Full<Bytes>>, Ending> {
    let path = format!("/v1/publish/batch?timeout={}", timeout_secs(timeouts));
    let request = Request::post(path).header(header::CONTENT_TYPE, ndjson::CONTENT_TYPE);
    authorized(request, authorization)?
        .body(Full::from(body))
        .map_err(unsendable)
}

/// Returns the final error for a message that has a value which is not valid in a header.
fn unsendable(why: impl fmt::Display) -> Ending {
    let detail = format!("HTTP cannot carry this message: {why}");
    let mut refusal = ServerError::local(Code::InvalidArgument.as_str(), detail).not_placed();
    refusal.status = Status::Http(400);
    refusal.into()
}

/// Sends one request, and returns the results of its drafts.
pub(crate) async fn send(
    machine: &Machine,
    http: &mut Http,
    upload: Upload,
    timeouts: &PublishTimeouts,
    authorization: Option<&str>,
) -> Uploaded {
    match upload {
        Upload::Single(due) => {
            let request = request(&due.draft, timeouts, authorization);
            let sent = match exchange(machine, http, request, timeouts).await {
                Ok(body) => {
                    FullAck::read(&body).map_err(|why| Ending::Cut(format!("not an ack: {why}")))
                }
                Err(Ending::Told(refusal)) => Err(too_large_for_proxy(*refusal).into()),
                Err(ending) => Err(ending),
            };
            Uploaded::Results(vec![(due.id, sent)])
        }
        Upload::Batch { ids, body } => {
            let bytes = body.len();
            let request = batch_request(body, timeouts, authorization);
            let ending = match exchange(machine, http, request, timeouts).await {
                Ok(body) => return Uploaded::Results(batch::read_results(&ids, &body)),
                Err(ending) => ending,
            };
            match ending {
                Ending::Told(error) if error.is(Code::Overloaded) => {
                    Uploaded::Overloaded { ids, error }
                }
                Ending::Told(error) if batch::is_rejection(&error) => {
                    Uploaded::Rejected { ids, bytes, error }
                }
                Ending::Told(_) | Ending::NotConnected(_) | Ending::Cut(_) => {
                    Uploaded::Results(ids.iter().map(|id| (*id, Err(ending.clone()))).collect())
                }
            }
        }
    }
}

/// Sends a request, and returns the body of a successful response.
async fn exchange(
    machine: &Machine,
    http: &mut Http,
    request: Result<Request<Full<Bytes>>, Ending>,
    timeouts: &PublishTimeouts,
) -> Result<Bytes, Ending> {
    let timeout = timeouts.sending.saturating_add(GRACE);
    let response = within(&*machine.clock, timeout, http.fetch(request?)).await;
    response.ok_or_else(|| Ending::Cut("no answer in time".to_owned()))?
}

/// Marks a proxy's "too large" as final and not published, since the proxy has not forwarded the
/// whole message.
fn too_large_for_proxy(mut error: ServerError) -> ServerError {
    if matches!(error.status, Status::Http(413 | 414 | 431)) && error.problem.outcome.is_none() {
        if error.status == Status::Http(413) {
            error.problem.code = Code::PayloadTooLarge.into();
        }
        error.problem.advice = Some(Advice::GiveUp.into());
        error.problem.detail = "a proxy refused the request as too large".to_owned();
        return error.not_placed();
    }
    error
}

#[cfg(test)]
mod tests;
