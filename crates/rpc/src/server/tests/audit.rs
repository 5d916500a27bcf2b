//! An `AuditAdmin` that describes each request in its refusal, and a test that requests arrive intact.

use super::hooks::echo;
use super::*;
use crate::audit::{Ancestry, AuditAdmin, AuthorDeletion, PastRevocation};

impl AuditAdmin for Arc<Script> {
    fn ancestry(&self, _caller: Caller) -> Reply<Ancestry> {
        echo(&())
    }

    fn repeat_revocation(&self, _caller: Caller, request: PastRevocation) -> Reply<()> {
        echo(&request)
    }

    fn log_author_deletion(&self, _caller: Caller, request: AuthorDeletion) -> Reply<()> {
        echo(&request)
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeated_revocation_keeps_its_times() {
    let public = public().await;
    let past = PastRevocation {
        subject: "anna".to_owned(),
        revoked_ms: 1,
        ends_ms: Some(2),
        other_ms: None,
    };
    let echoed = format!("{:?}", public.client().repeat_revocation(past).await);
    let expected = "revoked_ms: 1, ends_ms: Some(2), other_ms: None";
    assert!(echoed.contains(expected), "{echoed}");
}
