//! The id of a connection.

use std::fmt;

use fanfare_host::Rng;
use uuid::{Builder, Uuid};

/// A random UUID, which is the form that applications know from Centrifugo.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct ClientId(Uuid);

impl ClientId {
    pub(super) fn random(rng: &dyn Rng) -> Self {
        let bytes = Uuid::from_u64_pair(rng.next_u64(), rng.next_u64()).into_bytes();
        Self(Builder::from_random_bytes(bytes).into_uuid())
    }

    pub(super) fn is(self, text: &str) -> bool {
        Uuid::try_parse(text) == Ok(self.0)
    }
}

impl fmt::Display for ClientId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
