//! Who is here (docs/presence.md): to join a topic (`visit`), to follow its members (`members`), and to ask once (`who`).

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
