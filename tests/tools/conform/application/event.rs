//! What an application did with a client library, and what it saw.

use std::time::Duration;

/// One step of a run. Topics are durable and never deleted, so an offset identifies a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// From now on the user may use the topics that begin with one of these prefixes.
    Rights(Vec<String>),
    /// A user has logged in. An empty name means that the user has logged out.
    User(String),
    /// The token function has returned. `user` is empty for an anonymous client, and `None` for no
    /// token at all.
    Token {
        call: u64,
        user: Option<String>,
    },
    /// The nodes have revoked all tokens that were issued so far.
    Revoked,
    Subscribe(Subscribe),
    Unsubscribe {
        name: String,
    },
    /// Handlers that were blocked now return.
    Release,
    Ready {
        name: String,
    },
    Message {
        name: String,
        message: Stored,
    },
    Gap {
        name: String,
        from: u64,
        to: u64,
    },
    /// A subscription has ended, with the code of its error if there was one.
    Done {
        name: String,
        code: Option<String>,
    },
    Call(Call),
    /// A call has returned. A call that publishes has one result for each message, except for a
    /// stream.
    Returned {
        name: String,
        results: Vec<Outcome>,
    },
    /// Another program starts to publish this message, without the library.
    Sent(Draft),
    /// That program has received the ack.
    Placed {
        id: String,
        offset: u64,
    },
    /// The client's status is `closed`.
    Closed {
        code: Option<String>,
    },
    /// The run ends, so the client must not be waiting for anything.
    Over,
    /// Time has passed.
    Tick,
}

/// The offset of a message (`None` for other calls), or why the call failed.
pub type Outcome = Result<Option<u64>, Failure>;

/// An error as the application received it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub code: String,
    /// True if the library reports that the message was not published.
    pub not_placed: bool,
}

/// A topic, and how the nodes treat it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    pub name: String,
    pub kind: TopicKind,
}

/// How the nodes treat a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicKind {
    /// It retains all messages of the run.
    Complete,
    /// It retains only a few messages, so its readers may get gaps.
    Trimmed,
    /// Its name is not valid.
    Invalid,
}

/// A new subscription.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscribe {
    pub name: String,
    pub topic: Topic,
    pub from: Start,
    /// If true, its handler blocks until [`Event::Release`].
    pub hangs: bool,
}

/// Where a subscription begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    Latest,
    Earliest,
    First,
    Last(u64),
    After(u64),
}

/// A call of the library that must return within a timeout.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    pub name: String,
    pub kind: CallKind,
    pub drafts: Vec<Draft>,
}

/// Which method is called.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallKind {
    Publish,
    Bulk,
    /// The messages are written one by one, which takes this long without backpressure.
    Stream(Duration),
    Page(Topic),
    Refresh,
}

/// A message that is to be published.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Draft {
    pub id: String,
    pub topic: Topic,
    pub digest: u64,
    /// True if the payload exceeds the nodes' size limit.
    pub oversized: bool,
}

/// A message as it was read from a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    pub id: String,
    pub topic: String,
    pub offset: u64,
    pub digest: u64,
    /// Its author, or an empty name if it has none.
    pub by: String,
}
