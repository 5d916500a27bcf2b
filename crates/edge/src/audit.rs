//! What operators change: a line each in the log of the node that carried it out, with who, what, and
//! how much it touched.

use std::fmt::Display;
use std::sync::Arc;

use fanfare_core::code::{Code, Outcome};
use fanfare_core::grant::Rights;
use fanfare_core::receipt::Refusal;
use fanfare_host::escape_controls;
use fanfare_rpc::public::Caller;

use crate::auth::client::Client;

/// Checks that a gRPC caller may use the admin services, and identifies it for the audit log.
pub type AdminGate = Arc<dyn Fn(&Caller) -> Result<Operator, Refusal> + Send + Sync>;

/// A caller who may change the cluster, as far as the node knows.
#[derive(Clone, Debug, Default)]
pub struct Operator {
    /// Where the call came from. An HTTP request has no port here, since it may have come through a proxy.
    pub address: Option<String>,
    /// What the program says of itself.
    pub agent: Option<String>,
    pub rights: Rights,
    /// The call's id, which its refusals carry.
    pub request_id: String,
}

impl Operator {
    /// Identifies the client of an HTTP request.
    pub fn from_client(client: &Client, rights: Rights, request_id: String) -> Self {
        Self {
            address: client.address.map(|address| address.to_string()),
            agent: client.agent.as_deref().map(str::to_owned),
            rights,
            request_id,
        }
    }

    /// Identifies a gRPC caller.
    pub fn from_caller(caller: &Caller, rights: Rights) -> Self {
        Self {
            address: caller.remote.map(|remote| remote.to_string()),
            agent: caller.agent.clone(),
            rights,
            request_id: caller.request_id.clone(),
        }
    }

    /// Notes what came of `act` on `what`: a change that was made, or may have been. `touched`: how much
    /// it concerned.
    pub fn did<T>(
        &self,
        act: &str,
        what: &dyn Display,
        touched: &dyn Display,
        result: &Result<T, Refusal>,
    ) {
        let outcome = match result {
            Ok(_) => "",
            Err(refusal)
                if refusal.outcome == Outcome::Unknown || refusal.code == Code::OutcomeUnknown =>
            {
                ": it is not known whether this was done"
            }
            Err(_) => return,
        };
        tracing::info!(
            target: "fanfare::audit",
            what = %escape_controls(&what.to_string()),
            touched = %escape_controls(&touched.to_string()),
            from = self.address.as_deref().unwrap_or("-"),
            agent = escape_controls(self.agent.as_deref().unwrap_or("-")),
            subject = escape_controls(self.rights.subject.as_deref().unwrap_or("-")),
            request = self.request_id,
            "{act}{outcome}"
        );
    }
}
