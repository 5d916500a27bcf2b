//! What the middleware needs to know about a route.

use axum::extract::Request;
use axum::response::Response;
use fanfare_core::receipt::Refusal;
use http::header::ACCEPT;
use http::{HeaderMap, HeaderValue, Method, Uri};

use crate::Gateway;
use crate::problem::{RequestId, problem};

/// The policy of a route. Start from [`get`](Self::get), [`post`](Self::post) or
/// [`stream`](Self::stream), and override what differs.
pub(crate) struct Route {
    /// The methods, as listed in `Allow`.
    pub(crate) allow: &'static str,
    /// True if the response is the same for everyone. Such a route accepts any `Host`, because
    /// monitors often send one of their own.
    pub(crate) public: bool,
    /// True if the route belongs to a dialect, whose clients may use the old server's host name.
    pub(crate) is_dialect: bool,
    /// True if the response has no end.
    pub(crate) streaming: bool,
    /// True if requests without a valid API key count against `edge.per_ip.requests`.
    pub(crate) rate_limited: bool,
    /// True if the path is compared before axum is asked, which saves four allocations for each
    /// request. The path must have no parameters.
    pub(crate) frequent: bool,
    /// True if the operator's console may use the route. Streams must not set this, because the ops
    /// port has few connections to spare.
    pub(crate) console: bool,
    /// Renders the refusals of the handler, the rate limit and the readiness check.
    pub(crate) render_error: RenderError,
    /// True if `render_error` also renders the refusal of a host, a method or an origin.
    pub(crate) renders_all_errors: bool,
    /// Sends a refusal of the rate limit or the readiness check over a WebSocket. It returns `None`
    /// if the request is not a valid handshake.
    pub(crate) refuse_upgraded: Option<UpgradeRefuser>,
    pub(crate) origins: OriginRule,
    /// Responds while the node is starting, in place of the usual refusal.
    pub(crate) while_starting: Option<Responder>,
}

/// The pages that may use a route.
#[derive(Clone, Copy)]
pub(crate) enum OriginRule {
    /// Those that `edge.allowed_origins` allows, also with cookies.
    Edge,
    /// All pages, without cookies. The handler may apply a rule of its own.
    Any,
}

pub(crate) type RenderError = fn(&FailedRequest<'_>, &Refusal) -> Response;
type UpgradeRefuser = Box<dyn Fn(&Gateway, &Request, &Refusal) -> Option<Response> + Send + Sync>;
type Responder = Box<dyn Fn(&Gateway, &RequestId, &Request) -> Response + Send + Sync>;

impl Route {
    pub(crate) fn get() -> Self {
        Self::allowing("GET, HEAD, OPTIONS")
    }

    pub(crate) fn post() -> Self {
        Self::allowing("POST, OPTIONS")
    }

    pub(crate) fn delete() -> Self {
        Self::allowing("DELETE, OPTIONS")
    }

    /// Returns the policy of a stream, which does not support HEAD.
    pub(crate) fn stream() -> Self {
        Self {
            streaming: true,
            ..Self::allowing("GET, OPTIONS")
        }
    }

    /// Returns the policy of a health check, which `respond` also serves while the node is starting.
    pub(crate) fn health_check(respond: fn(&Gateway) -> Response) -> Self {
        Self {
            public: true,
            // A refused health check would take the node away from all clients.
            rate_limited: false,
            while_starting: Some(Box::new(move |gateway, _, _| respond(gateway))),
            ..Self::get()
        }
    }

    /// Returns the policy of a dialect's route, all of whose errors have the dialect's format.
    pub(crate) fn dialect(allow: &'static str, render_error: RenderError) -> Self {
        Self {
            render_error,
            renders_all_errors: true,
            is_dialect: true,
            ..Self::allowing(allow)
        }
    }

    /// Returns the policy of a dialect's route for backends, whose own servers do not limit them.
    /// The handler must pass every other request to [`Call::count`](crate::call::Call::count).
    pub(crate) fn backend(allow: &'static str, render_error: RenderError) -> Self {
        Self {
            rate_limited: false,
            ..Self::dialect(allow, render_error)
        }
    }

    pub(crate) fn allowing(allow: &'static str) -> Self {
        Self {
            allow,
            public: false,
            is_dialect: false,
            streaming: false,
            rate_limited: true,
            frequent: false,
            console: false,
            render_error: |request, refusal| problem(refusal, request.id),
            renders_all_errors: false,
            refuse_upgraded: None,
            origins: OriginRule::Edge,
            while_starting: None,
        }
    }

    /// Returns true if a request opens a session. Mercure also publishes on the route of its stream.
    pub(crate) fn opens_session(&self, method: &Method) -> bool {
        self.streaming && method != Method::POST
    }

    pub(crate) fn for_console(mut self) -> Self {
        self.console = true;
        self
    }

    /// Refuses a request that does not reach the handler, in the format of this route.
    pub(crate) fn refuse(
        &self,
        gateway: &Gateway,
        id: &RequestId,
        request: &Request,
        refusal: &Refusal,
    ) -> Response {
        if let Some(refuse) = &self.refuse_upgraded
            && request.method() == Method::GET
            && let Some(response) = refuse(gateway, request, refusal)
        {
            return response;
        }
        let failed = FailedRequest {
            gateway,
            id,
            method: request.method(),
            uri: request.uri(),
            accept: request.headers().get(ACCEPT),
            headers: Some(request.headers()),
        };
        failed.render(self.render_error, refusal)
    }

    pub(crate) fn allows(&self, method: &Method) -> bool {
        let mut names = self.allow.as_bytes().split(|byte| *byte == b',');
        names.any(|name| name.trim_ascii_start() == method.as_str().as_bytes())
    }
}

/// The parts of a request on which the format of its error may depend.
pub(crate) struct FailedRequest<'a> {
    pub(crate) gateway: &'a Gateway,
    pub(crate) id: &'a RequestId,
    pub(crate) method: &'a Method,
    pub(crate) uri: &'a Uri,
    pub(crate) accept: Option<&'a HeaderValue>,
    /// `None` for a [`Rejection`], because the handler has consumed them.
    pub(crate) headers: Option<&'a HeaderMap>,
}

impl FailedRequest<'_> {
    /// Renders a refusal, and marks the response so that the context layer counts it.
    pub(crate) fn render(&self, render: RenderError, refusal: &Refusal) -> Response {
        let mut response = render(self, refusal);
        response.extensions_mut().get_or_insert(refusal.wire_code());
        response
    }

    pub(crate) fn query(&self) -> &str {
        self.uri.query().unwrap_or("")
    }

    pub(crate) fn accept(&self) -> Option<&str> {
        self.accept?.to_str().ok()
    }
}

/// The error of a handler. The router renders it with [`Route::render_error`].
pub(crate) struct Rejection(pub(crate) Refusal);

impl From<Refusal> for Rejection {
    fn from(refusal: Refusal) -> Self {
        Self(refusal)
    }
}
