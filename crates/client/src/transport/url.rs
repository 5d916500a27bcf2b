//! Builds the requests for SSE, tail and polls.

use std::time::Duration;

use bytes::Bytes;
use fanfare_protocol::query::put_encoded;
use fanfare_protocol::{ndjson, sse, start};
use http::{Request, header};
use http_body_util::Full;

use super::{SessionRequest, malformed};
use crate::http::authorized;
use crate::server_error::Ending;

/// The number of seconds for which a member stays after a poll. It leaves time for the next poll to
/// fail, and for trying other nodes.
const STAY_SECS: &str = "20";

/// The number of items in a poll of a pattern, which also limits the size of a saved progress.
const PATTERN_LIMIT: &str = "250";

/// A route, with its own parameters.
#[derive(Clone, Copy, Debug)]
pub(super) enum Route {
    Sse,
    Tail,
    Poll { wait: Duration },
}

/// Returns the path and query. The node applies `from` only to topics that the cursor lacks.
fn path(route: Route, wanted: &SessionRequest) -> String {
    let mut out = match route {
        Route::Sse => b"/v1/sse".to_vec(),
        Route::Tail => b"/v1/tail".to_vec(),
        Route::Poll { .. } => b"/v1/poll".to_vec(),
    };
    let mut mark = b'?';
    let mut put = |name: &str, value: &str| {
        out.push(mark);
        out.extend_from_slice(name.as_bytes());
        out.push(b'=');
        put_encoded(&mut out, value);
        mark = b'&';
    };
    for (topic, _) in &wanted.topics {
        put("topic", topic.as_str());
    }
    if let Some(pattern) = &wanted.pattern {
        put("pattern", pattern.as_str());
        if let Route::Poll { .. } = route {
            put("limit", PATTERN_LIMIT);
        }
    }
    if let Some(join) = &wanted.join {
        put("join", join.topic.as_str());
        if let Some(member) = &join.member {
            put("member", member.as_str());
        }
        if join.guest {
            put("guest", "true");
        }
        if let Some(data) = &join.data {
            put("data", data.as_str());
        }
        if join.data_age_ms > 0 {
            put("data_age_ms", &join.data_age_ms.to_string());
        }
        if let Some(ms) = join.data_set_ms {
            put("_data_set", &ms.to_string());
        }
        if let Route::Poll { .. } = route {
            put("stay", STAY_SECS);
        }
    }
    // `from` appears either once for all topics, or once for each in the same order.
    let mut froms = wanted.topics.iter().map(|(_, since)| since);
    let first = froms.next();
    let same = froms.clone().all(|since| Some(since) == first);
    for since in first.into_iter().chain(froms.filter(|_| !same)) {
        put("from", &start::format(*since));
    }
    match route {
        Route::Sse | Route::Tail => put("heartbeat", &wanted.heartbeat.as_secs().to_string()),
        Route::Poll { wait } if !wait.is_zero() => put("wait", &wait.as_secs().to_string()),
        Route::Poll { .. } => {}
    }
    if let Some(cursor) = &wanted.cursor {
        put("cursor", cursor);
    }
    // Percent-encoding leaves only ASCII.
    String::from_utf8(out).unwrap_or_default()
}

/// Builds the request for a route.
pub(super) fn get(route: Route, wanted: &SessionRequest) -> Result<Request<Full<Bytes>>, Ending> {
    let accept = match route {
        Route::Sse => sse::CONTENT_TYPE,
        Route::Tail => ndjson::CONTENT_TYPE,
        Route::Poll { .. } => "application/json",
    };
    let request = Request::get(path(route, wanted)).header(header::ACCEPT, accept);
    let request = authorized(request, wanted.authorization.as_deref())?;
    request.body(Full::default()).map_err(malformed)
}

#[cfg(test)]
mod tests;
