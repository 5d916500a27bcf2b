//! `/v1/sessions`, `/v1/disconnect` and `/v1/trace`, which cover all nodes.

use fanfare_core::code::Code;
use fanfare_core::name::BadTopicName;
use fanfare_core::receipt::Refusal;
use fanfare_rpc::inspect::SessionQuery;
use fanfare_rpc::roster::{SESSIONS_PAGE, Target, Unresponsive, Whom, parse_session_id};
use fanfare_rpc::trace::TraceQuery;
use serde::Deserialize;
use serde_json::{Value, json};

use super::AdminCall;
use crate::admin_json::{self, time};
use crate::v1::json_body::{self, invalid};

const DEFAULT_PAGE: u32 = 100;

pub(super) async fn list(call: AdminCall) -> Result<Value, Refusal> {
    let query = call.query(&["subject", "topic", "after", "limit"])?;
    let mut whom = Whom::default();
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
        "sessions": sessions.map(|(node, info)| admin_json::session(node, info)).collect::<Value>(),
        "more": page.more,
        "unresponsive": unresponsive(&page.unresponsive),
    }))
}

pub(super) async fn disconnect(call: AdminCall) -> Result<Value, Refusal> {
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
    let mut whom = Whom::default();
    whom.subject = text("subject", &members.subject)?;
    whom.topic = text("topic", &members.topic)?.map(topic).transpose()?;
    match text("session", &members.session)? {
        Some(session) if whom == Whom::default() => Ok(Target::Session(session)),
        None if whom.subject.is_some() => Ok(Target::All(whom)),
        Some(_) | None => {
            let why = "send either `session`, or `subject` with an optional `topic`";
            Err(invalid("body", why))
        }
    }
}

pub(super) async fn trace(call: AdminCall) -> Result<Value, Refusal> {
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
        "events": entries.map(|entry| admin_json::event(&subject, entry)).collect::<Value>(),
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
