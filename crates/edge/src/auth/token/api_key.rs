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
    for part in bytes.chunks_exact_mut(8) {
        part.copy_from_slice(&rng.next_u64().to_be_bytes());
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
mod tests {
    use fanfare_host::SystemRng;

    use super::*;

    #[test]
    fn a_key_is_recognized_by_its_text_alone() {
        let (text, digest) = new_key(&SystemRng);
        assert_eq!((text.len(), key_digest(&text)), (47, Some(digest)));
        assert!(looks_like_key(&text) && !looks_like_key("ffk_anna"));
        assert_ne!(new_key(&SystemRng).0, text);
        assert_ne!(key_digest(&text.to_lowercase()), Some(digest));
        assert_eq!(key_digest("eyJhbGciOiJIUzI1NiJ9.e30.x"), None);
    }

    #[test]
    fn the_digest_is_sha_256() {
        // The test vector is from FIPS 180-2.
        let KeyDigest(digest) = digest_of("abc");
        assert_eq!(digest[..4], [0xba, 0x78, 0x16, 0xbf]);
        assert_eq!(digest[28..], [0xf2, 0x00, 0x15, 0xad]);
    }
}
