//! gRPC clients: pooled connections to other nodes for `Peer`, Raft and `Members` calls, and a
//! client for the public services.

mod batch_queue;
mod batched;
mod channel;
mod edges;
mod failure;
mod generations;
mod inspect;
mod lane;
mod link;
mod members;
mod peer;
mod pool;
pub(crate) mod public;
mod raft;
mod remote;

pub use channel::ClientSettings;
pub(crate) use channel::MAX_MESSAGE;
pub(crate) use failure::not_connected;
pub use generations::At;
pub use pool::PeerClients;
pub use public::{Events, PublicClient, Responses};

pub use crate::admin::grpc::Overviews;

#[cfg(test)]
mod tests;
