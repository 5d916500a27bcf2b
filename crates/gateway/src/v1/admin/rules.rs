//! `/v1/rules`: lists, sets and deletes the rules of patterns.

use fanfare_core::code::Code;
use fanfare_core::name::TopicPattern;
use fanfare_core::receipt::Refusal;
use fanfare_core::rule::PatternRules;
use http::Method;
use serde_json::{Map, Value, json};

use super::{AdminCall, handle};
use crate::admin_json;
use crate::call::Call;
use crate::route::Route;
use crate::router::Routes;
use crate::v1::json_body::{self, invalid};

pub(super) fn add_routes(routes: &mut Routes) {
    let route = Route::allowing("GET, HEAD, PUT, DELETE, OPTIONS").for_console();
    routes.add("/v1/rules", route, async |call: Call, body| {
        match call.method {
            Method::PUT => handle(call, body, put).await,
            Method::DELETE => handle(call, body, delete).await,
            _ => handle(call, body, list).await,
        }
    });
}

async fn list(call: AdminCall) -> Result<Value, Refusal> {
    call.query(&[])?;
    let topics = &call.services.topics;
    let rules = topics.list_rules(call.caller()).await?;
    let defaults = topics.defaults(call.caller()).await?.to_layer();
    let create = topics.create_policy(call.caller(), None).await?;
    Ok(json!({
        "rules": rules.iter().map(|(pattern, rules)| describe(pattern, rules)).collect::<Value>(),
        "defaults": admin_json::rules(&defaults.into()),
        "create": create.as_str(),
    }))
}

async fn put(call: AdminCall) -> Result<Value, Refusal> {
    let pattern = call.query(&["pattern"])?.pattern()?;
    let rules = parse(&call.body, ("pattern", pattern.as_str()))?;
    let response = describe(&pattern, &rules);
    let topics = &call.services.topics;
    topics.put_rule(call.caller(), pattern, rules).await?;
    topics.await_rules(call.caller()).await?;
    Ok(response)
}

async fn delete(call: AdminCall) -> Result<Value, Refusal> {
    let pattern = call.query(&["pattern"])?.pattern()?;
    let topics = &call.services.topics;
    let deleted = match topics.delete_rule(call.caller(), pattern.clone()).await {
        // The pattern is valid, so it has no rules. A repeated request must succeed too.
        Err(refusal) if refusal.code == Code::InvalidArgument => false,
        result => result.map(|()| true)?,
    };
    topics.await_rules(call.caller()).await?;
    Ok(json!({ "pattern": pattern.as_str(), "deleted": deleted }))
}

/// Parses a body of rules. It may repeat the parameter of the URL, so that a listed row can be
/// sent back.
pub(super) fn parse(body: &[u8], (key, target): (&str, &str)) -> Result<PatternRules, Refusal> {
    let mut members: Map<String, Value> = json_body::parse(body, r#"{"retain_age":"30d"}"#)?;
    if members.remove(key).is_some_and(|value| value != target) {
        return Err(invalid(key, "the body and the URL differ in this value"));
    }
    let mut rules = PatternRules::default();
    for (name, value) in &members {
        admin_json::set_rule(&mut rules, name, value).map_err(|why| invalid(name, why))?;
    }
    Ok(rules)
}

fn describe(pattern: &TopicPattern, rules: &PatternRules) -> Value {
    let mut row = admin_json::rules(rules);
    row["pattern"] = pattern.as_str().into();
    row
}
