//! The HTTP API under `/apps/ID`: its routes, authentication and errors.

mod channels;
pub(super) mod events;
mod publish;
pub(super) mod signature;

use std::sync::Arc;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use fanfare_core::code::Code;
use fanfare_core::limit::BATCH_BYTES;
use fanfare_core::receipt::Refusal;
use fanfare_edge::admission::checkpoint;
use fanfare_edge::auth::{Principal, Validity};
use http::{StatusCode, header};
use serde_json::{Value, json};

use super::Apps;
use super::app::App;
use super::errors::status;
use super::services::{AppUser, CountConnections, Terminate};
use crate::call::Call;
use crate::cluster::Cluster;
use crate::problem::refusal_response;
use crate::route::{FailedRequest, OriginRule, Route};
use crate::router::Routes;
use signature::Query;

const GET: &str = "GET, OPTIONS";
const POST: &str = "POST, OPTIONS";

/// A request with a valid signature.
struct Request {
    app: Arc<App>,
    call: Call,
    principal: Principal,
    query: Query,
    body: Bytes,
}

/// The reason why a request has failed.
enum Failure {
    Refused(Refusal),
    /// Some events were stored, and others were not or may not have been.
    Partial {
        why: Box<Refusal>,
        stored: Vec<Value>,
    },
}

impl From<Refusal> for Failure {
    fn from(why: Refusal) -> Self {
        Self::Refused(why)
    }
}

pub(super) fn add_routes(routes: &mut Routes, prefix: &str, apps: Apps) {
    let mut api = Api {
        routes,
        prefix: prefix.into(),
        apps,
    };
    api.add(POST, "/apps/{app}/events", publish::trigger);
    api.add(POST, "/apps/{app}/batch_events", publish::trigger_batch);
    api.add(GET, "/apps/{app}/channels", channels::list);
    api.add(GET, "/apps/{app}/channels/{channel}", channels::show);
    api.add(GET, "/apps/{app}/channels/{channel}/users", channels::users);
    api.add(GET, "/apps/{app}/connections", connections);
    api.add(
        POST,
        "/apps/{app}/users/{user}/terminate_connections",
        terminate,
    );
}

struct Api<'a> {
    routes: &'a mut Routes,
    prefix: Arc<str>,
    apps: Apps,
}

impl Api<'_> {
    fn add<F, E>(&mut self, methods: &'static str, path: &'static str, handler: fn(Request) -> F)
    where
        F: Future<Output = Result<Value, E>> + Send + 'static,
        E: Into<Failure> + 'static,
    {
        let route = Route {
            origins: OriginRule::Any,
            ..Route::backend(methods, render_error)
        };
        let (apps, prefix) = (self.apps.clone(), self.prefix.clone());
        self.routes.add(
            &format!("{}{path}", self.prefix),
            route,
            move |call, body| {
                let (apps, prefix) = (apps.clone(), prefix.clone());
                async move {
                    let request = Request::authenticate(&apps, &prefix, call, body).await?;
                    match handler(request).await.map_err(E::into) {
                        Ok(body) => Ok(respond(StatusCode::OK, &body)),
                        Err(Failure::Refused(why)) => Err(why.into()),
                        Err(Failure::Partial { why, stored }) => Ok(render_partial(&why, stored)),
                    }
                }
            },
        );
    }
}

impl Request {
    async fn authenticate(
        apps: &[Arc<App>],
        prefix: &str,
        call: Call,
        body: Body,
    ) -> Result<Self, Refusal> {
        let query = Query::parse(call.query());
        let app = call.count_if_refused(signer(apps, prefix, &call, &query))?;
        let (grants, client) = (app.backend_grants.clone(), call.client.clone());
        let access = call.edge().access();
        let principal = access.principal(None, grants, Validity::default(), client)?;
        let principal = principal.as_backend(&format!("Pusher app {}", app.id()));
        checkpoint().await;
        let body = crate::body::read(&call, body, BATCH_BYTES).await;
        let verified = body.and_then(|body| query.verify_body(&body).map(|()| body));
        let body = call.count_if_refused(verified)?;
        Ok(Self {
            app,
            call,
            principal,
            query,
            body,
        })
    }

    fn cluster(&self) -> &Cluster {
        self.call.gateway().cluster()
    }
}

/// Returns the app that has signed a request. The signature covers the body's digest, so it can be
/// verified before the body is read.
fn signer(
    apps: &[Arc<App>],
    prefix: &str,
    call: &Call,
    query: &Query,
) -> Result<Arc<App>, Refusal> {
    let id = call.param("app");
    let unknown = || Refusal::new(Code::NoRoute, "no app has this id: check `pusher.app_id`");
    let app = apps.iter().find(|app| app.id() == id).ok_or_else(unknown)?;
    query.verify(app, prefix, call)?;
    Ok(Arc::clone(app))
}

async fn connections(request: Request) -> Result<Value, Refusal> {
    let app_id = request.app.id().to_owned();
    let counts = request.cluster().ask::<CountConnections>(app_id).await?;
    Ok(json!({"connections": counts.iter().sum::<usize>()}))
}

async fn terminate(request: Request) -> Result<Value, Refusal> {
    let user = AppUser {
        app_id: request.app.id().to_owned(),
        user_id: request.call.param("user").into_owned(),
    };
    request.cluster().ask::<Terminate>(user).await?;
    Ok(json!({}))
}

fn error_body(refusal: &Refusal) -> Value {
    json!({"error": refusal.detail, "code": refusal.wire_code().as_str()})
}

fn render_error(_: &FailedRequest<'_>, refusal: &Refusal) -> Response {
    refusal_response(refusal, respond(status(refusal), &error_body(refusal)))
}

/// Renders the failure of a request that must not be repeated. SDKs raise an error for the status 424,
/// and unlike 429 and 5xx it is in no proxy's list of statuses to retry.
fn render_partial(why: &Refusal, stored: Vec<Value>) -> Response {
    let mut body = error_body(why);
    body["stored"] = stored.into();
    let status = match why.is_retryable() {
        true => StatusCode::FAILED_DEPENDENCY,
        false => status(why),
    };
    refusal_response(why, respond(status, &body))
}

fn respond(status: StatusCode, body: &Value) -> Response {
    let headers = [
        (header::CONTENT_TYPE, "application/json"),
        (header::CACHE_CONTROL, "no-store"),
    ];
    (status, headers, body.to_string()).into_response()
}
