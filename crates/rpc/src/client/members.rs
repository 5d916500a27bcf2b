//! The gRPC client for [`Members`].

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::id::NodeId;
use fanfare_core::repair::Copies;
use fanfare_core::view::{Command, Outcome, View};
use futures_util::future::{BoxFuture, FutureExt as _};
use tokio::sync::watch;

use crate::callback::Callback;
use crate::convert::Malformed;
use crate::convert::membership::propose_to_pb;
use crate::members::{
    Adopt, AdoptError, CallError, Dial, Envelope, Heartbeat, JoinError, Members, NodeInfo,
    ProposeError,
};
use crate::pb::peer as pb;
use crate::pb::peer::members_client::MembersClient;

use super::channel::{ClientSettings, MAX_MESSAGE};
use super::failure::{Failure, await_response};
use super::lane::{Connection, Lane};
use super::pool::PeerClients;

/// The time allowed for a proposal's round trip, in addition to its own timeout.
const GRACE: Duration = Duration::from_millis(500);

/// The timeout for a join, which covers a proposal and the node's adoption.
const JOIN_TIMEOUT: Duration = Duration::from_secs(15);

type Client = MembersClient<Connection>;

impl Dial for PeerClients {
    fn members(&self, address: &str) -> Arc<dyn Members> {
        Arc::new(RemoteMembers {
            address: address.to_owned(),
            lane: self.to_members(address),
            settings: self.dialer().settings.clone(),
            view: self.view().clone(),
        })
    }

    fn can_connect(&self, address: &str) -> BoxFuture<'static, bool> {
        let dialer = self.dialer();
        let timeout = dialer.settings.connect_timeout;
        let attempt = self
            .has_failed_to_dial(address)
            .then(|| dialer.connector.connect(address));
        Box::pin(async move {
            let Some(attempt) = attempt else {
                return true;
            };
            matches!(tokio::time::timeout(timeout, attempt).await, Ok(Ok(_)))
        })
    }
}

#[derive(Clone)]
struct RemoteMembers {
    address: String,
    /// `None` if the address is invalid.
    lane: Option<Lane>,
    settings: ClientSettings,
    view: watch::Receiver<Arc<View>>,
}

impl RemoteMembers {
    fn connection(&self) -> Result<Connection, CallError> {
        let no_address = || CallError::Unreachable(format!("`{}` is not HOST:PORT", self.address));
        Ok(self.lane.as_ref().ok_or_else(no_address)?.connection())
    }

    /// Makes a call with `send`, and waits at most `within` for its response.
    fn call<Body: Send + 'static, Raw, T, E: MemberError, Sent>(
        &self,
        body: Body,
        within: Duration,
        send: impl FnOnce(Client, tonic::Request<Body>) -> Sent + Send + 'static,
    ) -> BoxFuture<'static, Result<T, E>>
    where
        Sent: Future<Output = Result<tonic::Response<Raw>, tonic::Status>> + Send,
        Result<T, E>: TryFrom<Raw, Error = Malformed>,
    {
        let to = self.clone();
        Box::pin(async move {
            let via = to.connection()?;
            decode_response(&via, within, send(client(&via), request(body, within))).await
        })
    }
}

fn client(connection: &Connection) -> Client {
    MembersClient::new(connection.clone())
        .max_decoding_message_size(MAX_MESSAGE)
        .max_encoding_message_size(MAX_MESSAGE)
}

/// An error of a membership request. These arrive in the response body, which the connection does
/// not inspect.
trait MemberError: From<CallError> {
    /// Returns whether the request was meant for a different node than the one that responded.
    fn is_wrong_node(&self) -> bool;
}

impl MemberError for CallError {
    fn is_wrong_node(&self) -> bool {
        matches!(self, Self::NotForMe { .. })
    }
}

impl MemberError for ProposeError {
    fn is_wrong_node(&self) -> bool {
        matches!(self, Self::NotForMe)
    }
}

impl MemberError for AdoptError {
    fn is_wrong_node(&self) -> bool {
        match self {
            Self::Member { .. } | Self::NotInView => true,
            Self::Disk(_) => false,
            Self::Call(error) => error.is_wrong_node(),
        }
    }
}

impl MemberError for JoinError {
    fn is_wrong_node(&self) -> bool {
        matches!(self, Self::Call(error) if error.is_wrong_node())
    }
}

fn request<T>(body: T, within: Duration) -> tonic::Request<T> {
    let mut request = tonic::Request::new(body);
    request.set_timeout(within);
    request
}

impl From<Failure> for CallError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::NotSent(why) | Failure::Refused(why) => Self::Unreachable(why),
            Failure::Misdirected(refused) => Self::NotForMe {
                cluster: Some(refused.cluster),
                node: Some(refused.node),
            },
            Failure::NoIdentity | Failure::NoAnswer(_) | Failure::Timeout => Self::NoAnswer,
        }
    }
}

impl From<Malformed> for CallError {
    fn from(bad: Malformed) -> Self {
        tracing::warn!(%bad, "a node sent something that this one does not understand");
        Self::NoAnswer
    }
}

impl From<CallError> for ProposeError {
    fn from(error: CallError) -> Self {
        match error {
            CallError::Unreachable(why) => Self::Unreachable(why),
            CallError::NotForMe { .. } => Self::NotForMe,
            CallError::OldGeneration { .. } | CallError::NoAnswer => Self::Unknown,
        }
    }
}

/// Awaits and decodes a response, and marks the connection if the wrong node responded.
async fn decode_response<Raw, T, E>(
    connection: &Connection,
    within: Duration,
    call: impl Future<Output = Result<tonic::Response<Raw>, tonic::Status>>,
) -> Result<T, E>
where
    Result<T, E>: TryFrom<Raw, Error = Malformed>,
    E: MemberError,
{
    let raw = await_response(within, call)
        .await
        .map_err(CallError::from)?;
    let result = <Result<T, E>>::try_from(raw).map_err(CallError::from)?;
    if result.as_ref().is_err_and(E::is_wrong_node) {
        connection.mark_wrong();
    }
    result
}

impl Members for RemoteMembers {
    fn identify(&self, name: String) -> BoxFuture<'static, Result<NodeInfo, CallError>> {
        let (to, within) = (self.clone(), self.settings.short_timeout);
        async move {
            let call = request(pb::IdentifyRequest { name }, within);
            let via = to.connection()?;
            let info: Result<NodeInfo, _> =
                decode_response(&via, within, client(&via).identify(call)).await;
            // Any node responds to this. Only its advertised address shows that it may be the wrong
            // one.
            if matches!(&info, Ok(info) if info.addresses.peer != to.address) {
                via.mark_wrong();
            }
            info
        }
        .boxed()
    }

    fn adopt(&self, adopt: Adopt) -> BoxFuture<'static, Result<(), AdoptError>> {
        let within = self.settings.long_timeout;
        let send = async |mut client: Client, call| client.adopt(call).await;
        self.call(adopt.into(), within, send)
    }

    fn join(&self, info: NodeInfo) -> BoxFuture<'static, Result<NodeId, JoinError>> {
        let card = Some(info.into());
        let send = async |mut client: Client, call| client.join(call).await;
        self.call(pb::JoinRequest { card }, JOIN_TIMEOUT, send)
    }

    fn propose(
        &self,
        envelope: Envelope,
        command: Command,
        within: Duration,
    ) -> BoxFuture<'static, Result<Outcome, ProposeError>> {
        let body = propose_to_pb(envelope, &command, within);
        let send = async |mut client: Client, call| client.propose(call).await;
        self.call(body, within + GRACE, send)
    }

    fn heartbeat(
        &self,
        envelope: Envelope,
        heartbeat: Heartbeat,
    ) -> BoxFuture<'static, Result<Heartbeat, CallError>> {
        let body = pb::HeartbeatRequest {
            envelope: Some(envelope.into()),
            beat: Some(heartbeat.into()),
        };
        let view = Arc::clone(&self.view.borrow());
        let send = async move |mut client: Client, mut call: tonic::Request<_>| {
            Callback::put(call.metadata_mut(), &view, envelope.from, envelope.to);
            client.heartbeat(call).await
        };
        self.call(body, self.settings.short_timeout, send)
    }

    fn copies(&self, envelope: Envelope) -> BoxFuture<'static, Result<Copies, CallError>> {
        let (envelope, within) = (Some(envelope.into()), self.settings.short_timeout);
        let send = async |mut client: Client, call| client.copies(call).await;
        self.call(pb::CopiesRequest { envelope }, within, send)
    }

    fn view(&self, envelope: Envelope) -> BoxFuture<'static, Result<Arc<View>, CallError>> {
        let (envelope, within) = (Some(envelope.into()), self.settings.long_timeout);
        let send = async |mut client: Client, call| client.view(call).await;
        self.call(pb::ViewRequest { envelope }, within, send)
    }
}
