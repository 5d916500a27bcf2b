//! `POST /v1/erase`, which revokes a tenant and deletes its topics.

use fanfare_core::quota::TenantName;
use fanfare_core::receipt::Refusal;
use fanfare_rpc::tenants::{Erasure, TenantErasure};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{AdminCall, handle};
use crate::route::Route;
use crate::router::Routes;
use crate::v1::json_body;

pub(super) fn add_routes(routes: &mut Routes) {
    routes.add("/v1/erase", Route::post(), |call, body| {
        handle(call, body, erase)
    });
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Members {
    #[serde(default)]
    tenant: Value,
}

async fn erase(call: AdminCall) -> Result<Value, Refusal> {
    call.query(&[])?;
    let Members { tenant } = json_body::parse(&call.body, r#"{"tenant":"t.acme"}"#)?;
    let tenant = json_body::tenant(&tenant)?;
    let request = TenantErasure::new(tenant.clone());
    let erased = call.services.tenants.erase_tenant(call.caller(), request);
    Ok(erasure(&tenant, &erased.await?))
}

/// Describes the result of an erasure.
pub fn erasure(tenant: &TenantName, result: &Erasure) -> Value {
    let mut json =
        json!({ "tenant": tenant.as_str(), "deleted": result.deleted, "done": result.done });
    if let Some(detail) = &result.detail {
        json["detail"] = detail.as_str().into();
    }
    json
}
