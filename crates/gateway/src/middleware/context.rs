//! Assigns each request its id, and adds the headers that every response has.

use axum::extract::Request;
use axum::response::Response;
use fanfare_core::code::WireCode;
use http::StatusCode;
use http::header::{self, HeaderName, HeaderValue};

use super::origin::Origin;
use crate::Gateway;
use crate::problem::{RequestId, omitted_body};
use crate::route::OriginRule;

pub(crate) const REQUEST_ID: &str = "fanfare-request-id";

/// What is known about a request before it reaches its route.
pub(crate) struct RequestContext {
    pub(crate) gateway: Gateway,
    pub(crate) id: RequestId,
    pub(crate) origin: Origin,
}

impl RequestContext {
    /// Creates the context of a request.
    pub(crate) fn of(gateway: Gateway, request: &Request, rule: OriginRule) -> Self {
        let origin = match rule {
            OriginRule::Edge => Origin::of(request, &gateway.config().origins),
            OriginRule::Any => Origin::Allowed(HeaderValue::from_static("*")),
        };
        Self::new(gateway, origin)
    }

    /// Counts a request and assigns its id.
    pub(crate) fn new(gateway: Gateway, origin: Origin) -> Self {
        if let Some(edge) = gateway.started() {
            edge.deps().metrics.requests.inc();
        }
        let id = RequestId::new(&*gateway.deps().rng, &gateway.config().base_path);
        Self {
            gateway,
            id,
            origin,
        }
    }

    /// Adds the common headers to the response, and counts it if it is an error.
    pub(crate) fn finish(&self, mut response: Response) -> Response {
        if let Some(code) = response.extensions().get::<WireCode>()
            && let Some(edge) = self.gateway.started()
        {
            edge.deps().metrics.refusals.note(*code);
        }
        if matches!(
            response.status(),
            StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED
        ) {
            *response.body_mut() = omitted_body();
        }
        let headers = response.headers_mut();
        if let Ok(id) = HeaderValue::from_str(&self.id.text) {
            headers.insert(const { HeaderName::from_static(REQUEST_ID) }, id);
        }
        headers.insert(
            header::X_CONTENT_TYPE_OPTIONS,
            const { HeaderValue::from_static("nosniff") },
        );
        headers.insert(
            header::REFERRER_POLICY,
            const { HeaderValue::from_static("no-referrer") },
        );
        let origins = &self.gateway.config().origins;
        self.origin.add_cors_headers(&mut response, origins);
        response
    }
}
