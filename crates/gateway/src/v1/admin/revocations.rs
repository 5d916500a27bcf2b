//! `/v1/revocations`, which lists and lifts what `POST /v1/revoke` has recorded.

use fanfare_core::receipt::Refusal;
use fanfare_rpc::keys::RevocationQuery;
use serde_json::{Value, json};

use super::AdminCall;
use crate::admin_json;

const DEFAULT_PAGE: u32 = 100;

pub(super) async fn list(call: AdminCall) -> Result<Value, Refusal> {
    let given = call.query(&["subject", "after", "limit"])?;
    let mut query = RevocationQuery::default();
    query.subject = given.get("subject").map(str::to_owned);
    query.after = given.get("after").map(str::to_owned);
    query.limit = given.limit(DEFAULT_PAGE, RevocationQuery::MAX_LIMIT)?;
    let page = call.services.keys.revocations(call.caller(), query).await?;
    Ok(json!({
        "revocations": page.revocations.iter().map(admin_json::revocation).collect::<Value>(),
        "more": page.more,
    }))
}

pub(super) async fn lift(call: AdminCall) -> Result<Value, Refusal> {
    let subject = call.query(&["subject"])?.required("subject")?.to_owned();
    let service = &call.services.keys;
    let lifted = service.lift_revocation(call.caller(), subject.clone());
    let lifted = lifted.await?;
    Ok(json!({ "subject": subject, "lifted": lifted }))
}
