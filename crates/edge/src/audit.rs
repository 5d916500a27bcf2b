//! The audit log: one line for each administrative change, written by the node that made it.

use std::fmt::Display;
use std::sync::Arc;

use fanfare_core::code::{Code, Outcome};
use fanfare_core::grant::Rights;
use fanfare_core::name::TopicName;
use fanfare_core::receipt::Refusal;
use fanfare_host::escape_controls;
use fanfare_rpc::public::Caller;

use crate::auth::client::Client;

/// Checks that a gRPC caller may use the admin services, and identifies it for the audit log.
pub type AdminGate = Arc<dyn Fn(&Caller) -> Result<Operator, Refusal> + Send + Sync>;

/// Checks that a gRPC caller may delete a topic and its messages, and identifies it.
pub type DeleteGate = Arc<dyn Fn(&Caller, &TopicName) -> Result<Operator, Refusal> + Send + Sync>;

/// A caller that is allowed to change the cluster.
#[derive(Clone, Debug, Default)]
pub struct Operator {
    /// The caller's address. An HTTP request has no port here, since it may have come through a
    /// proxy.
    pub address: Option<String>,
    /// The caller's user agent.
    pub agent: Option<String>,
    pub rights: Rights,
    /// The id of the call, which also appears in its errors.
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

    /// Identifies the caller of an admin service. Its port is 0 if it came over HTTP.
    pub fn from_caller(caller: &Caller, rights: Rights) -> Self {
        Self {
            address: caller.remote.map(|remote| match remote.port() {
                0 => remote.ip().to_string(),
                _ => remote.to_string(),
            }),
            agent: caller.agent.clone(),
            rights,
            request_id: caller.request_id.clone(),
        }
    }

    /// Logs that `act` was applied to `what`, unless it definitely failed. `touched` describes how
    /// much it affected.
    pub fn log_action<T>(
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
