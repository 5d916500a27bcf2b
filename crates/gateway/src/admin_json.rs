//! The JSON of the admin routes. The command line prints the same objects, and rules files have the
//! same keys and values.

mod rules;

use std::time::{Duration, UNIX_EPOCH};

use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_rpc::hooks::HookRow;
use fanfare_rpc::keys::RevocationRow;
use fanfare_rpc::roster::SessionInfo;
use fanfare_rpc::trace::TraceEntry;
use serde_json::{Value, json};

pub use rules::{rules, set_rule};

/// Formats Unix milliseconds as in RFC 3339.
pub fn time(wall_ms: u64) -> String {
    const END_OF_9999: u64 = 253_402_300_799_999;
    let time = UNIX_EPOCH + Duration::from_millis(wall_ms.min(END_OF_9999));
    humantime::format_rfc3339_millis(time).to_string()
}

/// Describes a session on the node with this name.
pub fn session(node: &str, info: &SessionInfo) -> Value {
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let topics = info.topics.iter().map(|topic| {
        json!({
            "topic": topic.topic.as_str(),
            "position": topic.position.to_string(),
            "lag": topic.lag,
        })
    });
    json!({
        "session": info.session,
        "node": node,
        "node_id": info.node.0,
        "transport": info.transport,
        "subject": info.subject,
        "topics": topics.collect::<Value>(),
        "topic_count": info.topic_count,
        "patterns": info.patterns,
        "lag": info.lag,
        "waiting_bytes": info.waiting_bytes,
        "delivered": info.delivered,
        "age_ms": millis(info.age),
        "address": info.address,
        "agent": info.agent,
        "name": info.name,
        "joins": info.joins.iter().map(TopicName::as_str).collect::<Value>(),
        "quiet_ms": info.quiet.map(millis),
    })
}

/// Describes a webhook and its backlog.
pub fn hook(row: &HookRow) -> Value {
    let mut hook = json!({
        "name": row.name,
        "url": row.url,
        "topics": row.topics.iter().map(TopicPattern::as_str).collect::<Value>(),
        "presence": row.presence.iter().map(TopicPattern::as_str).collect::<Value>(),
        "state": row.state.as_str(),
        "lag": row.lag,
        "oldest_ms": row.oldest_ms,
        "missed": row.missed,
        "last_error": row.last_error,
        "made_ms": row.made.as_ref().map(|stamp| stamp.wall_ms),
        "made_by": row.made.as_ref().map(|stamp| &stamp.by),
        "changed_ms": row.changed.as_ref().map(|stamp| stamp.wall_ms),
        "changed_by": row.changed.as_ref().map(|stamp| &stamp.by),
    });
    if !row.blocked.is_empty() {
        hook["blocked"] = Value::from_iter(row.blocked.iter().map(|one| {
            json!({
                "topic": one.topic.as_str(),
                "position": one.position.to_string(),
                "failing_ms": one.failing_ms,
                "error": one.error,
            })
        }));
    }
    hook
}

/// Describes the revocation of a subject.
pub fn revocation(row: &RevocationRow) -> Value {
    json!({
        "subject": row.subject,
        "revoked_ms": row.revoked_ms,
        "ends_ms": row.ends_ms,
        "limited": row.limited,
    })
}

/// Describes an event of a trace, without the members that do not apply to it.
pub fn event(subject: &str, TraceEntry { node, event }: &TraceEntry) -> Value {
    let positions = event.positions.iter();
    let positions: Value = positions
        .map(|(topic, at)| (topic.clone(), at.to_string()))
        .collect();
    let is_repeated = event.count > 1;
    without_nulls(json!({
        "time": time(event.time_ms),
        "node": node,
        "kind": event.kind.as_str(),
        "subject": subject,
        "session": event.session,
        "transport": event.transport,
        "address": event.address,
        "client": event.client,
        "topic": event.topic,
        "position": event.position.map(|position| position.to_string()),
        "code": event.code,
        "detail": event.detail,
        "positions": (!event.positions.is_empty()).then_some(positions),
        "count": is_repeated.then_some(event.count),
        "last_time": is_repeated.then(|| time(event.last_ms)),
    }))
}

fn without_nulls(mut object: Value) -> Value {
    if let Some(members) = object.as_object_mut() {
        members.retain(|_, value| !value.is_null());
    }
    object
}
