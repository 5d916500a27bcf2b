//! `/v1/rules`: lists, sets and deletes the rules of patterns.

use fanfare_core::code::Code;
use fanfare_core::name::TopicPattern;
use fanfare_core::receipt::Refusal;
use fanfare_core::rule::PatternRules;
use fanfare_core::rule_change::{Dropped, RuleEffects, RuleOptions};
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
    let (pattern, options) = target(&call)?;
    let rules = parse(&call.body, ("pattern", pattern.as_str()))?;
    let response = describe(&pattern, &rules);
    let topics = &call.services.topics;
    let change = topics.change_rule(call.caller(), pattern, Some(rules), options);
    let harm = change.await?;
    finish(&call, options, response, harm).await
}

async fn delete(call: AdminCall) -> Result<Value, Refusal> {
    let (pattern, options) = target(&call)?;
    let topics = &call.services.topics;
    let change = topics.change_rule(call.caller(), pattern.clone(), None, options);
    let (deleted, harm) = match change.await {
        // The pattern is valid, so it has no rules. A repeated request must succeed too.
        Err(refusal) if refusal.code == Code::InvalidArgument => (false, Default::default()),
        result => (true, result?),
    };
    let response = json!({ "pattern": pattern.as_str(), "deleted": deleted });
    finish(&call, options, response, harm).await
}

/// Reads the query of a change.
fn target(call: &AdminCall) -> Result<(TopicPattern, RuleOptions), Refusal> {
    let query = call.query(&["pattern", "dry_run", "may_drop"])?;
    Ok((query.pattern()?, query.rule_options()))
}

/// Waits until a change is in effect, and adds its permanent effects to its response.
async fn finish(
    call: &AdminCall,
    options: RuleOptions,
    mut response: Value,
    (dropped, effects): (Dropped, RuleEffects),
) -> Result<Value, Refusal> {
    if !options.dry_run {
        call.services.topics.await_rules(call.caller()).await?;
    }
    match dropped {
        Dropped::Nothing => {}
        Dropped::Messages(messages) => response["dropped"] = messages.into(),
        Dropped::Uncountable => response["dropped"] = Value::Null,
    }
    if !effects.is_empty() {
        response["effects"] = json!(effects.by_name());
    }
    Ok(response)
}

/// Parses a body of rules. It may repeat the parameter of the URL and have `dropped` and `effects`,
/// so that a response can be sent back.
pub(super) fn parse(body: &[u8], (key, target): (&str, &str)) -> Result<PatternRules, Refusal> {
    let mut members: Map<String, Value> = json_body::parse(body, r#"{"retain_age":"30d"}"#)?;
    if members.remove(key).is_some_and(|value| value != target) {
        return Err(invalid(key, "the body and the URL differ in this value"));
    }
    members.remove("dropped");
    members.remove("effects");
    let mut guards = ["dry_run", "may_drop"].into_iter();
    if let Some(guard) = guards.find(|name| key == "pattern" && members.contains_key(*name)) {
        return Err(invalid(
            guard,
            "this is not a rule: put it in the URL's query",
        ));
    }
    let mut rules = PatternRules::default();
    for (name, value) in &members {
        admin_json::set_rule(&mut rules, name, value).map_err(|why| invalid(name, why))?;
    }
    Ok(rules.normalized())
}

fn describe(pattern: &TopicPattern, rules: &PatternRules) -> Value {
    let mut row = admin_json::rules(rules);
    row["pattern"] = pattern.as_str().into();
    row
}
