//! NDJSON tail: a line for each item.

use axum::response::Response;
use fanfare_core::receipt::Refusal;
use fanfare_http::ResponseChannel;
use fanfare_protocol::ndjson;
use fanfare_protocol::query::ReadQuery;
use fanfare_protocol::run::Carrier;

use super::sse::{stream, streamed};
use crate::auth::Bearer;
use crate::session::body::BodyWire;
use crate::sessions::Sessions;

/// Opens a stream of lines; `Err` has a status of its own. `bearer` has not been asked for the
/// topics yet.
pub(crate) async fn serve(
    sessions: &Sessions,
    query: ReadQuery,
    bearer: Bearer,
    way: ResponseChannel,
) -> Result<Response, Refusal> {
    let wire = BodyWire::new(Carrier::Tail, way.socket(), &[]);
    let body = stream(sessions, query, bearer, way, wire).await?;
    Ok(streamed(body, ndjson::CONTENT_TYPE))
}
