//! Presence (docs/presence.md): joining a topic (`visit`), watching its members (`members`), and
//! querying them once (`who`).

mod member;
mod member_list;
mod members;
mod visit;
mod visitor;
mod who;

pub use member::{Member, member_data};
pub use member_list::Change;
pub use members::Members;
pub use visit::{Join, Visit};
pub use who::{MemberPage, Who};

pub(crate) use member::members_of;

#[cfg(test)]
mod tests;
