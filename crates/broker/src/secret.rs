//! Generates the secret keys of shards and their leaders.

use fanfare_core::shard::Secret;
use fanfare_host::Rng;

/// Generates a random secret key.
pub(crate) fn secret(rng: &dyn Rng) -> Secret {
    let mut secret = [0; 32];
    let (low, high) = secret.split_at_mut(16);
    low.copy_from_slice(&rng.next_u128().to_be_bytes());
    high.copy_from_slice(&rng.next_u128().to_be_bytes());
    Secret(secret)
}
