//! Tokens whose claims a protocol adapter interprets.

use std::time::Duration;

use fanfare_core::validity::Validity;
use serde_json::{Map, Value};

use super::claims::{check_audience, check_issuer, decode, past_time, time};
use super::keys::{Signer, part};
use super::{BadToken, Keys, TokenRules, verify_signature};

/// A token with a valid signature.
#[derive(Clone, Debug)]
pub struct Signed {
    pub header: Map<String, Value>,
    pub claims: Map<String, Value>,
    by: Signer,
}

/// Verifies a token's size and signature, but none of its claims.
pub fn verify(token: &str, keys: &Keys) -> Result<Signed, BadToken> {
    let (claims, by) = verify_signature(token, keys)?;
    let mut claims = decode(claims)?;
    // Some libraries write `null` for a time that is not set.
    claims.retain(|name, value| !(value.is_null() && ["exp", "nbf", "iat"].contains(&&**name)));
    let header = token.split('.').next().and_then(part).unwrap_or_default();
    Ok(Signed { header, claims, by })
}

impl Signed {
    pub(crate) fn check_origin(self, rules: &TokenRules) -> Result<Self, BadToken> {
        check_issuer(&self.claims, &rules.issuers, self.by)?;
        check_audience(&self.claims, &rules.audiences, self.by)?;
        Ok(self)
    }

    pub(crate) fn validity(&self, skew: Duration, wall_ms: u64) -> Result<Validity, BadToken> {
        let expires_ms = time(&self.claims, "exp")?;
        if expires_ms.is_some_and(|end| end <= wall_ms) {
            return Err(BadToken::Expired);
        }
        past_time(&self.claims, "nbf", skew, wall_ms)?;
        // Other servers accept an `iat` in the future. It is ignored, or no revocation would apply.
        let issued_ms = past_time(&self.claims, "iat", skew, wall_ms).unwrap_or(None);
        Ok(Validity {
            issued_ms,
            expires_ms,
            signed_by: Some(self.by.key),
        })
    }
}
