//! The id of a connection, to which signatures are bound.

use std::fmt;

use fanfare_host::Rng;
use serde::{Deserialize, Serialize};

/// Two random numbers, written `A.B`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SocketId(u32, u32);

impl SocketId {
    pub(super) fn random(rng: &dyn Rng) -> Self {
        let bits = rng.next_u64();
        Self((bits >> 32) as u32, bits as u32)
    }

    /// Returns `None` unless the text can be the id of a connection to this cluster.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (first, second) = text.split_once('.')?;
        Some(Self(first.parse().ok()?, second.parse().ok()?))
    }

    /// Returns true for the ids of any server. A backend may send those during a migration.
    pub(super) fn is_well_formed(text: &str) -> bool {
        let is_number = |part: &str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit());
        text.split_once('.')
            .is_some_and(|(first, second)| is_number(first) && is_number(second))
    }
}

impl fmt::Display for SocketId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.0, self.1)
    }
}
