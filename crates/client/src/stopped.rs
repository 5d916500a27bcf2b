//! The error with which a subscriber ends.

use crate::server_error::ServerError;
use crate::transport_types::Transport;

/// The reason why a [`Subscriber`](crate::Subscriber) has stopped.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Stopped {
    /// A retry cannot help, or new credentials were refused as well. The error's code has the
    /// reason.
    #[error("{0}")]
    Told(Box<ServerError>),
    /// All topics have ended.
    #[error("no topics are left")]
    NoTopics,
    /// There is no address for one of the requested transports.
    #[error("there is no address for the transport `{0}`")]
    NoAddress(Transport),
    /// No node responded within [`first_contact`](crate::SubscribeOptions::first_contact).
    #[error("no node could be reached: {0}")]
    Unreachable(String),
}
