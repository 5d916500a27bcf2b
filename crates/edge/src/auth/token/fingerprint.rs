//! A short digest with which nodes check that they accept the same clients.

use aws_lc_rs::digest::{Context, SHA256};

use super::keys::Keys;

impl Keys {
    /// Returns a non-zero 16-bit digest of the keys and `settings`. Different inputs collide with a
    /// probability of 1 in 65,535.
    ///
    /// The digest rules out most guesses at a weak secret, but does not help to guess a random one.
    /// `with_public` must be false if nodes fetch public keys, because they do so at different
    /// times.
    pub fn fingerprint(&self, settings: &str, with_public: bool) -> u32 {
        let mut keys: Vec<Vec<u8>> = self.bytes_of_keys(with_public).collect();
        keys.sort_unstable();
        keys.dedup();
        let mut all = Context::new(&SHA256);
        for part in keys.iter().map(Vec::as_slice).chain([settings.as_bytes()]) {
            all.update(&(part.len() as u64).to_be_bytes());
            all.update(part);
        }
        let digest = all.finish();
        let few = digest.as_ref().iter().take(2);
        few.fold(0, |number, byte| number << 8 | u32::from(*byte))
            .max(1)
    }
}

#[cfg(test)]
mod tests;
