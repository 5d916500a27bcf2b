//! Security tests. The `sNN_` prefix of a name groups the tests of one threat, for use as a filter.

mod alone;
mod asked;
mod authors;
mod closing;
mod environment;
mod exhaustion;
mod frames;
mod grpc_port;
mod http2;
mod issuer;
mod keys;
mod limits;
mod nodes;
mod operator;
mod order;
mod page;
mod pages;
mod payloads;
mod presence;
mod privacy;
mod renewal;
mod requests;
mod revoke;
mod rights;
mod slow;
mod tls;
mod tokens;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use fanfare_server::config::{Allowed, Auth, Hidden};
use fanfare_tests::cluster::{Cluster, Setup};
use fanfare_tests::wait::until;
use fanfare_tests::wire::http::{self, Answer};
use http_::Method;
use jsonwebtoken::{Algorithm, EncodingKey};
use serde_json::{Value, json};

use ::http as http_;

/// The secret shared by the nodes and the token issuer of these tests.
const SECRET: &str = "a-secret-of-stories-that-has-32-bytes-and-more";

const TIMEOUT: Duration = Duration::from_secs(60);

/// Configures nodes that require a token for everything except reading `public.…`.
fn setup(nodes: usize) -> Setup {
    let patterns = |patterns: &[&str]| patterns.iter().map(|one| (*one).to_owned()).collect();
    Setup {
        closed: true,
        auth: Auth {
            secret: Hidden(SECRET.to_owned()),
            anonymous: Allowed {
                subscribe: patterns(&["public.>"]),
                ..Allowed::default()
            },
            user: Allowed {
                subscribe: patterns(&["user.{sub}.>"]),
                publish: patterns(&["user.{sub}.>"]),
                ..Allowed::default()
            },
            ..Auth::default()
        },
        ..Setup::of(nodes)
    }
}

fn closed(nodes: usize, story: impl AsyncFnOnce(&Cluster) -> Result<()>) -> Result<()> {
    Cluster::run_with(setup(nodes), story)
}

/// Seconds since 1970.
fn now() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| since.as_secs())
}

/// Signs a token that is valid for an hour. With `null` grants, the token has none.
fn token(subject: &str, grants: Value) -> String {
    let mut claims = json!({ "sub": subject, "exp": now() + 3_600 });
    if !grants.is_null() {
        claims["fanfare"] = grants;
    }
    signed(&json!({ "alg": "HS256", "typ": "JWT" }), &claims)
}

/// Signs this header and these claims with the correct secret, regardless of the header's
/// algorithm.
fn signed(head: &Value, claims: &Value) -> String {
    let part = |value: &Value| URL_SAFE_NO_PAD.encode(value.to_string());
    let text = format!("{}.{}", part(head), part(claims));
    let key = EncodingKey::from_secret(SECRET.as_bytes()).unwrap();
    let mark = jsonwebtoken::crypto::sign(text.as_bytes(), &key, Algorithm::HS256).unwrap();
    format!("{text}.{mark}")
}

/// Sends a request with an optional token. Retries if a busy machine has no leader for a moment,
/// because that is unrelated to the token.
async fn ask(
    cluster: &Cluster,
    method: Method,
    path: &str,
    token: Option<&str>,
    body: &str,
) -> Result<Answer> {
    let bearer = token.map(|token| format!("Bearer {token}"));
    let mut headers = vec![("content-type", "text/plain")];
    headers.extend(bearer.as_deref().map(|bearer| ("authorization", bearer)));
    let edge = &cluster.node(0).edge;
    until("an answer", TIMEOUT, || async {
        let body = Bytes::from(body.to_owned());
        let answer = http::send(edge, method.clone(), path, &headers, body).await?;
        ensure!(answer.status != 503, "{}", answer.text());
        Ok(answer)
    })
    .await
}

async fn get(cluster: &Cluster, path: &str, token: Option<&str>) -> Result<Answer> {
    ask(cluster, Method::GET, path, token, "").await
}

async fn publish(cluster: &Cluster, topic: &str, token: Option<&str>) -> Result<Answer> {
    let path = format!("/v1/publish?topic={topic}&timeout=30");
    ask(cluster, Method::POST, &path, token, "hello").await
}

/// Returns the code of an error response.
fn code(answer: &Answer) -> Result<String> {
    let body = answer.json()?;
    let code = body["code"].as_str();
    Ok(code
        .with_context(|| format!("no refusal: {body}"))?
        .to_owned())
}
