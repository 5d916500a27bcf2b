//! Serves the next publish on a connection without parsing, routing and authenticating it again.

use std::sync::Arc;

use bytes::Bytes;
use fanfare_core::grant::Act;
use fanfare_edge::auth::Principal;
use fanfare_http::{PostHandler, PostReply};
use fanfare_protocol::json::draft::{self, DraftHeaders};
use fanfare_protocol::query::PublishQuery;
use futures_util::future::{BoxFuture, FutureExt as _};
use http::StatusCode;

use super::{ack_body, ack_status, acked, publish_problem};
use crate::Gateway;
use crate::middleware::context::RequestContext;
use crate::middleware::guard::{Requester, admit};
use crate::middleware::origin::Origin;

/// What the headers of a successful publish without an idempotency key have determined.
pub(super) struct NextPublish {
    pub(super) gateway: Gateway,
    pub(super) origin: Origin,
    pub(super) principal: Principal,
    pub(super) content_type: Option<Box<[u8]>>,
    /// The status of its response.
    pub(super) status: StatusCode,
}

impl PostHandler for NextPublish {
    /// Leaves every invalid request to the router, which reports the error.
    fn post(self: Arc<Self>, query: &str, body: Bytes) -> Option<BoxFuture<'static, PostReply>> {
        let query = PublishQuery::read(query).ok()?;
        self.principal
            .rights
            .check(Act::Publish, &query.topic)
            .ok()?;
        let headers = DraftHeaders {
            content_type: self.content_type.as_deref(),
            ..DraftHeaders::default()
        };
        let timeout = query.timeout;
        let draft = draft::of_request(query, headers, body, &self.gateway.limits()).ok()?;
        admit(self.gateway.edge(), Requester::Repeating(&self.principal)).ok()?;
        let context = RequestContext::new(self.gateway.clone(), self.origin.clone());
        let reply = async move {
            let edge = self.gateway.edge();
            let response = match edge.publish(&self.principal, draft, timeout).await {
                Ok(receipt) if ack_status(&receipt) == self.status => {
                    return PostReply::Similar {
                        request_id: context.id.text,
                        body: ack_body(receipt),
                    };
                }
                Ok(receipt) => acked(receipt),
                Err(refusal) => publish_problem(&refusal, &context.id),
            };
            PostReply::Other(context.finish(response))
        };
        Some(reply.boxed())
    }
}
