//! `/v1/sessions`, `/v1/disconnect` and `/v1/trace`, which cover all nodes.

use fanfare_core::code::Code;
use fanfare_core::millis;
use fanfare_core::name::{BadTopicName, TopicName};
use fanfare_core::receipt::Refusal;
use fanfare_rpc::inspect::SessionQuery;
use fanfare_rpc::roster::{
    SESSIONS_PAGE, SessionFilter, SessionInfo, Target, Unresponsive, parse_session_id,
};
use fanfare_rpc::trace::{TraceEntry, TraceQuery};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{AdminCall, handle};
use crate::admin_json::time;
use crate::route::Route;
use crate::router::Routes;
use crate::v1::json_body::{self, invalid};

const DEFAULT_PAGE: u32 = 100;

pub(super) fn add_routes(routes: &mut Routes) {
    let (get, post) = (|| Route::get().for_console(), Route::post().for_console());
    routes.add("/v1/sessions", get(), |call, body| handle(call, body, list));
    routes.add("/v1/disconnect", post, |call, body| {
        handle(call, body, disconnect)
    });
    routes.add("/v1/trace", get(), |call, body| handle(call, body, trace));
}

async fn list(call: AdminCall) -> Result<Value, Refusal> {
    let query = call.query(&["subject", "topic", "after", "limit"])?;
    let mut whom = SessionFilter::default();
    whom.subject = query.get("subject").map(str::to_owned);
    whom.topic = query.topic("topic")?;
    let why = "must be the last `session` of the previous page";
    let after = |id| parse_session_id(id).ok_or_else(|| invalid("after", why));
    let query = SessionQuery {
        whom,
        after: query.get("after").map(after).transpose()?,
        limit: query.limit(DEFAULT_PAGE, SESSIONS_PAGE)? as usize,
    };
    let service = &call.services.sessions;
    let page = service.all_sessions(call.caller(), query).await?;
    let sessions = page.sessions.iter();
    Ok(json!({
        "sessions": sessions.map(|(node, info)| session(node, info)).collect::<Value>(),
        "more": page.more,
        "unresponsive": unresponsive(&page.unresponsive),
    }))
}

async fn disconnect(call: AdminCall) -> Result<Value, Refusal> {
    call.query(&[])?;
    let (service, target) = (&call.services.sessions, target(&call.body)?);
    let (closed, missing) = service.disconnect_all(call.caller(), target).await?;
    Ok(json!({ "closed": closed, "unresponsive": unresponsive(&missing) }))
}

/// The members stay untyped, so that an error can name the one that is wrong.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Members {
    subject: Value,
    topic: Value,
    session: Value,
}

fn target(body: &[u8]) -> Result<Target, Refusal> {
    let members: Members = json_body::parse(body, r#"{"subject":"anna"}"#)?;
    let text = |name: &str, value: &Value| match value.as_str() {
        Some(text) if !text.is_empty() => Ok(Some(text.to_owned())),
        None if value.is_null() => Ok(None),
        Some(_) | None => Err(invalid(
            name,
            format!("`{name}` must be a string that is not empty"),
        )),
    };
    let topic = |raw: String| {
        let refuse = |why: BadTopicName| Refusal::new(Code::InvalidTopic, why.explain(&raw));
        raw.parse().map_err(|why| refuse(why).field("topic"))
    };
    let mut whom = SessionFilter::default();
    whom.subject = text("subject", &members.subject)?;
    whom.topic = text("topic", &members.topic)?.map(topic).transpose()?;
    match text("session", &members.session)? {
        Some(session) if whom == SessionFilter::default() => Ok(Target::Session(session)),
        None if whom.subject.is_some() => Ok(Target::All(whom)),
        Some(_) | None => {
            let why = "send either `session`, or `subject` with an optional `topic`";
            Err(invalid("body", why))
        }
    }
}

async fn trace(call: AdminCall) -> Result<Value, Refusal> {
    let query = call.query(&["subject", "after", "limit"])?;
    let after = query.get("after").map(str::parse).transpose();
    let query = TraceQuery {
        subject: query.required("subject")?.to_owned(),
        after: after.map_err(|why| invalid("after", why))?,
        limit: query.limit(TraceQuery::MAX_EVENTS, TraceQuery::MAX_EVENTS)?,
    };
    let subject = query.subject.clone();
    let trace = call.services.sessions.trace(call.caller(), query).await?;
    let (entries, nodes) = (trace.entries.iter(), trace.nodes.iter());
    let nodes = nodes.map(|row| json!({ "node": row.node, "since": time(row.since_ms) }));
    Ok(json!({
        "events": entries.map(|entry| event(&subject, entry)).collect::<Value>(),
        "more": trace.more,
        "cursor": trace.cursor.to_string(),
        "since": trace.since_ms().map(time),
        "nodes": nodes.collect::<Value>(),
        "unresponsive": unresponsive(&trace.unresponsive),
    }))
}

fn unresponsive(nodes: &[Unresponsive]) -> Value {
    let describe = |row: &Unresponsive| json!({ "node": row.node, "reason": row.reason });
    nodes.iter().map(describe).collect()
}

/// Describes a session on the node with this name.
pub fn session(node: &str, info: &SessionInfo) -> Value {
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
