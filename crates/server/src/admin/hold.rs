//! Reports the hold of a restored cluster, and ends it.

use std::sync::Arc;

use fanfare_core::receipt::Refusal;
use fanfare_core::view::Command;
use fanfare_edge::Operator;
use fanfare_rpc::inspect::{NodeRequest, NodeResponse};

use super::changes::record;
use super::inspector::TIMEOUT;
use super::{Admin, RoleAdmin, outbox};
use crate::metrics::Metrics;

/// Keeps the metric of the hold current, and logs its changes, until the node stops.
pub(crate) async fn report_hold(role: RoleAdmin, metrics: Arc<Metrics>) {
    let (mut views, mut was_held) = (role.metadata().view(), false);
    loop {
        let is_awaited = matches!(&role, RoleAdmin::Storage(own) if own.handle.awaits_hold());
        let is_held = views.borrow_and_update().is_held() || is_awaited;
        metrics.gauges.held.set(u64::from(is_held));
        if is_held && !was_held {
            tracing::warn!(
                "the cluster is held: it serves only administrators until `fanfare cluster resume`"
            );
        } else if was_held && !is_held {
            tracing::info!("the cluster is no longer held");
        }
        was_held = is_held;
        if views.changed().await.is_err() {
            return;
        }
    }
}

/// Ends the hold, and returns the names of the nodes that may not know yet.
pub(super) async fn resume(admin: Admin, operator: Operator) -> Result<Vec<String>, Refusal> {
    // The claim comes first, so that a copy which is refused calls no hook. Its failure does not keep
    // the clients out: another cluster could take the rows of a held one just as well.
    let can_resume = admin.handle.view().borrow().can_resume();
    if can_resume && let Err(refusal) = outbox::claim(&admin, false).await {
        tracing::debug!(why = %refusal.detail, "the outbox tables were not taken over");
    }
    let recorded = record(&*admin.handle, Command::Resume).await;
    let touched = "clients, hooks, push, the outbox and the disk budget";
    operator.log_action("cluster resumed", &"the hold", &touched, &recorded);
    let version = recorded?;
    let request = |_| NodeRequest::AwaitView(version);
    let responses = admin.inspector.ask_all(TIMEOUT, request).await;
    let late = (responses.into_values()).filter(|(_, response)| *response != NodeResponse::Done);
    Ok(late.map(|(name, _)| name).collect())
}
