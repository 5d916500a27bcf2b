//! Divides a node's patterns among its users, so that none of them can lock out the others.

use std::sync::Arc;

use crate::code::Code;
use crate::receipt::Refusal;

/// The number of patterns that one user may start, however many others are in use.
const SHARE: usize = 8;

/// The user whose subscription put a pattern into use. The pattern counts against that user until
/// its last subscriber leaves, because otherwise two identities could pass any number to each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Starter {
    Subject(Arc<str>),
    /// An anonymous client, identified by [`crate::network::host`].
    Address(u128),
}

impl Starter {
    /// Checks that this user may start another pattern on a node that allows `max`. `in_use` has an
    /// item for each pattern with subscribers, which is true if this user started it.
    pub fn check_share(
        &self,
        max: usize,
        in_use: impl Iterator<Item = bool>,
    ) -> Result<(), Refusal> {
        let (all, own) = in_use.fold((0, 0), |(all, own), is_own| {
            (all + 1, own + usize::from(is_own))
        });
        // One subject or address may stand for many people, so it may use what is plentiful.
        if own < SHARE || all < max / 2 {
            return Ok(());
        }
        let user = match self {
            Self::Subject(_) => "subject",
            Self::Address(_) => "address",
        };
        let why = format!(
            "this {user} has started {own} different patterns on this node, and the rest of \
             `edge.max_patterns` is reserved for other clients: use fewer, wider patterns"
        );
        Err(Refusal::new(Code::RateLimited, why).retry_after(10_000))
    }
}
