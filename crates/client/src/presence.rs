//! Presence (docs/presence.md): joining a topic (`visit`), watching its members (`members`), and
//! querying them once (`who`).

mod member;
mod members;
mod roster;
mod visit;
mod visitor;
mod who;

pub use member::{Member, member_data};
pub use members::Members;
pub use roster::Change;
pub use visit::{Join, Visit};
pub use who::{MemberPage, Who};

pub(crate) use member::members_of;

#[cfg(test)]
mod tests;
