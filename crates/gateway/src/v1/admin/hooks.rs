//! `GET /v1/hooks`. Like API keys, hooks are changed only over gRPC.

use fanfare_core::name::TopicPattern;
use fanfare_core::receipt::Refusal;
use fanfare_rpc::hooks::HookRow;
use serde_json::{Value, json};

use super::{AdminCall, handle};
use crate::route::Route;
use crate::router::Routes;

pub(super) fn add_routes(routes: &mut Routes) {
    let route = Route::get().for_console();
    routes.add("/v1/hooks", route, |call, body| handle(call, body, list));
}

async fn list(call: AdminCall) -> Result<Value, Refusal> {
    call.query(&[])?;
    let list = call.services.hooks.hooks(call.caller()).await?;
    Ok(json!({
        "hooks": list.hooks.iter().map(hook).collect::<Value>(),
        "missing_shards": list.missing_shards.iter().map(|shard| shard.0).collect::<Value>(),
    }))
}

/// Describes a webhook and its backlog.
pub fn hook(row: &HookRow) -> Value {
    let mut hook = json!({
        "name": row.name,
        "url": row.url,
        "topics": row.topics.iter().map(TopicPattern::as_str).collect::<Value>(),
        "presence": row.presence.iter().map(TopicPattern::as_str).collect::<Value>(),
        "ends": row.ends.iter().map(TopicPattern::as_str).collect::<Value>(),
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
