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
    /// Any API key. Keys have no share, and may use a reserve.
    Key,
}

impl Starter {
    /// Checks that a node that allows `max` patterns has room for another. API keys have a quarter
    /// more, which users cannot take. `in_use` has an item for each pattern with subscribers, which is
    /// true if a key started it.
    pub fn check_room(
        starter: Option<&Self>,
        max: usize,
        in_use: impl Iterator<Item = bool>,
    ) -> Result<(), Refusal> {
        let (all, of_keys) = count(in_use);
        let is_allowed = starter == Some(&Self::Key) || all - of_keys < max;
        if is_allowed && all < max.saturating_add(max.div_ceil(4)) {
            return Ok(());
        }
        let why = "this node has reached its limit of different patterns (`edge.max_patterns`)";
        Err(Refusal::new(Code::Overloaded, why).retry_after(2_000))
    }

    /// Checks that this user may start another pattern on a node that allows `max`. `in_use` has an
    /// item for each pattern with subscribers, which is true if this user started it.
    pub fn check_share(
        &self,
        max: usize,
        in_use: impl Iterator<Item = bool>,
    ) -> Result<(), Refusal> {
        let (all, own) = count(in_use);
        // One subject or address may stand for many people, so it may use what is plentiful.
        if own < SHARE || all < max / 2 {
            return Ok(());
        }
        let user = match self {
            Self::Subject(_) => "subject",
            Self::Address(_) => "address",
            Self::Key => return Ok(()),
        };
        let why = format!(
            "this {user} has started {own} different patterns on this node, and the rest of \
             `edge.max_patterns` is reserved for other clients: use fewer, wider patterns"
        );
        Err(Refusal::new(Code::RateLimited, why).retry_after(10_000))
    }
}

/// Returns the number of items, and that of the true ones.
fn count(items: impl Iterator<Item = bool>) -> (usize, usize) {
    items.fold((0, 0), |(all, marked), is_marked| {
        (all + 1, marked + usize::from(is_marked))
    })
}
