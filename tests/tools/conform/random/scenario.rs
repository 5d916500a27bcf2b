//! What happens in one run, and when. The seed alone decides it.

use std::time::Duration;

use super::issuer::{Policy, TokenFault};
use super::payload::Message;
use crate::application::{Start, Topic};
use crate::relay::{ConnectionPolicy, Fault, Limits};

/// One action of the application, its server, or the network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// `Start::After(n)` stands for the position of the nth message before the newest one.
    Subscribe {
        name: String,
        topic: Topic,
        from: Start,
        handler: Handler,
    },
    Unsubscribe(String),
    Publish(Message),
    Bulk(Vec<Message>),
    /// Without a writer, the application publishes the words without awaiting them.
    Stream {
        words: Vec<Message>,
        every: Duration,
        writer: bool,
    },
    Page(Topic),
    Refresh,
    Retry,
    Grant(usize),
    Remove(usize),
    Revoke,
    /// The empty name logs out.
    LogIn(String),
    /// The token function returns tokens of this user, or none, and nobody tells the client.
    Replace(Option<String>),
    Token(TokenFault),
    InjectFault(Fault),
    SetConnectionPolicy(ConnectionPolicy),
    Kill(usize),
}

/// What the handler of a subscription does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Handler {
    Quick,
    Slow,
    Throws,
    Hangs,
}

/// The plan of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Scenario {
    pub(super) call_timeout: Duration,
    pub(super) policy: Policy,
    pub(super) limits: Limits,
    /// The first user, or the empty name.
    pub(super) user: String,
    /// The application calls `retry` when it has to wait. Without that, the client must recover by itself.
    pub(super) retries: bool,
    /// Each step with its time, in milliseconds. Steps of the same time reach the driver together.
    pub(super) steps: Vec<(u64, Step)>,
    /// The steps that end the client for a permanent reason, after it has recovered from all others.
    pub(super) ending: Vec<(u64, Step)>,
}
