//! The public gRPC services. `fanfare_rpc` decodes the calls and encodes the responses.

mod history;
mod publish;
mod subscribe;

use std::sync::Arc;

use fanfare_core::code::Code;
use fanfare_core::presence::{MemberList, MemberQuery};
use fanfare_core::receipt::Refusal;
use fanfare_edge::auth::{Client, Principal};
use fanfare_edge::{AdminGate, DeleteGate, Edge, Operator};
use fanfare_protocol::header::bearer;
use fanfare_protocol::secret::Secret;
use fanfare_rpc::public::{Caller, Gate, Presence, Purpose, Reply};
use futures_util::FutureExt as _;

use crate::middleware::guard::{self, Requester};

/// Implements `Publisher`, `Subscriber`, `History` and `Presence` of `fanfare.v1`.
#[derive(Clone)]
pub struct GrpcApi {
    edge: Edge,
}

impl GrpcApi {
    pub fn new(edge: Edge) -> Self {
        Self { edge }
    }

    /// Returns the check of whether a caller may use a service at all, whatever its request is.
    pub fn gate(&self) -> Gate {
        let api = self.clone();
        Arc::new(move |caller, purpose| {
            let rights = api.authenticate_now(caller)?.rights;
            match purpose {
                Purpose::Administer => rights.check_admin(),
                Purpose::Publish => rights.check_publisher(),
                Purpose::Read if rights.subject.is_none() && rights.grants.allows_nothing() => {
                    let detail = "a credential is required to read topics";
                    Err(Refusal::new(Code::Unauthenticated, detail))
                }
                Purpose::Read => Ok(()),
            }
        })
    }

    /// Returns the check for the admin services, which require the grant `admin`.
    pub fn admin_gate(&self) -> AdminGate {
        let api = self.clone();
        Arc::new(move |caller| {
            let (client, credential) = (api.admit(caller)?, credential(caller)?);
            let credential = credential.as_ref().map(Secret::expose);
            let principal = api.edge.access().authenticate_admin(credential, client)?;
            Ok(Operator::from_caller(&api.edge, caller, principal.rights))
        })
    }

    /// Returns the check for deletions, which require the grant `admin`, or `delete` for the topic.
    pub fn delete_gate(&self) -> DeleteGate {
        let api = self.clone();
        Arc::new(move |caller, topic| {
            let principal = api.authenticate_now(caller)?;
            api.edge.access().check_delete(&principal, topic)?;
            Ok(Operator::from_caller(&api.edge, caller, principal.rights))
        })
    }

    async fn authenticate(&self, caller: &Caller) -> Result<Principal, Refusal> {
        let (client, credential) = (self.admit(caller)?, credential(caller)?);
        let credential = credential.as_ref().map(Secret::expose);
        self.edge.authenticate(credential, client).await
    }

    /// Authenticates a caller that wants to read messages, and records a refusal in the trace.
    async fn authenticate_reader(&self, caller: &Caller) -> Result<Principal, Refusal> {
        self.authenticate(caller).await.inspect_err(|why| {
            if let Ok(Some(credential)) = credential(caller) {
                self.edge
                    .trace_refusal(credential.expose(), &client(caller), "grpc", why);
            }
        })
    }

    /// Authenticates a caller without waiting for a missing signing key.
    fn authenticate_now(&self, caller: &Caller) -> Result<Principal, Refusal> {
        let (client, credential) = (self.admit(caller)?, credential(caller)?);
        let credential = credential.as_ref().map(Secret::expose);
        self.edge.access().authenticate(credential, client)
    }

    /// Passes a caller through the same guard as an HTTP request.
    fn admit(&self, caller: &Caller) -> Result<Client, Refusal> {
        let client = client(caller);
        guard::admit(&self.edge, Requester::New(&client))?;
        Ok(client)
    }

    /// Runs a call, and counts it if it is refused.
    fn reply<T, F>(&self, call: impl FnOnce(Self) -> F) -> Reply<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Refusal>> + Send + 'static,
    {
        let metrics = self.edge.deps().metrics.clone();
        let count = move |why: &Refusal| metrics.refusals.note(why.wire_code());
        let reply = call(self.clone());
        reply.map(|result| result.inspect_err(count)).boxed()
    }
}

impl Presence for GrpcApi {
    fn list(&self, caller: Caller, query: MemberQuery) -> Reply<MemberList> {
        self.reply(|api| async move {
            let principal = api.authenticate(&caller).await?;
            api.edge.members(&principal, query).await
        })
    }
}

fn credential(caller: &Caller) -> Result<Option<Secret>, Refusal> {
    let header = caller.authorization.as_deref();
    header.map_or(Ok(None), |header| bearer(header.as_bytes()))
}

/// Backends often share an address, so limits per address do not apply to gRPC.
fn client(caller: &Caller) -> Client {
    let address = caller.remote.map(|remote| remote.ip());
    Client::new(address, true, caller.agent.as_deref().map(str::as_bytes))
}
