//! `GET` and `PUT /v1/topics`: lists and creates topics.

use fanfare_core::name::TopicName;
use fanfare_core::receipt::Refusal;
use fanfare_core::rule::PatternRules;
use fanfare_protocol::spelling::Spelled as _;
use fanfare_rpc::public::ListTopics;
use fanfare_rpc::topics::{ListedShards, TopicRow};
use http::Method;
use serde_json::{Value, json};

use super::{AdminCall, handle, rules};
use crate::admin_json;
use crate::call::Call;
use crate::route::Route;
use crate::router::Routes;
use crate::v1::delete;
use crate::v1::json_body::invalid;

const DEFAULT_PAGE: u32 = 100;
const MAX_PAGE: u32 = 1_000;

pub(super) fn add_routes(routes: &mut Routes) {
    let route = Route::allowing("GET, HEAD, PUT, DELETE, OPTIONS").for_console();
    routes.add("/v1/topics", route, async |call: Call, body| {
        match call.method {
            Method::PUT => handle(call, body, create).await,
            // The grant `delete` is enough for this method only.
            Method::DELETE => delete::topic(call).await,
            _ => handle(call, body, list).await,
        }
    });
}

async fn list(call: AdminCall) -> Result<Value, Refusal> {
    let query = call.query(&["prefix", "after", "limit", "allow_partial"])?;
    let (prefix, limit) = (
        query.get("prefix").unwrap_or(""),
        query.limit(DEFAULT_PAGE, MAX_PAGE)?,
    );
    if prefix.contains(['*', '>']) {
        let why = "must be the start of a name, such as `orders.`, and not a pattern";
        return Err(invalid("prefix", why));
    }
    // Shards are sorted by name, so they seek to the prefix instead of filtering all their topics.
    let after = query.topic("after")?.max(last_name_before(prefix));
    let mut shards = ListedShards::default();
    shards.allow_partial = query.allows_partial()?;
    let mut rows = page(&call, prefix, after, MAX_PAGE.min(limit + 1), &mut shards).await?;
    if let Some(last) = rows.get(MAX_PAGE as usize - 1).map(|row| row.name.clone()) {
        rows.extend(page(&call, prefix, Some(last), 1, &mut shards).await?);
    }
    let topics: Value = rows.iter().take(limit as usize).map(describe).collect();
    let mut body = json!({ "topics": topics, "more": rows.len() > limit as usize });
    if shards.allow_partial {
        body["missing_shards"] = shards.skip.iter().map(|shard| shard.0).collect();
    }
    Ok(body)
}

/// Returns topics with the prefix, and adds the shards that it left out to those to skip.
async fn page(
    call: &AdminCall,
    prefix: &str,
    after: Option<TopicName>,
    limit: u32,
    shards: &mut ListedShards,
) -> Result<Vec<TopicRow>, Refusal> {
    let request = ListTopics {
        pattern: None,
        after,
        limit,
        shards: shards.clone(),
    };
    let list = call.services.topics.list(call.caller(), request).await?;
    shards.skip = list.missing_shards;
    let mut rows = list.topics;
    rows.retain(|row| row.name.as_str().starts_with(prefix));
    Ok(rows)
}

/// Returns the greatest possible name that sorts before all names with this prefix.
fn last_name_before(prefix: &str) -> Option<TopicName> {
    if !prefix.is_ascii() || prefix.len() > TopicName::MAX_LEN {
        return None;
    }
    prefix.char_indices().rev().find_map(|(at, last)| {
        let (stem, padding) = (&prefix[..at], "~".repeat(TopicName::MAX_LEN - at - 1));
        let lower = ('!'..last)
            .rev()
            .map(|lower| format!("{stem}{lower}{padding}"));
        lower
            .chain([stem.to_owned()])
            .find_map(|name| name.parse().ok())
    })
}

async fn create(call: AdminCall) -> Result<Value, Refusal> {
    let name = call.query(&["topic"])?.topic("topic")?;
    let name = name.ok_or_else(|| invalid("topic", "this parameter is required"))?;
    let rules = match call.body.is_empty() {
        true => PatternRules::default(),
        false => rules::parse(&call.body, ("topic", name.as_str()))?,
    };
    if let Some(rule) = rules.pattern_only_rule() {
        let why = "only a pattern can have this rule: use PUT /v1/rules, with the topic's name";
        return Err(invalid(rule, why));
    }
    let topics = &call.services.topics;
    Ok(describe(
        &topics.create(call.caller(), name, rules.rules).await?,
    ))
}

fn describe(row: &TopicRow) -> Value {
    let mut topic = json!({
        "topic": row.name.as_str(),
        "class": row.class.spelling(),
        "epoch": row.epoch.0,
        "start": row.start.to_string(),
        "head": row.head.to_string(),
        "messages": row.retained(),
        "bytes": row.bytes,
        "rules": admin_json::rules(&row.effective_rules()),
        "own": admin_json::rules(&row.own.clone().into()),
    });
    if let Some(end) = row.end {
        topic["end"] = end.as_str().into();
    }
    if row.values > 0 {
        topic["values"] = row.values.into();
        topic["value_bytes"] = row.value_bytes.into();
    }
    topic
}

#[cfg(test)]
mod tests;
