//! The options of a subscriber, and the events that it returns.

use std::time::Duration;

use fanfare_protocol::json::{ReceivedGap, ReceivedMessage};
use fanfare_types::gap::Since;
use fanfare_types::name::TopicName;

use crate::progress::Progress;
use crate::server_error::Ending;
use crate::transport::{Attached, TopicEnd, Transport};

/// The options of a [`Subscriber`](crate::Subscriber).
#[derive(Clone, Debug)]
pub struct SubscribeOptions {
    /// One or more distinct topics. Nodes allow 100, unless `edge.max_topics` sets another limit.
    pub topics: Vec<TopicName>,
    /// Where to start in topics that `progress` does not cover. A position is valid only with a
    /// single topic.
    pub from: Since,
    /// The saved progress to resume from.
    pub progress: Progress,
    /// The transports to use. Each new connection takes the next one in the list.
    pub transports: Vec<Transport>,
    /// How long a node may be silent before it sends a heartbeat, from 5 s to 55 s.
    pub heartbeat: Duration,
    /// The interval between short polls.
    pub poll_every: Duration,
    /// The timeout for the first response of any node, or `None` for no limit. A temporary refusal
    /// counts as a response.
    pub first_contact: Option<Duration>,
    /// Whether to deliver duplicates instead of dropping them. This is for tools that test nodes.
    pub repeats: bool,
}

impl SubscribeOptions {
    /// Creates options that subscribe over a WebSocket, starting at the next message of each topic.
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

/// An event of a [`Subscriber`](crate::Subscriber).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A new session has subscribed to a topic.
    Attached(Attached),
    /// A message. Each is delivered once, in order within its topic. This includes
    /// [keepalives](crate::KEEPALIVE).
    Message(ReceivedMessage),
    /// Messages that will never be delivered. A gap may be repeated after a reconnect.
    Gap(ReceivedGap),
    /// One topic has [ended](TopicEnd::end) after its last item, or a node has refused it. The others
    /// continue. If the last topic is refused, the subscriber stops with
    /// [`Stopped::Told`](crate::Stopped::Told).
    TopicEnded(TopicEnd),
    /// The session has ended, and the next one starts after a delay.
    Resuming { why: Ending, after: Duration },
}
