//! The ways to read: WebSocket, SSE, poll, NDJSON tail, gRPC. Each gets a request that is already
//! parsed and authenticated; routes, parameters, credentials and problems are not in here.
//!
//! `query.cursor` holds what the client presented: of a topic, `Last-Event-ID` before `cursor=`.

pub(crate) mod grpc;
pub(crate) mod poll;
pub(crate) mod sse;
pub(crate) mod tail;
pub(crate) mod wait;
pub(crate) mod ws;

#[cfg(test)]
mod tests;

use fanfare_core::cursor::Cursor;
use fanfare_core::gap::Since;
use fanfare_core::name::TopicName;
use fanfare_protocol::query::ReadQuery;

use crate::session::attach::AttachRequest;

/// Where a client stands that presents a cursor.
fn presented(query: &ReadQuery, topic: &TopicName) -> Option<Since> {
    let processed = query.cursor.as_ref()?.get(topic)?;
    Some(Since::After(processed))
}

/// What a stream wants of its topics, and the cursor of those that were presented. A position in the cursor
/// wins over `from`.
fn wanted(query: &ReadQuery) -> (Cursor, Vec<AttachRequest>) {
    let mut cursor = Cursor::default();
    let request = |(topic, from): (&TopicName, Option<Since>)| {
        let at = presented(query, topic);
        if let Some(Since::After(at)) = at {
            cursor.set(topic.hash64(), at);
        }
        let since = at.or(from).unwrap_or(Since::Latest);
        AttachRequest::stream(topic.clone(), since, query.min_position)
    };
    let requests = query.starts().map(request).collect();
    (cursor, requests)
}
