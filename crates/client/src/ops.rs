//! Requests to a node's ops endpoint: `GET` routes such as readiness, and cluster creation.

use std::time::Duration;

use bytes::Bytes;
use fanfare_protocol::json::problem::Problem;
use fanfare_types::id::ClusterId;
use http::{Request, Response};
use http_body_util::Full;

use crate::endpoint::Address;
use crate::http::Http;
use crate::machine::Machine;
use crate::server_error::{AdminError, Ending, ServerError, UNSUPPORTED};

/// The timeout for creating a cluster.
const INIT_TIMEOUT: Duration = Duration::from_secs(60);

/// A response of the ops endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpsResponse {
    /// The HTTP status.
    pub status: u16,
    /// The body, with surrounding white space trimmed.
    pub text: String,
}

/// Sends a `GET` for `path` (`/healthz`, `/readyz` or `/metrics`) to an ops endpoint, with the
/// timeout `limit`.
///
/// Every HTTP status is returned as `Ok`, so the only errors are `Unreachable` and `NoAnswer`. If
/// the node has an `ops.token`, that must be the machine's credential.
pub async fn ask_ops(
    machine: &Machine,
    ops: &Address,
    path: &str,
    limit: Duration,
) -> Result<OpsResponse, AdminError> {
    let response = send_request(machine, ops, Request::get(path), Bytes::new(), limit).await?;
    Ok(OpsResponse {
        status: response.status().as_u16(),
        text: String::from_utf8_lossy(response.body()).trim().to_owned(),
    })
}

async fn send_request(
    machine: &Machine,
    ops: &Address,
    request: http::request::Builder,
    body: Bytes,
    limit: Duration,
) -> Result<Response<Bytes>, AdminError> {
    let request = machine.authorized(request).await.body(Full::new(body));
    let request = request.map_err(|error| AdminError::Unreachable(error.to_string()))?;
    let mut http = Http::new(machine.clone(), ops.clone());
    let result = tokio::select! { biased;
        result = http.send_and_read(request) => result,
        () = machine.clock.sleep(limit) => Err(Ending::Cut("no answer in time".to_owned())),
    };
    Ok(result?)
}

/// A newly created cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Made {
    /// The cluster's id.
    pub cluster: String,
    pub shards: u64,
    /// The whole response, as JSON.
    pub answer: String,
}

/// The result of [`begin_cluster`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Begun {
    Made(Made),
    /// The node refused, because it is already a member of a cluster.
    There {
        /// The id of that cluster.
        cluster: String,
        told: Box<ServerError>,
    },
}

/// Creates a cluster from the seeds of the node whose ops endpoint is `ops`. Fails if the node is
/// already a member of one.
pub async fn init_cluster(
    machine: &Machine,
    ops: &Address,
    shards: u32,
) -> Result<Made, AdminError> {
    match begin_cluster(machine, ops, shards).await? {
        Begun::Made(made) => Ok(made),
        Begun::There { told, .. } => Err(AdminError::Refused(told)),
    }
}

/// Like [`init_cluster`], but returns the id of the existing cluster if the node is already a
/// member.
pub async fn begin_cluster(
    machine: &Machine,
    ops: &Address,
    shards: u32,
) -> Result<Begun, AdminError> {
    let request = Request::post(format!("/cluster/init?shards={shards}"));
    let response = send_request(machine, ops, request, Bytes::new(), INIT_TIMEOUT).await?;
    let (status, body) = (response.status().as_u16(), response.into_body());
    if status != 200 {
        let told = Box::new(refusal(status, &body));
        let json: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
        return match json["cluster"].as_str() {
            Some(cluster) => Ok(Begun::There {
                cluster: cluster.to_owned(),
                told,
            }),
            None => Err(AdminError::Refused(told)),
        };
    }
    let json: serde_json::Value = serde_json::from_slice(&body).map_err(|_| strange())?;
    Ok(Begun::Made(Made {
        cluster: json["cluster"].as_str().unwrap_or_default().to_owned(),
        shards: json["shards"].as_u64().unwrap_or_default(),
        answer: json.to_string(),
    }))
}

/// A cluster that is held after a restore. It is not covered by the compatibility promise.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restoring {
    pub cluster: ClusterId,
    /// When the snapshot that its metadata is from was started, in Unix milliseconds.
    pub snapshot_ms: u64,
    /// Whether this request has created it.
    pub is_new: bool,
}

/// Creates a held cluster from the encoded description of a snapshot, or finds the one that is being
/// restored. It is not covered by the compatibility promise.
#[doc(hidden)]
pub async fn restore_cluster(
    machine: &Machine,
    ops: &Address,
    source: Bytes,
) -> Result<Restoring, AdminError> {
    let request = Request::post("/cluster/restore");
    let response = send_request(machine, ops, request, source, INIT_TIMEOUT).await?;
    let (status, body) = (response.status().as_u16(), response.into_body());
    if status == 404 {
        let why = "the node's release is too old to restore a snapshot: start a newer one";
        let too_old = ServerError::local(UNSUPPORTED, why);
        return Err(AdminError::Refused(Box::new(too_old)));
    }
    if status != 200 {
        return Err(AdminError::Refused(Box::new(refusal(status, &body))));
    }
    let read = || {
        let json: serde_json::Value = serde_json::from_slice(&body).ok()?;
        Some(Restoring {
            cluster: ClusterId(u128::from_str_radix(json["cluster"].as_str()?, 16).ok()?),
            snapshot_ms: json["snapshot_ms"].as_u64()?,
            is_new: json["made"].as_bool()?,
        })
    };
    read().ok_or_else(strange)
}

/// Converts an unsuccessful response, whose body may be plain text.
fn refusal(status: u16, body: &[u8]) -> ServerError {
    let mut error = ServerError::from_http(status, body);
    if Problem::read(body).is_err() {
        error.problem.detail = String::from_utf8_lossy(body).trim().to_owned();
    }
    error
}

fn strange() -> AdminError {
    AdminError::NoAnswer("the answer is not part of this protocol".to_owned())
}

#[cfg(test)]
mod tests;
