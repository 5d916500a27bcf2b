//! The `fanfare.v1.Presence` service.

use std::sync::Arc;

use fanfare_core::presence::MemberQuery;
use tonic::{Request, Response};

use crate::convert::presence::list_to_pb;
use crate::pb::v1 as pb;
use crate::pb::v1::presence_server::Presence as Service;
use crate::public::Presence;

use super::call::{CallContext, Rpc, refused};

pub(super) struct PresenceService {
    pub(super) service: Arc<dyn Presence>,
    pub(super) calls: CallContext,
}

#[tonic::async_trait]
impl Service for PresenceService {
    async fn list(&self, request: Request<pb::ListMembersRequest>) -> Rpc<pb::ListMembersResponse> {
        let (caller, raw) = self.calls.take(request);
        let id = caller.request_id.clone();
        let query = MemberQuery::try_from(raw).map_err(|bad| self.calls.malformed(bad, &caller))?;
        let topic = query.topic.clone();
        let list = self.service.list(caller, query).await;
        Ok(Response::new(list_to_pb(
            &topic,
            &list.map_err(refused(&id))?,
        )))
    }
}
