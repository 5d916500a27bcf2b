//! Tokens: JSON Web Tokens signed with a key that the operator names. What one says becomes rights.

mod api_key;
mod claims;
mod fingerprint;
mod keys;
#[cfg(test)]
mod tests;

use std::fmt;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::grant::Rights;
use fanfare_core::receipt::Refusal;
use futures_util::future::BoxFuture;

pub(crate) use api_key::key_digest;
pub use api_key::new_key;
pub use claims::{Claims, MAX_DATA_DEPTH, Templates, TokenRules, is_template, patterns};
pub use keys::{BadKey, Keys};

/// Largest token, in bytes.
const LARGEST: usize = 16 << 10;
/// When a token may be tried again whose issuer's keys are not here yet, in ms.
const SOON: u64 = 2_000;

/// Has newer keys of an issuer fetched.
pub trait Issuer: fmt::Debug + Send + Sync + 'static {
    /// Requests a fetch because a token needs this key. If the rate limit allows it now, the future completes when the
    /// fetch has ended. Otherwise it completes at once, and the fetch is made later.
    fn ask(&self, key: &str) -> BoxFuture<'static, ()>;

    /// When to try a token of this missing key again. `None`: a fetch that began after the key was first asked for has
    /// succeeded, so the issuer does not have it.
    fn retry_after(&self, key: &str) -> Option<Duration>;
}

/// Why a token is refused. Who sent it hears the reason only of what a key of ours signed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadToken {
    /// No key of ours signed it, as far as can be told.
    #[error("{0}")]
    Unsigned(String),
    /// The same, but it may have been signed with a key that its issuer has published since the last fetch.
    #[error("{why}")]
    UnknownKey { key: String, why: String },
    #[error("{0}")]
    Claims(String),
    /// It has so many bytes. This is checked before the signature, and is no secret.
    #[error(
        "it has {0} bytes, and the limit is {LARGEST} (16 KiB): put fewer groups or patterns into it"
    )]
    TooLarge(usize),
    #[error("it has expired")]
    Expired,
    /// Its issuer's keys are not here yet, so nobody can tell.
    #[error("the keys of its issuer have not been fetched yet (`auth.jwks_url`)")]
    Awaited,
}

impl BadToken {
    fn unsigned(why: impl Into<String>) -> Self {
        Self::Unsigned(why.into())
    }
}

impl From<BadToken> for Refusal {
    fn from(bad: BadToken) -> Self {
        match bad {
            BadToken::Unsigned(_) | BadToken::UnknownKey { .. } => Self::new(
                Code::Unauthenticated,
                "this cluster does not accept the credential: `fanfare token inspect` says why",
            ),
            BadToken::Claims(_) | BadToken::TooLarge(_) => Self::new(
                Code::Unauthenticated,
                format!("the token is not valid: {bad}"),
            ),
            BadToken::Expired => Self::new(Code::TokenExpired, Code::TokenExpired.title()),
            BadToken::Awaited => {
                let why = "this node has not fetched the keys of the token's issuer yet";
                Self::new(Code::NotReady, why).retry_after(SOON)
            }
        }
    }
}

/// What a token says, for a message: its beginning, since it may be long and anybody's.
fn quoted(text: &str) -> String {
    const SHOWN: usize = 64;
    match text.floor_char_boundary(SHOWN) {
        end if end < text.len() => format!("{:?}…", &text[..end]),
        _ => format!("{text:?}"),
    }
}

fn check_size(token: &str) -> Result<(), BadToken> {
    match token.len() {
        ..=LARGEST => Ok(()),
        bytes => Err(BadToken::TooLarge(bytes)),
    }
}

/// The rights that a token gives at `wall_ms`.
pub fn read(
    token: &str,
    keys: &Keys,
    rules: &TokenRules,
    wall_ms: u64,
) -> Result<Rights, BadToken> {
    check_size(token)?;
    let parts = token.rsplit_once('.');
    let parts = parts.and_then(|(text, mark)| Some((text, text.split_once('.')?, mark)));
    let Some((text, (head, claims), signature)) = parts else {
        let why = "it is not a JSON Web Token: those have three parts with dots between them";
        return Err(BadToken::unsigned(why));
    };
    let by = keys.signer(head, text, signature)?;
    claims::read(claims, by, rules, wall_ms)
}
