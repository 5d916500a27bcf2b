//! Writes the response to a poll as JSON or HTML, with the headers that let HTTP caches help.

use std::sync::Arc;

use axum::body::Body;
use axum::response::Response;
use fanfare_core::gap::Item;
use fanfare_edge::fetch::FetchResult;
use fanfare_protocol::html;
use fanfare_protocol::json::server_frame::Subscribed;
use fanfare_protocol::pattern::{PatternGap, put_poll_body};
use fanfare_protocol::poll::{etag, etag_matches, link, next_url, put_body};
use fanfare_protocol::query::{BodyFormat, ReadQuery};
use http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, LINK, VARY};
use http::{HeaderMap, HeaderValue, StatusCode};

use super::cache::{Encoded, ResponseCache};
use crate::Gateway;
use crate::middleware::origin::Shared;
use crate::v1::encode::{pattern_gap, pattern_subscribed};

/// An upper bound on the number of headers in a response.
const HEADERS: usize = 16;

/// Returns the response to a poll.
pub(super) fn respond(
    gateway: &Gateway,
    cache: &ResponseCache,
    query: &ReadQuery,
    found: &FetchResult,
    if_none_match: Option<&str>,
) -> Response {
    let html = query.format == BodyFormat::Html;
    let presented = query.cursor.as_ref().filter(|_| html);
    let presented = presented.map(ToString::to_string);
    // The cursor of a topic that does not exist yet advances without items. A page must get a new
    // poller then, or its old cursor would expire.
    let moved = query.follow.is_some() && presented.as_ref() != Some(&found.cursor);
    let unchanged = html
        && presented.is_some()
        && !moved
        && query.wait.is_zero()
        && found.items.is_empty()
        && found.pattern_gaps.is_empty();
    let has_it = |if_none_match| etag_matches(if_none_match, &entity_tag(query, found));
    let status = if unchanged {
        // htmx swaps nothing and keeps polling.
        Some(StatusCode::NO_CONTENT)
    } else if if_none_match.is_some_and(has_it) {
        Some(StatusCode::NOT_MODIFIED)
    } else {
        None
    };
    let encode = || encode(gateway, query, found, status.is_none());
    let answer = match status {
        Some(_) => Arc::new(encode()),
        None => cache.get_or_encode(query, found, encode),
    };
    // For HEAD, the router removes the body and keeps its length.
    let mut response = Response::new(Body::from(answer.body.clone()));
    // This leaves room for the headers that the middleware adds.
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

/// Returns the `ETag`. A deletion changes it, or a cache would confirm its copy of the message
/// (C36).
pub(super) fn entity_tag(query: &ReadQuery, found: &FetchResult) -> String {
    let deletions = found.topics.iter().map(|row| row.resumed.last_deletion);
    // A pattern has no last deletion, but each deleted message leaves a gap in the page.
    let matches = found
        .items
        .iter()
        .take_while(|_| !found.patterns.is_empty());
    let gaps = matches
        .filter(|(item, _)| matches!(item, Item::Gap(..)))
        .count()
        + found.pattern_gaps.len();
    match deletions.fold(gaps as u64, u64::wrapping_add) {
        0 => etag(query.format, &found.cursor),
        deletions => etag(query.format, &format!("{} {deletions}", found.cursor)),
    }
}

/// Encodes the headers, and the body if `whole` is true.
fn encode(gateway: &Gateway, query: &ReadQuery, found: &FetchResult, whole: bool) -> Encoded {
    let base = &gateway.config().base_path;
    let next = next_url(base, query, Some(&found.cursor));
    let (content_type, body) = match (whole, query.format) {
        (false, _) => ("", Vec::new()),
        (true, BodyFormat::Html) => (html::CONTENT_TYPE, page(query, found, &next)),
        (true, BodyFormat::Json) => json(found),
    };
    let (cache, vary) = caching(gateway, query, found);
    Encoded {
        content_type: HeaderValue::from_static(content_type),
        body: body.into(),
        tag: value(entity_tag(query, found)),
        link: value(link(&next)),
        cache: value(cache),
        vary: vary.map(HeaderValue::from_static),
    }
}

/// Converts a header value, which is always ASCII here.
fn value(text: String) -> HeaderValue {
    HeaderValue::try_from(text).unwrap_or_else(|_| HeaderValue::from_static(""))
}

fn json(found: &FetchResult) -> (&'static str, Vec<u8>) {
    let rows = found.topics.iter();
    let topics: Vec<_> = rows
        .map(|row| Subscribed::new(None, row.topic.clone(), &row.resumed, None))
        .collect();
    let items: Vec<Item> = found.items.iter().map(|(item, _)| item.clone()).collect();
    let mut out = Vec::new();
    if found.patterns.is_empty() {
        put_body(&mut out, &topics, &items, found.more, &found.cursor);
    } else {
        let starts = found.patterns.iter().cloned();
        let patterns: Vec<_> = starts
            .map(|start| pattern_subscribed(None, start, None))
            .collect();
        let gaps: Vec<_> = pattern_gaps(found).collect();
        put_poll_body(
            &mut out,
            &topics,
            &patterns,
            &gaps,
            &items,
            found.more,
            &found.cursor,
        );
    }
    out.push(b'\n');
    ("application/json", out)
}

fn pattern_gaps(found: &FetchResult) -> impl Iterator<Item = PatternGap> {
    let gaps = found.pattern_gaps.iter();
    gaps.map(|(pattern, reason)| pattern_gap(pattern, *reason))
}

fn page(query: &ReadQuery, found: &FetchResult, next: &str) -> Vec<u8> {
    let mut out = Vec::new();
    pattern_gaps(found).for_each(|gap| gap.put_html(&mut out));
    for (item, rule) in &found.items {
        html::put_item(&mut out, item, *rule);
    }
    if let Some(follow) = query.follow {
        html::put_poller(&mut out, next, follow, query.wait, b"");
    }
    out
}

/// Returns `Cache-Control` and `Vary`. Whether a response is public depends only on its URL.
///
/// A public response has no `Vary`, because many caches ignore that header and some refuse to store
/// a response that has it.
fn caching(
    gateway: &Gateway,
    query: &ReadQuery,
    found: &FetchResult,
) -> (String, Option<&'static str>) {
    const PRIVATE: Option<&str> = Some("Accept, Origin, Authorization, Cookie");
    // The node must see each of these requests, to renew a membership or to wait for the position.
    if query.min_position.is_some() || !query.joins.joins.is_empty() {
        return ("no-store".to_owned(), PRIVATE);
    }
    let access = gateway.edge().access();
    let is_public = || query.topics.iter().all(|topic| access.is_public(topic));
    match gateway.config().public_polls {
        Some(seconds) if !query.by_accept && query.patterns.is_empty() && is_public() => {
            if found.items.is_empty() && !query.wait.is_zero() {
                // A cached empty response would make long polls return at once, in a tight loop.
                return ("no-store".to_owned(), Some("Accept, Origin"));
            }
            (format!("public, max-age={seconds}"), None)
        }
        Some(_) | None => ("private, no-cache".to_owned(), PRIVATE),
    }
}
