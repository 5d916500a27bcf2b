//! The kind of tower service that a listener serves.

use std::convert::Infallible;

use axum::body::Body;
use http::{Request, Response};
use tower::Service;

/// A tower service that handles HTTP requests and cannot fail, such as an axum router.
///
/// A request's extensions hold the client's address as `ConnectInfo<SocketAddr>`, and its
/// certificate if it presented one.
pub trait HttpService:
    Service<Request<Body>, Response = Response<Body>, Error = Infallible, Future: Send>
    + Clone
    + Send
    + Sync
    + 'static
{
}

impl<S> HttpService for S where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible, Future: Send>
        + Clone
        + Send
        + Sync
        + 'static
{
}
