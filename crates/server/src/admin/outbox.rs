//! The status of the outbox, which any node gets from the one that runs the relay, and an
//! operator's claim to its tables.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::id::Term;
use fanfare_core::level::OUTBOUND;
use fanfare_core::outbox::SHARD;
use fanfare_core::outbox::owner::Occasion;
use fanfare_core::receipt::Refusal;
use fanfare_host::within;
use fanfare_rpc::inspect::{NodeRequest, NodeResponse, Responses};
use fanfare_rpc::outbox::{OutboxAdmin, OutboxReport, OutboxState, OutboxStatus};
use fanfare_rpc::public::{Caller, Reply};

use super::inspector::TIMEOUT;
use super::{Admin, RoleAdmin};
use crate::outbox::{Access, unconfigured};

/// How long a node tries to claim the tables. A resume must fit into the 10 s that a caller waits.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_MARGIN: Duration = Duration::from_millis(500);
const HELD: &str =
    "the cluster is held, so the rows wait until `fanfare cluster resume`, and are not counted";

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

    fn claim_outbox(&self, caller: Caller, from_any_owner: bool) -> Reply<()> {
        self.as_operator_to_completion(&caller, move |admin, operator| async move {
            admin.require_view()?;
            if admin.handle.view().borrow().is_held() {
                return Err(Refusal::new(Code::InvalidArgument, HELD));
            }
            let claimed = claim(&admin, from_any_owner).await;
            let touched = "other clusters are refused there";
            operator.log_action("outbox taken over", &"its tables", &touched, &claimed);
            claimed
        })
    }
}

/// Has every node claim the tables, so that each learns at once whether it may call hooks. One
/// success is enough, because they all claim for the same cluster.
pub(super) async fn claim(admin: &Admin, from_any_owner: bool) -> Result<(), Refusal> {
    let held_at = admin.handle.view().borrow().held_at;
    let request = |_| NodeRequest::ClaimOutbox {
        held_at,
        from_any_owner,
    };
    let responses = admin
        .inspector
        .ask_all(CLAIM_TIMEOUT + RESPONSE_MARGIN, request)
        .await;
    let mut reasons = Vec::new();
    for (_, response) in responses.into_values() {
        if response == NodeResponse::Done {
            return Ok(());
        }
        if let NodeResponse::Failed(why) = response
            && !reasons.contains(&why)
        {
            reasons.push(why);
        }
    }
    Err(match reasons.is_empty() {
        true => Refusal::new(Code::InvalidArgument, "no storage node has `outbox.url`"),
        false => Refusal::new(Code::ExpectationFailed, reasons.join("; another node: ")),
    })
}

impl RoleAdmin {
    pub(super) async fn claim_outbox(&self, held_at: u64, from_any_owner: bool) -> NodeResponse {
        let Some(access) = self.outbox() else {
            return NodeResponse::Outbox(OutboxReport::default());
        };
        let view = Arc::clone(&self.metadata().view().borrow());
        if !view.is_bootstrapped() || view.held_at != held_at {
            return NodeResponse::Failed("it is behind the cluster".to_owned());
        }
        let occasion = match from_any_owner {
            true => Occasion::TakeOver,
            false => Occasion::Resume,
        };
        let claim = Box::pin(access.claim(&view, occasion));
        match within(&*access.clock, CLAIM_TIMEOUT, claim).await {
            Some(Ok(())) => NodeResponse::Done,
            Some(Err(why)) => NodeResponse::Failed(why),
            None => NodeResponse::Failed(format!(
                "no response from PostgreSQL within {CLAIM_TIMEOUT:?}"
            )),
        }
    }

    fn outbox(&self) -> Option<&Access> {
        match self {
            Self::Storage(storage) => storage.outbox.as_deref(),
            Self::Edge(_) => None,
        }
    }

    pub(super) async fn outbox_report(&self) -> OutboxReport {
        let Self::Storage(storage) = self else {
            return OutboxReport::default();
        };
        let term = storage.broker.leading_term(SHARD);
        match &storage.outbox {
            Some(access) => {
                let mut report = access.monitor.report(term, &*storage.clock).await;
                report.status.database = Some(access.url.location());
                report
                    .status
                    .owner
                    .clone_from(&access.standing.owner.lock());
                report
            }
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
