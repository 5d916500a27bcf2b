//! Reads a whole request body, within limits on its size, its time and the node's memory.

use axum::body::Body;
use bytes::{Bytes, BytesMut};
use fanfare_core::code::Code;
use fanfare_core::receipt::Refusal;
use fanfare_edge::publish::Upload;
use fanfare_host::within;
use http::header::CONTENT_ENCODING;
use http_body::Body as _;
use http_body_util::BodyExt as _;

use crate::call::Call;

/// Bodies up to this size do not count against the budget, so that large ones cannot block them.
const UNCOUNTED_BYTES: usize = 64 << 10;

/// The reason why a body could not be read.
pub(crate) enum BodyError {
    Refused(Refusal),
    Incomplete,
    TimedOut,
}

/// Returns a body of at most `max` bytes.
pub(crate) async fn read(call: &Call, body: Body, max: usize) -> Result<Bytes, Refusal> {
    check_encoding(call)?;
    let invalid = |why| Refusal::new(Code::InvalidArgument, why).field("body");
    collect(call, body, max).await.map_err(|error| match error {
        BodyError::Refused(refusal) => refusal,
        BodyError::Incomplete => invalid("the body is incomplete"),
        BodyError::TimedOut => invalid("the body did not arrive within `edge.body_timeout`"),
    })
}

/// Refuses a compressed body.
pub(crate) fn check_encoding(call: &Call) -> Result<(), Refusal> {
    let encoding = call.headers.get(CONTENT_ENCODING);
    if encoding.is_none_or(|name| name.as_bytes().eq_ignore_ascii_case(b"identity")) {
        return Ok(());
    }
    let why = "request bodies must be sent without Content-Encoding";
    Err(Refusal::for_publish(Code::InvalidArgument, why).field("Content-Encoding"))
}

/// Like [`read`], for a caller that checks the encoding and renders each kind of error itself.
pub(crate) async fn collect(call: &Call, body: Body, max: usize) -> Result<Bytes, BodyError> {
    let edge = call.edge();
    let whole = concatenate(body, max, edge.publisher().upload());
    let whole = within(
        &*edge.deps().clock,
        edge.config().publish.body_timeout,
        whole,
    )
    .await;
    whole.ok_or(BodyError::TimedOut)?
}

async fn concatenate(mut body: Body, max: usize, mut upload: Upload) -> Result<Bytes, BodyError> {
    let too_large = || {
        let why = format!("the body can have at most {max} bytes");
        BodyError::Refused(Refusal::new(Code::PayloadTooLarge, why).field("body"))
    };
    if body.size_hint().lower() > max as u64 {
        return Err(too_large());
    }
    let mut whole = BytesMut::new();
    while let Some(frame) = body.frame().await {
        // Trailers are ignored.
        let Ok(piece) = frame.map_err(|_| BodyError::Incomplete)?.into_data() else {
            continue;
        };
        let size = whole.len() + piece.len();
        if size > max {
            return Err(too_large());
        }
        if size > UNCOUNTED_BYTES {
            upload.add(piece.len()).map_err(BodyError::Refused)?;
        }
        whole.extend_from_slice(&piece);
    }
    Ok(Bytes::from_owner(Counted {
        bytes: whole,
        _upload: upload,
    }))
}

/// A body that counts against the budget until it is dropped, because its request may have to wait.
struct Counted {
    bytes: BytesMut,
    _upload: Upload,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests;
