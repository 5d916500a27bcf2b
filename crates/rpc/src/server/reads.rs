//! The `fanfare.v1.History` and `fanfare.v1.Presence` services.

use fanfare_core::presence::MemberQuery;
use fanfare_core::state::StateRequest;
use tonic::Request;

use crate::convert::history::{page_to_pb, state_to_pb};
use crate::convert::presence::list_to_pb;
use crate::pb::v1 as pb;
use crate::public::{History, HistoryRequest, Presence};

use super::call::{Handler, Rpc};

#[tonic::async_trait]
impl pb::history_server::History for Handler<dyn History> {
    async fn page(&self, request: Request<pb::PageRequest>) -> Rpc<pb::PageResponse> {
        let page = |caller, request: HistoryRequest| async move {
            let topic = request.topic.clone();
            let page = self.service.page(caller, request).await?;
            Ok(page_to_pb(&topic, &page))
        };
        self.calls.respond(request, TryFrom::try_from, page).await
    }

    async fn state(&self, request: Request<pb::StateRequest>) -> Rpc<pb::StateResponse> {
        let read = |caller, request: StateRequest| async move {
            let topic = request.topic.clone();
            let state = self.service.state(caller, request).await?;
            Ok(state_to_pb(&topic, &state))
        };
        self.calls.respond(request, TryFrom::try_from, read).await
    }
}

#[tonic::async_trait]
impl pb::presence_server::Presence for Handler<dyn Presence> {
    async fn list(&self, request: Request<pb::ListMembersRequest>) -> Rpc<pb::ListMembersResponse> {
        let list = |caller, query: MemberQuery| async move {
            let topic = query.topic.clone();
            let list = self.service.list(caller, query).await?;
            Ok(list_to_pb(&topic, &list))
        };
        self.calls.respond(request, TryFrom::try_from, list).await
    }
}
