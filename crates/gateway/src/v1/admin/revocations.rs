//! `/v1/revocations`, which lists and lifts what `POST /v1/revoke` has recorded.

use fanfare_core::quota::TenantName;
use fanfare_core::receipt::Refusal;
use fanfare_protocol::query::AdminQuery;
use fanfare_rpc::keys::{RevocationQuery, RevocationRow};
use http::Method;
use serde_json::{Value, json};

use super::{AdminCall, handle};
use crate::call::Call;
use crate::route::Route;
use crate::router::Routes;
use crate::v1::json_body::invalid;

const DEFAULT_PAGE: u32 = 100;

pub(super) fn add_routes(routes: &mut Routes) {
    let route = Route::allowing("GET, HEAD, DELETE, OPTIONS").for_console();
    routes.add(
        "/v1/revocations",
        route,
        async |call: Call, body| match call.method {
            Method::DELETE => handle(call, body, lift).await,
            _ => handle(call, body, list).await,
        },
    );
}

async fn list(call: AdminCall) -> Result<Value, Refusal> {
    let given = call.query(&["subject", "tenant", "after", "limit"])?;
    let mut query = RevocationQuery::default();
    query.subject = subject_of(&given)?;
    query.after = given.get("after").map(str::to_owned);
    query.limit = given.limit(DEFAULT_PAGE, RevocationQuery::MAX_LIMIT)?;
    let page = call.services.keys.revocations(call.caller(), query).await?;
    Ok(json!({
        "revocations": page.revocations.iter().map(revocation).collect::<Value>(),
        "more": page.more,
    }))
}

async fn lift(call: AdminCall) -> Result<Value, Refusal> {
    let subject = subject_of(&call.query(&["subject", "tenant"])?)?;
    let subject = subject.ok_or_else(|| invalid("subject", "`subject` or `tenant` is required"))?;
    let service = &call.services.keys;
    let lifted = service.lift_revocation(call.caller(), subject.clone());
    Ok(lifted_revocation(&subject, lifted.await?))
}

/// Returns the subject that a query selects, which may be that of a tenant.
fn subject_of(query: &AdminQuery<'_>) -> Result<Option<String>, Refusal> {
    match (query.get("subject"), query.get("tenant")) {
        (subject, None) => Ok(subject.map(str::to_owned)),
        (None, Some(raw)) => match raw.parse::<TenantName>() {
            Ok(tenant) => Ok(Some(tenant.subject())),
            Err(why) => Err(invalid("tenant", why)),
        },
        (Some(_), Some(_)) => Err(invalid("tenant", "give `subject` or `tenant`, not both")),
    }
}

/// Describes the result of lifting a revocation.
pub fn lifted_revocation(subject: &str, lifted: bool) -> Value {
    let mut json = json!({ "subject": subject, "lifted": lifted });
    if let Some(tenant) = TenantName::from_subject(subject) {
        json["tenant"] = tenant.as_str().into();
    }
    json
}

/// Describes the revocation of a subject.
pub fn revocation(row: &RevocationRow) -> Value {
    let mut json = json!({
        "subject": row.subject,
        "revoked_ms": row.revoked_ms,
        "ends_ms": row.ends_ms,
        "limited": row.limited,
    });
    if let Some(tenant) = &row.tenant {
        json["tenant"] = tenant.as_str().into();
    }
    json
}
