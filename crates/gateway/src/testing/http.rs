//! Sends HTTP requests to a fixture's router, without a socket.

use std::net::SocketAddr;

use axum::body::Body;
use axum::extract::ConnectInfo;
use fanfare_host::Stream;
use fanfare_host::simulated::pipe;
use fanfare_http::HttpService;
use fanfare_protocol::poll::PollBody;
use http::{HeaderMap, Response, request};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use serde_json::Value;
use tower::ServiceExt as _;

use super::Fixture;

/// The URI that publishes to the topic `news`.
pub(crate) const NEWS: &str = "/v1/publish?topic=news";

pub(crate) fn post(uri: &str) -> request::Builder {
    http::Request::post(uri)
}

/// Returns a POST from a public address, to which the limits per address apply.
pub(crate) fn remote_post(uri: &str) -> request::Builder {
    post(uri).extension(ConnectInfo(SocketAddr::from(([192, 0, 2, 1], 5))))
}

pub(crate) fn batch() -> request::Builder {
    post("/v1/publish/batch").header("Content-Type", "application/x-ndjson")
}

pub(crate) struct HttpResponse {
    pub(crate) status: u16,
    pub(crate) headers: HeaderMap,
    pub(crate) body: String,
}

/// Passes a request for the host `edge.example` to a router.
pub(crate) async fn call(
    router: &impl HttpService,
    request: request::Builder,
    body: impl Into<Body>,
) -> Response<Body> {
    let request = request.header("host", "edge.example").body(body.into());
    router.clone().oneshot(request.unwrap()).await.unwrap()
}

impl HttpResponse {
    /// Reads a response to its end.
    pub(crate) async fn read(response: Response<Body>) -> Self {
        let (parts, body) = response.into_parts();
        let body = body.collect().await.unwrap().to_bytes();
        Self {
            status: parts.status.as_u16(),
            headers: parts.headers,
            body: String::from_utf8(body.to_vec()).unwrap(),
        }
    }

    /// Returns the body of a successful poll.
    pub(crate) fn poll(&self) -> PollBody {
        assert_eq!(self.status, 200, "{}", self.body);
        PollBody::read(self.body.as_bytes()).unwrap()
    }

    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|_| panic!("not JSON: {}", self.body))
    }

    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers
            .get(name)
            .map_or("", |value| value.to_str().unwrap())
    }

    /// Checks an error response, and returns it as `STATUS CODE OUTCOME ADVICE`.
    pub(crate) fn problem(&self) -> String {
        let json = self.json();
        let text = |name: &str| json[name].as_str().unwrap().to_owned();
        assert_eq!(self.header("content-type"), "application/problem+json");
        assert_eq!(json["status"], self.status);
        assert_eq!(json["type"], format!("/v1/errors/{}", text("code")));
        assert_eq!(json["request_id"], self.header("fanfare-request-id"));
        let [code, outcome, advice] = ["code", "outcome", "advice"].map(text);
        format!("{} {code} {outcome} {advice}", self.status)
    }
}

impl Fixture {
    /// Opens an HTTP connection to the router, which buffers `room` bytes in each direction.
    pub(crate) fn connect(&self, room: usize) -> Stream {
        let (client, server) = pipe(room);
        let with_body = |request: http::Request<Incoming>| request.map(Body::new);
        let service = TowerToHyperService::new(self.router.clone().map_request(with_body));
        self.deps.tracker.spawn(async move {
            hyper::server::conn::http1::Builder::new()
                .serve_connection(TokioIo::new(server), service)
                .with_upgrades()
                .await
                .ok();
        });
        client
    }

    pub(crate) async fn send(
        &self,
        request: request::Builder,
        body: impl Into<Body>,
    ) -> HttpResponse {
        let response = HttpResponse::read(call(&self.router, request, body).await).await;
        assert_eq!(response.header("fanfare-request-id").len(), 16);
        assert_eq!(response.header("x-content-type-options"), "nosniff");
        response
    }
}
