//! What a subscriber is asked for, and what it tells the application.

use std::time::Duration;

use fanfare_core::gap::Since;
use fanfare_core::name::TopicName;
use fanfare_protocol::json::{ReceivedGap, ReceivedMessage};

use crate::progress::Progress;
use crate::told::{Ending, Told};
use crate::transport::{Attached, TopicEnd, Transport};

/// What is wanted of a subscription.
#[derive(Clone, Debug)]
pub struct SubscribeOptions {
    /// At least one, and none twice. Nodes allow 100, or as many as their `edge.max_topics` says.
    pub topics: Vec<TopicName>,
    /// For topics that `progress` says nothing of. A position only with one topic.
    pub from: Since,
    /// What was processed before.
    pub progress: Progress,
    /// Each connection takes the next of them.
    pub transports: Vec<Transport>,
    /// Silence before a node's heartbeat, 5–55 s.
    pub heartbeat: Duration,
    /// The time between short polls.
    pub poll_every: Duration,
    /// How long the first contact may take; `None`: for ever. A node that refuses for now is one.
    pub first_contact: Option<Duration>,
    /// Hand out what was handed out before, too, if it comes again: for those who judge a node.
    pub repeats: bool,
}

impl SubscribeOptions {
    /// Topics from their latest message on, over WebSocket.
    pub fn new(topics: Vec<TopicName>) -> Self {
        Self {
            topics,
            from: Since::Latest,
            progress: Progress::default(),
            transports: vec![Transport::Ws],
            heartbeat: Duration::from_secs(15),
            poll_every: Duration::from_secs(1),
            first_contact: None,
            repeats: false,
        }
    }
}

/// What a subscriber tells the application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// How a topic stands in a new session.
    Attached(Attached),
    /// Each once, in order within its topic.
    Message(ReceivedMessage),
    /// Messages that will never come. A resume may tell one again.
    Gap(ReceivedGap),
    /// A node refused or ended one topic, and the others go on. The refusal of the last one is [`Stopped::Told`].
    TopicEnded(TopicEnd),
    /// The session ended; another begins after this time.
    Resuming { why: Ending, after: Duration },
}

/// Why there will be no more events.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Stopped {
    /// Repeating cannot help, or new credentials were refused too: act by the code.
    #[error("{0}")]
    Told(Box<Told>),
    /// All topics are over.
    #[error("no topics are left")]
    NoTopics,
    /// No address is known for a transport that was asked for.
    #[error("there is no address for the transport `{0}`")]
    NoAddress(Transport),
    /// No node was reached for the first time.
    #[error("no node could be reached: {0}")]
    Unreachable(String),
}
