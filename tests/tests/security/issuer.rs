//! Tokens from an issuer that publishes its keys, as Keycloak does. The test runs the issuer on
//! loopback.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use ::http::Method;
use anyhow::{Result, ensure};
use fanfare_host::{Certificate, Listener as _, Stream, TcpListener, TlsAcceptor};
use fanfare_tests::process::Process;
use fanfare_tests::wait::until;
use fanfare_tests::wire::http::HttpResponse;
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::code;
use crate::support::{
    TIMEOUT, command, contains, expect_status, in_temp_dir, now, run_to_end, send_as,
};

const ISSUER: &str = "https://login.example/realms/shop";

/// The state of the mock issuer's key endpoint.
#[derive(Default)]
struct Issuer {
    published: AtomicBool,
    requests: AtomicU64,
}

impl Issuer {
    /// Serves until the test ends.
    async fn serve(self: Arc<Self>, endpoint: TcpListener) -> Result<()> {
        let chain = include_str!("../../../crates/host/testdata/node.pem");
        let key = include_str!("../../../crates/host/testdata/node.key.pem");
        let secured = TlsAcceptor::new(&Certificate::read(chain, key)?, None)?;
        loop {
            let (stream, from) = endpoint.accept().await?;
            // A node that times out disconnects and retries, so errors are ignored.
            self.respond(secured.over(&stream, from)).await.ok();
        }
    }

    async fn respond(&self, mut stream: Stream) -> Result<()> {
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") && stream.read_buf(&mut head).await? > 0 {}
        ensure!(head.starts_with(b"GET /realms/shop/certs HTTP/1.1\r\n"));
        self.requests.fetch_add(1, Ordering::Relaxed);
        let (status, body) = match self.published.load(Ordering::Relaxed) {
            true => (
                "200 OK",
                include_str!("../../../crates/edge/testdata/jwks.json"),
            ),
            false => ("503 Service Unavailable", ""),
        };
        let length = body.len();
        let response = format!("HTTP/1.1 {status}\r\nContent-Length: {length}\r\n\r\n{body}");
        Ok(stream.write_all(response.as_bytes()).await?)
    }
}

/// Signs a token like Keycloak's, with no fanfare claims.
fn token(id: &str, claims: &Value) -> Result<String> {
    let key = include_bytes!("../../../crates/edge/testdata/rsa.key.pem");
    let head = Header {
        kid: Some(id.to_owned()),
        ..Header::new(Algorithm::RS256)
    };
    Ok(jsonwebtoken::encode(
        &head,
        claims,
        &EncodingKey::from_rsa_pem(key)?,
    )?)
}

#[test]
fn s20_a_token_of_an_issuer_reads_only_the_topics_of_its_user() -> Result<()> {
    in_temp_dir(async |dir| {
        let issuer = Arc::new(Issuer::default());
        let endpoint = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("https://{}/realms/shop/certs", endpoint.local_addr()?);
        tokio::select! {
            ended = Arc::clone(&issuer).serve(endpoint) => ended,
            inspected = story(dir, &issuer, &url) => inspected,
        }
    })
}

async fn story(dir: &Path, issuer: &Issuer, url: &str) -> Result<()> {
    let ca = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../crates/host/testdata/ca.pem"
    );
    let env = [
        ("FANFARE_OUTBOUND__CA_FILE", ca),
        ("FANFARE_AUTH__JWKS_URL", url),
        ("FANFARE_AUTH__ISSUER", ISSUER),
        ("FANFARE_AUTH__AUDIENCE", "push"),
        ("FANFARE_AUTH__USER__SUBSCRIBE", "user.{sub}.>"),
    ];
    let node = Process::single(dir, &env).await?;
    let claims = json!({
        "iss": ISSUER, "aud": ["push", "account"], "sub": "7f3a", "exp": now() + 300,
        "iat": now(), "typ": "Bearer", "scope": "openid email", "realm_access": { "roles": ["user"] },
    });
    let read = async |topic: &str, token: &str| -> Result<HttpResponse> {
        let path = format!("/v1/poll?topic={topic}");
        send_as(&node.node.edge, Method::GET, &path, Some(token), &[], "").await
    };
    let good = token("rsa", &claims)?;
    // The node is ready without the issuer, and its error is retryable.
    let early = read("user.7f3a.inbox", &good).await?;
    ensure!(
        early.status == 503 && code(&early)? == "not_ready",
        "{}",
        early.text()
    );
    issuer.published.store(true, Ordering::Relaxed);
    until("the issuer's keys", TIMEOUT, || async {
        let response = read("user.7f3a.inbox", &good).await?;
        expect_status(&response, 200)
    })
    .await?;
    for topic in ["user.other.inbox", "news"] {
        let response = read(topic, &good).await?;
        ensure!(
            code(&response)? == "forbidden",
            "{topic}: {}",
            response.text()
        );
    }
    // `token inspect` uses the same keys.
    let inspected = run_to_end(command(&["token", "inspect", &good])?.envs(env)).await?;
    contains(&inspected.done()?.stdout, &["user.7f3a.>"])?;
    // An unknown key is rejected after a fetch, and key ids are never used as paths or URLs.
    let made_up = ["unknown", "../../dev/null", "https://127.0.0.1:1/"];
    let requests = issuer.requests.load(Ordering::Relaxed);
    until("rejections", TIMEOUT, || async {
        let mut codes = Vec::new();
        for id in made_up {
            codes.push(code(&read("user.7f3a.inbox", &token(id, &claims)?).await?)?);
        }
        ensure!(codes == ["unauthenticated"; 3], "{codes:?}");
        Ok(())
    })
    .await?;
    ensure!(issuer.requests.load(Ordering::Relaxed) > requests);
    let mut strange = claims.clone();
    strange["aud"] = json!("shop");
    let response = read("user.7f3a.inbox", &token("rsa", &strange)?).await?;
    ensure!(code(&response)? == "unauthenticated", "{}", response.text());
    Ok(())
}
