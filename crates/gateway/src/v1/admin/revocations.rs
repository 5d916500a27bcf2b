//! `/v1/revocations`, which lists and lifts what `POST /v1/revoke` has recorded.

use fanfare_core::receipt::Refusal;
use fanfare_rpc::keys::{RevocationQuery, RevocationRow};
use http::Method;
use serde_json::{Value, json};

use super::{AdminCall, handle};
use crate::call::Call;
use crate::route::Route;
use crate::router::Routes;

const DEFAULT_PAGE: u32 = 100;

pub(super) fn add_routes(routes: &mut Routes) {
    let route = Route::allowing("GET, HEAD, DELETE, OPTIONS");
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
    let given = call.query(&["subject", "after", "limit"])?;
    let mut query = RevocationQuery::default();
    query.subject = given.get("subject").map(str::to_owned);
    query.after = given.get("after").map(str::to_owned);
    query.limit = given.limit(DEFAULT_PAGE, RevocationQuery::MAX_LIMIT)?;
    let page = call.services.keys.revocations(call.caller(), query).await?;
    Ok(json!({
        "revocations": page.revocations.iter().map(revocation).collect::<Value>(),
        "more": page.more,
    }))
}

async fn lift(call: AdminCall) -> Result<Value, Refusal> {
    let subject = call.query(&["subject"])?.required("subject")?.to_owned();
    let service = &call.services.keys;
    let lifted = service.lift_revocation(call.caller(), subject.clone());
    let lifted = lifted.await?;
    Ok(json!({ "subject": subject, "lifted": lifted }))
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
