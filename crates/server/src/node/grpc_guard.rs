//! Keeps web pages away from the gRPC and peer ports. A page may POST to any address without a
//! preflight, and tonic would carry out such a request whatever its HTTP version and content type.

use axum::Router;
use axum::extract::Request;
use axum::middleware::{self, Next};
use axum::response::{IntoResponse as _, Response};
use fanfare_core::code::Code;
use fanfare_core::receipt::Refusal;
use fanfare_rpc::server::refused;
use http::{HeaderValue, Method, StatusCode, Version, header};

/// Wraps a router so that only gRPC calls reach it.
pub(super) fn guarded(router: Router) -> Router {
    router.layer(middleware::from_fn(
        async |request: Request, next: Next| match reject(&request) {
            Some(response) => response,
            None => next.run(request).await,
        },
    ))
}

/// Returns an error response if the request is not a gRPC call or comes from a browser.
fn reject(request: &Request) -> Option<Response> {
    let (headers, path) = (request.headers(), request.uri().path());
    let (status, code, detail) = if headers.contains_key(header::ORIGIN) {
        let detail = "the gRPC port does not serve web pages: use the HTTP port";
        (StatusCode::FORBIDDEN, Code::OriginNotAllowed, detail)
    } else if request.method() != Method::POST {
        // The CLI recognizes this port by an empty 200 response to a GET, and load balancers may
        // probe it the same way.
        (StatusCode::OK, Code::NoRoute, "a gRPC call is a POST")
    } else if request.version() != Version::HTTP_2 {
        let status = StatusCode::HTTP_VERSION_NOT_SUPPORTED;
        (status, Code::ProtocolError, "gRPC needs HTTP/2")
    } else if !headers.get(header::CONTENT_TYPE).is_some_and(is_grpc) {
        let status = StatusCode::UNSUPPORTED_MEDIA_TYPE;
        let detail = "the content type must be application/grpc";
        (status, Code::ProtocolError, detail)
    } else {
        return None;
    };
    let response: Response = refused(path, Refusal::new(code, detail));
    Some((status, response).into_response())
}

fn is_grpc(content_type: &HeaderValue) -> bool {
    let mut parts = content_type.as_bytes().split(|byte| b"+; ".contains(byte));
    parts
        .next()
        .is_some_and(|name| name.eq_ignore_ascii_case(b"application/grpc"))
}
