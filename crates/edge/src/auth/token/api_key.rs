//! API keys, which are 32 random bytes as text. The cluster stores only their digests.

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use fanfare_core::credential::KeyDigest;
use fanfare_host::Rng;

/// Distinguishes a key from a token, and lets secret scanners find leaked keys.
const PREFIX: &str = "ffk_";
const KEY_BYTES: usize = 32;

/// Generates a key, and returns it with its digest.
pub fn new_key(rng: &dyn Rng) -> (String, KeyDigest) {
    let mut bytes = [0; KEY_BYTES];
    for part in bytes.as_chunks_mut().0 {
        *part = rng.next_u64().to_be_bytes();
    }
    let text = format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(bytes));
    let digest = digest_of(&text);
    (text, digest)
}

/// Returns whether a text has the prefix and the length of a key.
pub fn looks_like_key(text: &str) -> bool {
    text.strip_prefix(PREFIX).map(str::len) == base64::encoded_len(KEY_BYTES, false)
}

/// Returns the digest of a credential, or `None` if it is not an API key.
pub(crate) fn key_digest(credential: &str) -> Option<KeyDigest> {
    credential
        .starts_with(PREFIX)
        .then(|| digest_of(credential))
}

fn digest_of(text: &str) -> KeyDigest {
    let digest = digest(&SHA256, text.as_bytes());
    let mut bytes = [0; 32];
    bytes.copy_from_slice(digest.as_ref());
    KeyDigest(bytes)
}

#[cfg(test)]
mod tests;
