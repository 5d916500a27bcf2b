//! The JSON body of a poll, its `ETag`, and the URL of the next one (protocol section 6).

use fanfare_types::gap::Item;
use fanfare_types::limit::MAX_TOPICS;
use fanfare_types::name::{BadTopicName, TopicName};
use fanfare_types::seek::StartAt;
use xxhash_rust::xxh3::xxh3_64;

use crate::json::server_frame::{Subscribed, read_items};
use crate::json::{
    InvalidMember, Malformed, Members, Received, put_item, put_list, put_number, put_plain,
    put_string, put_string_field,
};
use crate::query::{BodyFormat, ReadQuery, put_encoded};

/// Appends the body of a poll's response. `more` is true if a limit has cut it short.
pub fn put_body(
    out: &mut Vec<u8>,
    topics: &[Subscribed],
    items: &[Item],
    more: bool,
    cursor: &str,
) {
    put_topics(out, topics);
    put_list(out, "items", items, put_item);
    put_end(out, more, cursor);
}

/// Appends the beginning of a body.
pub(crate) fn put_topics(out: &mut Vec<u8>, topics: &[Subscribed]) {
    out.extend_from_slice(b"{\"topics\":{");
    for row in topics {
        if out.last() != Some(&b'{') {
            out.push(b',');
        }
        put_string(out, row.topic.as_str());
        out.extend_from_slice(b":{");
        row.put_response(out);
        out.push(b'}');
    }
    out.push(b'}');
}

/// Appends what follows the items of a body.
pub(crate) fn put_end(out: &mut Vec<u8>, more: bool, cursor: &str) {
    put_number(out, "more", more);
    put_string_field(out, "cursor", cursor);
    out.push(b'}');
}

/// The body of a poll's response, as a client received it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PollBody {
    /// Where reading began in each topic. These have no cursors.
    pub topics: Vec<Subscribed>,
    pub items: Vec<Received>,
    /// True if the client should poll again immediately.
    pub more: bool,
    /// The cursor after the last item.
    pub cursor: String,
}

impl PollBody {
    /// Reads the body of a response with status 200.
    pub fn read(json: &[u8]) -> Result<Self, Malformed> {
        let mut members = Members::read(json).ok_or(Malformed::NotAnObject)?;
        Ok(Self {
            topics: read_topics(&mut members)?,
            items: read_items(&mut members)?,
            more: members.flag("more")?,
            cursor: members.need_text("cursor")?.into(),
        })
    }
}

/// Takes the member `topics`.
pub(crate) fn read_topics(members: &mut Members<'_>) -> Result<Vec<Subscribed>, Malformed> {
    let mut topics = Vec::new();
    if let Some(raw) = members.raw("topics") {
        let rows = Members::read_up_to(raw.as_bytes(), MAX_TOPICS);
        let rows = rows.ok_or_else(|| InvalidMember::new("topics", "must be an object"))?;
        for (name, raw) in rows.into_rows() {
            topics.push(read_topic(&name, raw)?);
        }
    }
    Ok(topics)
}

fn read_topic(name: &str, raw: &str) -> Result<Subscribed, Malformed> {
    let wrong = |why: String| InvalidMember::new("topics", why);
    let mut row = Members::read(raw.as_bytes())
        .ok_or_else(|| wrong("the value of a topic must be an object".to_owned()))?;
    let topic = name
        .parse::<TopicName>()
        .map_err(|why: BadTopicName| wrong(why.to_string()))?;
    Ok(Subscribed::of_members(None, topic, &mut row)?)
}

/// Returns the weak `ETag` of a response that ends at `cursor`.
pub fn etag(format: BodyFormat, cursor: &str) -> String {
    let letter = match format {
        BodyFormat::Json => 'j',
        BodyFormat::Html => 'h',
    };
    format!("W/\"{letter}-{:016x}\"", xxh3_64(cursor.as_bytes()))
}

/// Returns true if `If-None-Match` contains `etag`, by weak comparison. `*` matches every tag (RFC
/// 9110, 13.1.2). A compressing proxy may have appended a suffix such as `-gzip`.
pub fn etag_matches(if_none_match: &str, etag: &str) -> bool {
    fn opaque(tag: &str) -> Option<&str> {
        let quoted = tag.strip_prefix("W/").unwrap_or(tag);
        quoted.strip_prefix('"')?.strip_suffix('"')
    }
    if if_none_match.trim() == "*" {
        return true;
    }
    let wanted = opaque(etag).unwrap_or(etag);
    let mut tags = if_none_match
        .split(',')
        .filter_map(|tag| opaque(tag.trim()));
    tags.any(|tag| {
        let rest = tag.strip_prefix(wanted);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['-', ';']))
    })
}

/// Returns the URL of the next poll, below the path prefix `base`. It never contains credentials.
///
/// Parameters are in canonical order and defaults are omitted, so that caches can combine requests.
/// Without a `cursor`, the next poll starts where this one would have.
pub fn next_url(base: &str, query: &ReadQuery, cursor: Option<&str>) -> String {
    let mut out = Vec::new();
    put_plain(&mut out, base);
    put_plain(&mut out, "/v1/poll");
    let mut starts: Vec<(&TopicName, Option<StartAt>)> = query.starts().collect();
    starts.sort_unstable_by_key(|(topic, _)| *topic);
    let mut mark = '?';
    let mut put = |name: &str, value: &str| {
        put_plain(&mut out, format_args!("{mark}{name}="));
        put_encoded(&mut out, value);
        mark = '&';
    };
    for (topic, _) in &starts {
        put("topic", topic.as_str());
    }
    for pattern in &query.patterns {
        put("pattern", pattern.as_str());
    }
    query.joins.put(&mut put);
    if query.format == BodyFormat::Html {
        put("format", "html");
    }
    if query.limit != ReadQuery::LIMIT {
        put("limit", &query.limit.to_string());
    }
    if !query.wait.is_zero() {
        put("wait", &query.wait.as_secs().to_string());
    }
    if let Some(follow) = query.follow {
        put("follow", &follow.as_secs().to_string());
    }
    match cursor {
        Some("") => {}
        Some(cursor) => put("cursor", cursor),
        None => {
            // A single `from` for all topics is not repeated.
            let from = starts.iter().filter_map(|(_, from)| *from);
            for from in from.take(query.from.len()) {
                put("from", &crate::start::format(from));
            }
            if let Some(least) = query.min_position {
                put("min_position", &least.to_string());
            }
        }
    }
    // Everything in it is ASCII.
    String::from_utf8(out).unwrap_or_default()
}

/// Returns the value of the `Link` header for the next poll.
pub fn link(url: &str) -> String {
    format!("<{url}>; rel=\"next\"")
}

#[cfg(test)]
mod tests;
