//! `/v1/quotas`, which lists, sets and deletes quotas, and `/v1/usage`.

use fanfare_core::quota::{QuotaLimits, TenantPattern};
use fanfare_core::receipt::Refusal;
use fanfare_rpc::quotas::{QuotaChange, UsageQuery};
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
    routes.add("/v1/quotas", route, async |call: Call, body| {
        match call.method {
            Method::PUT => handle(call, body, put).await,
            Method::DELETE => handle(call, body, delete).await,
            _ => handle(call, body, list).await,
        }
    });
    let route = Route::get().for_console();
    routes.add("/v1/usage", route, |call, body| handle(call, body, usage));
}

async fn list(call: AdminCall) -> Result<Value, Refusal> {
    call.query(&[])?;
    let quotas = call.services.quotas.quotas(call.caller()).await?;
    Ok(json!({ "quotas": quotas.iter().map(admin_json::quota).collect::<Value>() }))
}

async fn put(call: AdminCall) -> Result<Value, Refusal> {
    let pattern = target(&call)?;
    let limits = parse_limits(&call.body, &pattern)?;
    let change = QuotaChange::new(pattern, limits);
    let quota = call.services.quotas.put_quota(call.caller(), change);
    Ok(admin_json::quota(&quota.await?))
}

async fn delete(call: AdminCall) -> Result<Value, Refusal> {
    let (pattern, service) = (target(&call)?, &call.services.quotas);
    let deleted = service.delete_quota(call.caller(), pattern.clone()).await?;
    Ok(json!({ "pattern": pattern.as_str(), "deleted": deleted }))
}

async fn usage(call: AdminCall) -> Result<Value, Refusal> {
    let given = call.query(&["pattern", "after", "limit"])?;
    let mut query = UsageQuery::new(parse_pattern(given.get("pattern").unwrap_or("*.>"))?);
    query.after = given.topic("after")?;
    query.limit = given.limit(UsageQuery::DEFAULT_LIMIT, UsageQuery::MAX_LIMIT)?;
    let page = call.services.quotas.usage(call.caller(), query).await?;
    let rows: Value = page.usage.iter().map(admin_json::usage).collect();
    let mut response = json!({ "usage": rows, "more": page.more });
    if page.partial {
        response["partial"] = true.into();
    }
    Ok(response)
}

/// Reads the query of a change.
fn target(call: &AdminCall) -> Result<TenantPattern, Refusal> {
    let query = call.query(&["pattern"])?;
    parse_pattern(query.required("pattern")?)
}

fn parse_pattern(raw: &str) -> Result<TenantPattern, Refusal> {
    let pattern = raw.parse::<TenantPattern>();
    pattern.map_err(|why| invalid("pattern", why))
}

/// Parses a body of limits. It may repeat the pattern, so that a row can be sent back.
fn parse_limits(body: &[u8], pattern: &TenantPattern) -> Result<QuotaLimits, Refusal> {
    let mut members: Map<String, Value> = json_body::parse(body, r#"{"bytes":"1GiB"}"#)?;
    let repeated = members.remove("pattern");
    if repeated.is_some_and(|value| value != pattern.as_str()) {
        return Err(invalid(
            "pattern",
            "the body and the URL differ in this value",
        ));
    }
    let mut limits = QuotaLimits::default();
    for (name, value) in &members {
        admin_json::set_limit(&mut limits, name, value).map_err(|why| invalid(name, why))?;
    }
    Ok(limits)
}
