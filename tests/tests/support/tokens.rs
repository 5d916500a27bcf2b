//! Tokens, signed without the product's code.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use fanfare_server::config::Hidden;
use fanfare_tests::cluster::Setup;
use fanfare_tests::wire::machine;
use jsonwebtoken::{Algorithm, EncodingKey};
use serde_json::{Value, json};

/// The secret shared by the nodes and the token issuer of these tests.
pub const SECRET: &str = "a-secret-of-stories-that-has-32-bytes-and-more";

/// Configures open nodes that also accept tokens.
pub fn with_secret(nodes: usize) -> Setup {
    let mut setup = Setup::of(nodes);
    setup.auth.secret = Hidden(SECRET.to_owned());
    setup
}

/// Configures nodes that require a token for everything.
pub fn requiring_tokens(nodes: usize) -> Setup {
    Setup {
        closed: true,
        ..with_secret(nodes)
    }
}

/// Seconds since 1970.
pub fn now() -> u64 {
    machine::current().clock.wall_ms() / 1_000
}

/// Signs a token that is valid for an hour. With `null` grants, the token has none.
pub fn token(subject: &str, grants: Value) -> String {
    let mut claims = json!({ "sub": subject, "exp": now() + 3_600 });
    if !grants.is_null() {
        claims["fanfare"] = grants;
    }
    signed(&json!({ "alg": "HS256", "typ": "JWT" }), &claims)
}

/// Like `token`, with the second at which it was issued.
pub fn issued_at(subject: &str, at: u64, grants: Value) -> String {
    let mut claims = json!({ "sub": subject, "iat": at, "exp": at + 3_600 });
    if !grants.is_null() {
        claims["fanfare"] = grants;
    }
    signed(&json!({ "alg": "HS256" }), &claims)
}

/// Signs this header and these claims with the correct secret, regardless of the header's
/// algorithm.
pub fn signed(head: &Value, claims: &Value) -> String {
    let part = |value: &Value| URL_SAFE_NO_PAD.encode(value.to_string());
    let text = format!("{}.{}", part(head), part(claims));
    let key = EncodingKey::from_secret(SECRET.as_bytes()).unwrap();
    let mark = jsonwebtoken::crypto::sign(text.as_bytes(), &key, Algorithm::HS256).unwrap();
    format!("{text}.{mark}")
}
