//! `POST /v1/publish/batch`: one message per request line, and one result per response line.
//!
//! Results are produced in order while the request is still being read. The HTTP server decides
//! when the response may begin.

mod lines;

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use fanfare_core::code::Code;
use fanfare_core::message::Draft;
use fanfare_core::receipt::{Receipt, Refusal};
use fanfare_edge::auth::Principal;
use fanfare_edge::publish::{Begun, PublishStream, Published, SMALL_BODY};
use fanfare_edge::{Edge, Metrics};
use fanfare_protocol::json::{draft, explain_bad_ndjson, strip_bom};
use fanfare_protocol::limit::Limits;
use fanfare_protocol::ndjson::{put_batch_ack, put_batch_error};
use fanfare_protocol::query::PublishQuery;
use futures_util::FutureExt as _;
use futures_util::stream;
use http::header;
use http_body_util::BodyExt as _;
use tokio::sync::{mpsc, oneshot};

use super::publish::{content_length, reject_encoding, route, with_outcome};
use crate::call::Call;
use crate::problem::RequestId;
use crate::route::Rejection;
use crate::router::Routes;
use lines::Lines;

const NDJSON: &str = "application/x-ndjson";
/// The other accepted names for that media type.
const NDJSON_ALIASES: [&str; 4] = [
    "application/jsonl",
    "application/ndjson",
    "application/x-jsonlines",
    // Clients that are generated from the OpenAPI document often support none of the others.
    "application/octet-stream",
];
/// The size at which available results are written without adding more.
const WRITE_BYTES: usize = 16 << 10;
/// The size of a short line, by which the lines of a request are estimated before it is read.
const LINE_BYTES: u64 = 128;
/// The size that is assumed for a request without `Content-Length`.
const UNKNOWN_BYTES: u64 = 8 << 10;

/// A submitted message, or the reason why its line was refused.
type Line = Result<Published, Refusal>;

pub(super) fn add_routes(routes: &mut Routes) {
    routes.add("/v1/publish/batch", route(), publish);
}

async fn publish(call: Call, body: Body) -> Result<Response, Rejection> {
    if let Some(response) = reject_encoding(&call) {
        return Ok(response);
    }
    let (principal, timeout) = check_request(&call).await?;
    let limits = call.gateway().limits_for(&principal.rights.grants);
    // The channel holds every result and a final error, because over HTTP/1.1 the response is not
    // read before the request is complete.
    let (lines, responses) = mpsc::channel(limits.batch_lines.saturating_add(1));
    let edge = call.edge();
    let stream = edge.publish_stream(&principal);
    let length = content_length(&call.headers);
    let bytes = length.unwrap_or(UNKNOWN_BYTES);
    stream.limit_wait(timeout);
    let begun = stream.begin(bytes / LINE_BYTES, bytes, None).await?;
    // A small batch is admitted with its first message. A page gets that refusal in each line, because
    // older versions of the JavaScript library end their subscriptions after an error status.
    let is_small = length.is_some_and(|length| length <= SMALL_BODY);
    let wants_status = is_small && !call.headers.contains_key(header::ORIGIN);
    let (refuse_all, refused) = wants_status.then(oneshot::channel).unzip();
    let reader = Reader {
        refuse_all,
        edge: edge.clone(),
        stream,
        principal,
        limits,
        timeout,
        since: Some(edge.deps().clock.now()),
        count: 0,
        lines,
    };
    edge.deps()
        .tracker
        .without_panic_handler()
        .spawn(edge.deps().admission.task(reader.run(body, begun)));
    if let Some(refused) = refused
        && let Ok(why) = refused.await
    {
        return Err(why.into());
    }
    let metrics = edge.deps().metrics.clone();
    let headers = [
        (header::CONTENT_TYPE, NDJSON),
        (header::CACHE_CONTROL, "no-store"),
    ];
    let body = Body::from_stream(encode_results(responses, &call.context.id, metrics));
    Ok((headers, body).into_response())
}

async fn check_request(call: &Call) -> Result<(Principal, Duration), Refusal> {
    let principal = call.authenticate(None).await?;
    principal.rights.check_publisher()?;
    let timeout = call.time_left(PublishQuery::read_batch(call.query())?);
    let named = call.single_header("Content-Type")?.unwrap_or_default();
    let essence = named.split(|byte| *byte == b';').next().unwrap_or_default();
    let is = |name: &&str| essence.trim_ascii().eq_ignore_ascii_case(name.as_bytes());
    if !is(&NDJSON) && !NDJSON_ALIASES.iter().any(is) {
        let why = "the Content-Type of a batch must be application/x-ndjson";
        return Err(Refusal::new(Code::InvalidArgument, why).field("Content-Type"));
    }
    let max = call.gateway().limits().batch_bytes;
    match content_length(&call.headers) {
        Some(length) if length > max as u64 => Err(too_large(&format!("{max} bytes"))),
        _ => Ok((principal, timeout)),
    }
}

fn too_large(max: &str) -> Refusal {
    Refusal::for_publish(
        Code::PayloadTooLarge,
        format!("a batch can have at most {max}"),
    )
}

/// Reads the lines of a request and submits them.
struct Reader {
    edge: Edge,
    stream: PublishStream,
    principal: Principal,
    limits: Limits,
    timeout: Duration,
    /// When the upload began, until the first message is submitted.
    since: Option<Duration>,
    /// The number of lines so far.
    count: usize,
    lines: mpsc::Sender<Line>,
    /// Refuses the whole request. The response begins once this is dropped.
    refuse_all: Option<oneshot::Sender<Refusal>>,
}

/// Reading must stop, because the request was refused, a limit was exceeded or the response was dropped.
struct Stop;

impl Reader {
    /// Runs until the request ends, exceeds a limit or stalls. A truncated line is dropped. The
    /// client must treat lines without a result as unknown.
    async fn run(mut self, mut body: Body, mut begun: Begun) {
        let clock = self.edge.deps().clock.clone();
        let pause = self.edge.config().publish.body_timeout;
        let mut lines = Lines::new(self.limits.frame);
        let mut total = 0_usize;
        loop {
            let frame = tokio::select! {
                biased;
                frame = begun.receive(body.frame()) => frame,
                () = clock.sleep(pause) => return,
            };
            let data = match frame {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => data,
                    Err(_) => continue,
                },
                Some(Err(_)) => return,
                None => break,
            };
            total = total.saturating_add(data.len());
            lines.push(&data);
            while let Some(line) = lines.next() {
                if self.line(&line).await.is_err() {
                    return;
                }
            }
            if total > self.limits.batch_bytes {
                let max = format!("{} bytes", self.limits.batch_bytes);
                self.lines.send(Err(too_large(&max))).await.ok();
                return;
            }
        }
        if let Some(line) = lines.last() {
            self.line(&line).await.ok();
        }
    }

    async fn line(&mut self, line: &[u8]) -> Result<(), Stop> {
        let line = strip_bom(line).trim_ascii();
        if line.is_empty() {
            return Ok(());
        }
        self.count += 1;
        if self.count == 1
            && let Some(why) = explain_bad_ndjson(line)
        {
            // The whole body has the wrong format, so it gets one error instead of one per line.
            let refusal = Refusal::for_publish(Code::InvalidArgument, why).field("body");
            self.lines.send(Err(refusal)).await.ok();
            return Err(Stop);
        }
        if self.count > self.limits.batch_lines {
            let max = format!("{} lines", self.limits.batch_lines);
            self.lines.send(Err(too_large(&max))).await.ok();
            return Err(Stop);
        }
        let sent = match draft::of_line(line, &self.limits) {
            Ok(draft) => self.submit(draft).await?,
            Err(refusal) => Err(refusal),
        };
        self.lines.send(sent).await.map_err(|_| Stop)
    }

    async fn submit(&mut self, draft: Draft) -> Result<Line, Stop> {
        if let Some(since) = self.since.take() {
            // The time of the upload does not count as waiting.
            let upload = self.edge.deps().clock.now().saturating_sub(since);
            self.stream.limit_wait(self.timeout + upload);
        }
        // Lines are always in order, so that a retried line is not overtaken by later ones of its
        // topic.
        let room = self.stream.reserve_next(&draft, true).await;
        match (room, self.refuse_all.take()) {
            (Ok(room), _) => {
                let rights = &self.principal.rights;
                Ok(Ok(self.stream.submit(
                    rights,
                    room,
                    draft,
                    self.timeout,
                    true,
                )))
            }
            (Err(refusal), Some(refuse_all)) => {
                refuse_all.send(refusal).ok();
                Err(Stop)
            }
            (Err(refusal), None) => Ok(Err(refusal)),
        }
    }
}

/// Encodes the results in order, and combines those that are available into one write.
fn encode_results(
    responses: mpsc::Receiver<Line>,
    id: &RequestId,
    metrics: Arc<Metrics>,
) -> impl futures_util::Stream<Item = Result<Bytes, std::convert::Infallible>> + use<> {
    let state = (responses, None::<Line>, 0_usize, (id.clone(), metrics));
    stream::unfold(
        state,
        |(mut responses, held, mut index, context)| async move {
            let (id, metrics) = &context;
            let mut out = Vec::new();
            let mut line = match held {
                Some(line) => line,
                None => responses.recv().await?,
            };
            let held = loop {
                let result = match line {
                    Err(refusal) => Err(refusal),
                    Ok(mut published) if out.is_empty() => (&mut published).await,
                    Ok(mut published) => match (&mut published).now_or_never() {
                        Some(result) => result,
                        None => break Some(Ok(published)),
                    },
                };
                if let Err(refusal) = &result {
                    metrics.refusals.note(refusal.wire_code());
                }
                put_line(&mut out, index, result, id);
                index += 1;
                line = match responses.try_recv() {
                    Ok(line) if out.len() < WRITE_BYTES => line,
                    Ok(line) => break Some(line),
                    Err(_) => break None,
                };
            };
            Some((Ok(Bytes::from(out)), (responses, held, index, context)))
        },
    )
}

fn put_line(out: &mut Vec<u8>, index: usize, result: Result<Receipt, Refusal>, id: &RequestId) {
    match result {
        Ok(receipt) => put_batch_ack(out, index, receipt),
        Err(refusal) => {
            put_batch_error(out, index, &with_outcome(refusal), &id.base, Some(&id.text));
        }
    }
}

#[cfg(test)]
mod tests;
