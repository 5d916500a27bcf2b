//! The membership service. The sender and receiver are in the messages, and the [`Members`]
//! implementation checks them.

use std::sync::Arc;

use fanfare_core::id::NodeId;
use tonic::{Request, Response, Status};

use crate::convert::membership::propose;
use crate::convert::required;
use crate::identity::{Local, Reason};
use crate::members::{Adopt, Envelope, Members, NodeInfo};
use crate::pb::peer as pb;
use crate::pb::peer::members_server::Members as Service;
use crate::proof::Proof;

use super::call::Rpc;

pub(super) struct MembersService {
    pub(super) members: Arc<dyn Members>,
    pub(super) local: Local,
}

impl MembersService {
    /// Decodes the envelope, and checks its sender against the connection's certificate, if any.
    fn envelope(
        &self,
        raw: Option<pb::Envelope>,
        proof: Option<&Proof>,
    ) -> Result<Envelope, Status> {
        let envelope = required(raw, "envelope").and_then(Envelope::try_from);
        let envelope = envelope.map_err(|bad| bad.within("envelope"))?;
        self.proven(envelope.from, proof)?;
        Ok(envelope)
    }

    fn proven(&self, from: NodeId, proof: Option<&Proof>) -> Result<(), Status> {
        let proven = proof.map_or(Ok(()), |proof| proof.check(&self.local, from));
        proven.map_err(|refused| *refused)
    }
}

/// Splits a call into its connection's proof of identity and its message.
fn split_proof<T>(call: Request<T>) -> (Option<Proof>, T) {
    let proof = call.extensions().get().cloned();
    (proof, call.into_inner())
}

#[tonic::async_trait]
impl Service for MembersService {
    async fn identify(&self, call: Request<pb::IdentifyRequest>) -> Rpc<pb::IdentifyAnswer> {
        let pb::IdentifyRequest { name } = call.into_inner();
        Ok(Response::new(self.members.identify(name).await.into()))
    }

    async fn adopt(&self, call: Request<pb::AdoptRequest>) -> Rpc<pb::AdoptAnswer> {
        let adopt = Adopt::try_from(call.into_inner())?;
        Ok(Response::new(self.members.adopt(adopt).await.into()))
    }

    async fn join(&self, call: Request<pb::JoinRequest>) -> Rpc<pb::JoinAnswer> {
        let (proof, pb::JoinRequest { card: info }) = split_proof(call);
        let info: NodeInfo = required(info, "card")?.try_into()?;
        if proof.is_some_and(|proof| !(proof.0)(&info.name)) {
            return Err(*self.local.refuse(Reason::SenderUnknown));
        }
        Ok(Response::new(self.members.join(info).await.into()))
    }

    async fn propose(&self, call: Request<pb::ProposeRequest>) -> Rpc<pb::ProposeAnswer> {
        let (proof, call) = split_proof(call);
        let (envelope, command, within) = propose(call)?;
        self.proven(envelope.from, proof.as_ref())?;
        let proposed = self.members.propose(envelope, command, within).await;
        Ok(Response::new(proposed.into()))
    }

    async fn heartbeat(&self, call: Request<pb::HeartbeatRequest>) -> Rpc<pb::HeartbeatAnswer> {
        let (proof, pb::HeartbeatRequest { envelope, beat }) = split_proof(call);
        let heartbeat = required(beat, "beat")?.try_into()?;
        let envelope = self.envelope(envelope, proof.as_ref())?;
        let response = self.members.heartbeat(envelope, heartbeat).await;
        Ok(Response::new(response.into()))
    }

    async fn copies(&self, call: Request<pb::CopiesRequest>) -> Rpc<pb::CopiesAnswer> {
        let (proof, pb::CopiesRequest { envelope }) = split_proof(call);
        let envelope = self.envelope(envelope, proof.as_ref())?;
        Ok(Response::new(self.members.copies(envelope).await.into()))
    }

    async fn view(&self, call: Request<pb::ViewRequest>) -> Rpc<pb::ViewAnswer> {
        let (proof, pb::ViewRequest { envelope }) = split_proof(call);
        let envelope = self.envelope(envelope, proof.as_ref())?;
        Ok(Response::new(self.members.view(envelope).await.into()))
    }
}
