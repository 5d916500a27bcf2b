//! The status of the outbox, which any node gets from the one that runs the relay.

use fanfare_core::code::Code;
use fanfare_core::id::Term;
use fanfare_core::level::OUTBOUND;
use fanfare_core::outbox::SHARD;
use fanfare_core::receipt::Refusal;
use fanfare_rpc::inspect::{NodeRequest, NodeResponse, Responses};
use fanfare_rpc::outbox::{OutboxAdmin, OutboxReport, OutboxState, OutboxStatus};
use fanfare_rpc::public::{Caller, Reply};

use super::inspector::TIMEOUT;
use super::{Admin, RoleAdmin};
use crate::outbox::unconfigured;

const HELD: &str = "the cluster is held, so the rows wait until `fanfare cluster resume`";

impl OutboxAdmin for Admin {
    fn outbox_status(&self, caller: Caller) -> Reply<OutboxStatus> {
        let admin = self.as_viewer(&caller).map(|_| self.clone());
        Box::pin(async move {
            let admin = admin?;
            if admin.handle.view().borrow().level < OUTBOUND {
                let why = format!(
                    "the outbox needs feature level {OUTBOUND}: run `fanfare cluster upgrade`"
                );
                return Err(Refusal::new(Code::NotReady, why));
            }
            let responses = admin.inspector.ask_all(TIMEOUT, |_| NodeRequest::Outbox);
            let mut status = merge(responses.await)?;
            if status.state != OutboxState::Off && admin.handle.view().borrow().is_held() {
                status.state = OutboxState::Failing;
                status.last_error = Some(HELD.to_owned());
            }
            Ok(status)
        })
    }
}

impl RoleAdmin {
    pub(super) async fn outbox_report(&self) -> OutboxReport {
        let Self::Storage(storage) = self else {
            return OutboxReport::default();
        };
        let term = storage.broker.leading_term(SHARD);
        match &storage.outbox {
            Some(monitor) => monitor.report(term, &*storage.clock).await,
            None => OutboxReport {
                term: term.unwrap_or_default(),
                status: OutboxStatus::default(),
            },
        }
    }
}

/// Returns the status of the newest leader.
fn merge(responses: Responses) -> Result<OutboxStatus, Refusal> {
    let (mut newest, mut is_configured) = (OutboxReport::default(), false);
    for (name, response) in responses.into_values() {
        if let NodeResponse::Outbox(report) = response {
            is_configured |= report.status.state != OutboxState::Off;
            if report.term > newest.term {
                newest = report;
                newest.status.node = Some(name);
            }
        }
    }
    let OutboxReport { term, mut status } = newest;
    if term == Term::default() {
        let why = "the leader of shard 0 runs the outbox, and this node reaches none";
        return Err(Refusal::new(Code::NotReady, why).retry_after(1_000));
    }
    if !is_configured {
        status.node = None;
    } else if status.state == OutboxState::Off {
        status.state = OutboxState::Failing;
        status.last_error = status.node.as_deref().map(unconfigured);
    }
    Ok(status)
}
