//! The way to other nodes: connections by target, and over them `Peer`, raft calls and `Members`;
//! and, for clients, the public services.

mod admin;
mod channel;
mod failure;
mod heartbeat_queue;
mod heartbeats;
mod lane;
mod link;
mod members;
mod peer;
mod pool;
mod public;
mod raft;
mod remote;
mod starts;

pub use admin::Overviews;
pub use channel::ClientSettings;
pub(crate) use channel::MAX_MESSAGE;
pub(crate) use failure::not_connected;
pub use pool::PeerClients;
pub use public::{Answers, Events, PublicClient};
pub use starts::At;

#[cfg(test)]
mod tests;
