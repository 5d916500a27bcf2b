//! How a poll's answer is written: JSON or HTML, with the headers that let caches help.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use fanfare_core::gap::Item;
use fanfare_core::grant::{Act, Rights};
use fanfare_core::receipt::Refusal;
use fanfare_protocol::html;
use fanfare_protocol::json::problem;
use fanfare_protocol::json::server_frame::Subscribed;
use fanfare_protocol::poll::{etag, etag_matches, link, next_url, put_body};
use fanfare_protocol::query::{BodyFormat, ReadQuery};
use http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, HeaderName, LINK, RETRY_AFTER,
    VARY, WWW_AUTHENTICATE,
};
use http::{HeaderMap, HeaderValue, StatusCode};

use crate::answers::{Encoded, Found};
use crate::cors::Shared;
use crate::sessions::Sessions;

/// Most headers of an answer.
const HEADERS: usize = 16;

/// The answer to a poll.
pub(super) fn respond(
    sessions: &Sessions,
    query: &ReadQuery,
    found: &Found,
    seen: Option<&str>,
) -> Response {
    let html = query.format == BodyFormat::Html;
    let presented = query.cursor.as_ref().filter(|_| html);
    let presented = presented.map(ToString::to_string);
    // A page that follows comes back with the cursor of its poller: where that moved though nothing
    // came, of a topic that does not exist yet, the old one would grow too old.
    let moved = query.follow.is_some() && presented.as_ref() != Some(&found.cursor);
    let unchanged =
        html && presented.is_some() && !moved && query.wait.is_zero() && found.items.is_empty();
    let has_it = |seen| etag_matches(seen, &etag(query.format, &found.cursor));
    let status = if unchanged {
        // htmx swaps nothing and polls on.
        Some(StatusCode::NO_CONTENT)
    } else if seen.is_some_and(has_it) {
        Some(StatusCode::NOT_MODIFIED)
    } else {
        None
    };
    let encode = || encode(sessions, query, found, status.is_none());
    let answer = match status {
        Some(_) => Arc::new(encode()),
        None => sessions.answers().of(query, found, encode),
    };
    // Of an answer to HEAD the router keeps the length alone.
    let mut response = Response::new(Body::from(answer.body.clone()));
    // With those that the router adds, and without growing.
    *response.headers_mut() = HeaderMap::with_capacity(HEADERS);
    match status {
        Some(status) => *response.status_mut() = status,
        None => {
            let content_type = answer.content_type.clone();
            response.headers_mut().insert(CONTENT_TYPE, content_type);
        }
    }
    let headers = response.headers_mut();
    if html {
        let policy = HeaderValue::from_static(html::SECURITY_POLICY);
        headers.insert(CONTENT_SECURITY_POLICY, policy);
    }
    headers.insert(ETAG, answer.tag.clone());
    headers.insert(LINK, answer.link.clone());
    headers.insert(CACHE_CONTROL, answer.cache.clone());
    match &answer.vary {
        Some(vary) => {
            headers.insert(VARY, vary.clone());
        }
        None => {
            response.extensions_mut().insert(Shared);
        }
    }
    response
}

/// `whole`: with its body.
fn encode(sessions: &Sessions, query: &ReadQuery, found: &Found, whole: bool) -> Encoded {
    let base = &sessions.state.config.base_path;
    let next = next_url(base, query, Some(&found.cursor));
    let (content_type, body) = match (whole, query.format) {
        (false, _) => ("", Vec::new()),
        (true, BodyFormat::Html) => (html::CONTENT_TYPE, page(query, found, &next)),
        (true, BodyFormat::Json) => json(found),
    };
    let (cache, vary) = caching(sessions, query, found);
    Encoded {
        content_type: HeaderValue::from_static(content_type),
        body: body.into(),
        tag: value(etag(query.format, &found.cursor)),
        link: value(link(&next)),
        cache: value(cache),
        vary: vary.map(HeaderValue::from_static),
    }
}

/// All that is put into headers here is ASCII.
fn value(text: String) -> HeaderValue {
    HeaderValue::try_from(text).unwrap_or_else(|_| HeaderValue::from_static(""))
}

fn json(found: &Found) -> (&'static str, Vec<u8>) {
    let rows = found.attached.iter();
    let topics: Vec<_> = rows
        .map(|row| Subscribed::new(None, row.topic.clone(), &row.resumed, None))
        .collect();
    let items: Vec<Item> = found.items.iter().map(|(item, _)| item.clone()).collect();
    let mut out = Vec::new();
    put_body(&mut out, &topics, &items, found.more, &found.cursor);
    out.push(b'\n');
    ("application/json", out)
}

fn page(query: &ReadQuery, found: &Found, next: &str) -> Vec<u8> {
    let mut out = Vec::new();
    for (item, rule) in &found.items {
        html::put_item(&mut out, item, *rule);
    }
    if let Some(follow) = query.follow {
        html::put_poller(&mut out, next, follow, query.wait);
    }
    out
}

/// `Cache-Control` and `Vary`, which an answer for everybody has not: many caches do not mind it, and
/// some keep nothing that has it. Public or not depends on the URL alone, never on who asks.
fn caching(
    sessions: &Sessions,
    query: &ReadQuery,
    found: &Found,
) -> (String, Option<&'static str>) {
    const PRIVATE: Option<&str> = Some("Accept, Origin, Authorization, Cookie");
    // A cache that answers for a node would keep a member from it.
    if query.min_position.is_some() || !query.joins.joins.is_empty() {
        return ("no-store".to_owned(), PRIVATE);
    }
    let state = &sessions.state;
    let anonymous = state.access.rights(None);
    let all = |rights: &Rights| {
        let mut topics = query.topics.iter();
        topics.all(|topic| rights.grants.may(Act::Read, topic))
    };
    match state.config.public_polls {
        Some(seconds) if !query.by_accept && anonymous.is_ok_and(|rights| all(&rights)) => {
            if found.items.is_empty() && !query.wait.is_zero() {
                // Cached, it would spin clients.
                return ("no-store".to_owned(), Some("Accept, Origin"));
            }
            (format!("public, max-age={seconds}"), None)
        }
        Some(_) | None => ("private, no-cache".to_owned(), PRIVATE),
    }
}

/// How a page asks again after a refusal.
pub(crate) struct Poller {
    pub(crate) url: String,
    pub(crate) follow: Duration,
    /// The element that has asked will ask again, if it is not replaced.
    pub(crate) goes_on: bool,
}

impl Poller {
    /// Of a poll with `follow`.
    pub(crate) fn of(base: &str, query: &ReadQuery) -> Option<Self> {
        let cursor = query.cursor.as_ref().map(ToString::to_string);
        Some(Self {
            follow: query.follow?,
            url: next_url(base, query, cursor.as_deref()),
            goes_on: cursor.is_some(),
        })
    }
}

/// A refusal as HTML. `follows` is true if the request asked for `follow`, well or badly.
pub(crate) fn refused(poller: Option<Poller>, follows: bool, refusal: &Refusal) -> Response {
    let status = StatusCode::from_u16(problem::status(refusal));
    let status = status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let mut out = Vec::new();
    let status = match poller {
        Some(poller) if refusal.may_pass() => {
            // Not at once, as after the end of a long poll: that would be a storm.
            html::put_poller(&mut out, &poller.url, poller.follow, Duration::ZERO);
            match poller.goes_on {
                true => status,
                // The page's own element asks only once, and htmx 2 swaps only 2xx.
                false => StatusCode::OK,
            }
        }
        // htmx 2 swaps only 2xx: without a poller in place of the old one, polling ends.
        _ if follows => {
            html::put_error(&mut out, refusal);
            StatusCode::OK
        }
        _ => {
            html::put_error(&mut out, refusal);
            status
        }
    };
    let mut response = Response::new(Body::from(out));
    *response.status_mut() = status;
    put(&mut response, CONTENT_TYPE, html::CONTENT_TYPE);
    put(
        &mut response,
        CONTENT_SECURITY_POLICY,
        html::SECURITY_POLICY,
    );
    put(&mut response, CACHE_CONTROL, "no-store");
    if status == StatusCode::UNAUTHORIZED {
        put(&mut response, WWW_AUTHENTICATE, "Bearer");
    }
    if let Some(ms) = refusal.retry_after_ms {
        put(&mut response, RETRY_AFTER, &ms.div_ceil(1_000).to_string());
    }
    response
}

/// Sets a header. What cannot stand in one is left out: all that is put here is ASCII.
fn put(response: &mut Response, name: HeaderName, value: &str) {
    if let Ok(value) = HeaderValue::try_from(value) {
        response.headers_mut().insert(name, value);
    }
}
