//! The scripted `OutboxAdmin`, and a test that its status survives the wire.

use super::*;
use crate::outbox::{OutboxAdmin, OutboxState, OutboxStatus};

fn failing() -> OutboxStatus {
    OutboxStatus {
        state: OutboxState::Failing,
        node: Some("n2".to_owned()),
        waiting: 3,
        failed: 4,
        last_error: Some("permission denied".to_owned()),
        database: Some("db:5432/shop".to_owned()),
        owner: Some("shop".to_owned()),
    }
}

impl OutboxAdmin for Arc<Script> {
    fn outbox_status(&self, _caller: Caller) -> Reply<OutboxStatus> {
        std::future::ready(Ok(failing())).boxed()
    }

    fn claim_outbox(&self, _caller: Caller, _from_any_owner: bool) -> Reply<()> {
        std::future::ready(Ok(())).boxed()
    }
}

#[tokio::test(start_paused = true)]
async fn the_status_of_the_outbox_reaches_the_client_whole() {
    let public = public().await;
    assert_eq!(public.client().outbox_status().await, Ok(failing()));
}
