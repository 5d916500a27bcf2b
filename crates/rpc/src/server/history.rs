//! The `fanfare.v1.History` service.

use std::sync::Arc;

use tonic::{Request, Response};

use crate::convert::history::page_to_pb;
use crate::pb::v1 as pb;
use crate::pb::v1::history_server::History as Service;
use crate::public::{History, HistoryRequest};

use super::call::{CallContext, Rpc, refused};

pub(super) struct HistoryService {
    pub(super) service: Arc<dyn History>,
    pub(super) calls: CallContext,
}

#[tonic::async_trait]
impl Service for HistoryService {
    async fn page(&self, request: Request<pb::PageRequest>) -> Rpc<pb::PageResponse> {
        let (caller, raw) = self.calls.take(request);
        let id = caller.request_id.clone();
        let request =
            HistoryRequest::try_from(raw).map_err(|bad| self.calls.malformed(bad, &caller))?;
        let topic = request.topic.clone();
        let page = self
            .service
            .page(caller, request)
            .await
            .map_err(refused(&id))?;
        Ok(Response::new(page_to_pb(&topic, &page)))
    }
}
