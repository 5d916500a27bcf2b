//! `POST /v1/publish`: publishes the request body as one message.

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use bytes::{Bytes, BytesMut};
use fanfare_core::code::{Code, Outcome};
use fanfare_core::grant::Act;
use fanfare_core::receipt::{Receipt, Refusal};
use fanfare_edge::publish::{Begun, SMALL_BODY, Upload};
use fanfare_protocol::header::{KEY, KEY_AGE};
use fanfare_protocol::json::ack::FullAck;
use fanfare_protocol::json::draft::{self, DraftHeaders};
use fanfare_protocol::query::PublishQuery;
use http::{HeaderMap, HeaderValue, StatusCode, header};
use http_body_util::{BodyExt as _, LengthLimitError, Limited};

use crate::body::check_encoding;
use crate::call::Call;
use crate::problem::{problem, response, with_status};
use crate::route::{Rejection, Route};
use crate::router::Routes;

pub(super) fn add_routes(routes: &mut Routes) {
    let route = Route {
        frequent: true,
        ..route()
    };
    routes.add("/v1/publish", route.for_console(), publish);
}

/// Returns the policy of the routes that publish. Their errors always state an outcome.
pub(super) fn route() -> Route {
    Route {
        render_error: |request, refusal| problem(&with_outcome(refusal.clone()), request.id),
        ..Route::post()
    }
}

async fn publish(call: Call, body: Body) -> Result<Response, Rejection> {
    let edge = call.edge();
    let principal = call.authenticate(None).await?;
    let query = PublishQuery::read(call.query())?;
    // A client without permission is refused for that, whatever the size of its body.
    principal.rights.check(Act::Publish, &query.topic)?;
    if let Some(response) = reject_encoding(&call) {
        return Ok(response);
    }
    let headers = DraftHeaders {
        content_type: call.single_header("Content-Type")?,
        key: call.single_header(KEY)?,
        key_age: call.single_header(KEY_AGE)?,
    };
    let mut limits = call.gateway().limits();
    let length = content_length(&call.headers);
    let publisher = edge.publisher();
    let limit = publisher.payload_limit_for(&query.topic, length.unwrap_or(u64::MAX));
    limits.payload = usize::try_from(limit).unwrap_or(usize::MAX);
    if length.is_some_and(|size| size > limit) {
        return Err(too_large(limits.payload).into());
    }
    let stream = edge.publish_stream(&principal);
    let timeout = call.time_left(query.timeout);
    stream.limit_wait(timeout);
    let mut begun = stream
        .begin(1, length.unwrap_or(0), Some(&query.topic))
        .await?;
    let mut upload = publisher.upload();
    let payload = tokio::select! {
        biased;
        payload = collect(body, limits.payload, &mut begun, &mut upload) => payload?,
        // The block delays setting the timer until the body has to be awaited.
        () = async { edge.deps().clock.sleep(edge.config().publish.body_timeout).await } => {
            return Ok(StatusCode::REQUEST_TIMEOUT.into_response());
        }
    };
    let Some(payload) = payload else {
        return Ok(StatusCode::BAD_REQUEST.into_response());
    };
    let draft = draft::of_request(query, headers, payload, &limits)?;
    // The timeout starts only now, so that it does not include the upload.
    let published = stream
        .submit_only(&principal.rights, draft, timeout)
        .await?;
    drop((begun, upload));
    Ok(acked(published.await?))
}

/// Reads the whole body, or returns `None` if it was cut off.
///
/// Memory is reserved as the data arrives, and not by `Content-Length`, so that a client that sends
/// nothing cannot block others.
async fn collect(
    body: Body,
    limit: usize,
    begun: &mut Begun,
    upload: &mut Upload,
) -> Result<Option<Bytes>, Refusal> {
    let mut body = Limited::new(body, limit);
    let mut whole = Bytes::new();
    while let Some(frame) = begun.receive(body.frame()).await {
        let frame = match frame {
            Ok(frame) => frame,
            Err(why) if why.is::<LengthLimitError>() => return Err(too_large(limit)),
            Err(_) => return Ok(None),
        };
        // Trailers are ignored.
        let Ok(piece) = frame.into_data() else {
            continue;
        };
        if (whole.len() + piece.len()) as u64 > SMALL_BODY {
            upload.add(piece.len())?;
        }
        if whole.is_empty() {
            whole = piece;
        } else {
            // This does not copy if the buffer is not shared.
            let mut longer = BytesMut::from(whole);
            longer.extend_from_slice(&piece);
            whole = longer.freeze();
        }
    }
    Ok(Some(whole))
}

fn too_large(limit: usize) -> Refusal {
    let why = format!("a payload can have at most {limit} bytes");
    Refusal::for_publish(Code::PayloadTooLarge, why).field("body")
}

/// Returns 200 with the position, or 202 for ack `none`.
fn acked(receipt: Receipt) -> Response {
    let status = match receipt.position {
        Some(_) => StatusCode::OK,
        None => StatusCode::ACCEPTED,
    };
    let mut body = Vec::with_capacity(160);
    FullAck::from(receipt).put(&mut body);
    body.push(b'\n');
    let mut response = response(status, body.into());
    let headers = response.headers_mut();
    headers.insert(
        header::CONTENT_TYPE,
        const { HeaderValue::from_static("application/json") },
    );
    headers.insert(
        header::CACHE_CONTROL,
        const { HeaderValue::from_static("no-store") },
    );
    response
}

/// Marks a refusal that has no outcome yet as `not_placed`.
pub(super) fn with_outcome(refusal: Refusal) -> Refusal {
    match refusal.outcome {
        Outcome::None => refusal.as_publish(),
        Outcome::NotPlaced | Outcome::Unknown => refusal,
    }
}

/// Returns a 415 response if the request body is compressed.
pub(super) fn reject_encoding(call: &Call) -> Option<Response> {
    let refusal = check_encoding(call).err()?;
    let status = StatusCode::UNSUPPORTED_MEDIA_TYPE;
    Some(with_status(&refusal, status, &call.context.id))
}

pub(super) fn content_length(headers: &HeaderMap) -> Option<u64> {
    headers
        .get(header::CONTENT_LENGTH)?
        .to_str()
        .ok()?
        .parse()
        .ok()
}

#[cfg(test)]
mod tests;
