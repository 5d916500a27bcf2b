//! Secrets that never appear in logs.

/// The key that signs a hook's requests, or that of the hashes in a shard's dedup table, where it
/// keeps clients from choosing keys that collide.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Secret(pub [u8; 32]);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secret(..)")
    }
}
