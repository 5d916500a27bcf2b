//! Random idempotency keys, in the forms that fanfare's libraries send.

use std::hash::{BuildHasher, RandomState};

/// Each `RandomState` has another seed, also across processes, whose runs may share a cluster.
fn random() -> u128 {
    let state = RandomState::new();
    u128::from(state.hash_one(0)) << 64 | u128::from(state.hash_one(1))
}

/// Returns 32 hex digits, as the libraries for Go, JavaScript, PHP and Ruby do.
pub fn hex() -> String {
    format!("{:032x}", random())
}

/// Returns 36 characters in the shape of a UUID, as the Rust client does.
pub fn uuid() -> String {
    let mut key = hex();
    for at in [20, 16, 12, 8] {
        key.insert(at, '-');
    }
    key
}
