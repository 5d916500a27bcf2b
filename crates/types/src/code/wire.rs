//! The error codes as clients see them. The Rust client exports `Code`, and programs match it
//! exhaustively, so a newer code is a special case of one of its variants.

use std::fmt;

use super::{Code, Meaning};

/// A code with the name, title and HTTP status that a client receives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum WireCode {
    Plain(Code),
    TopicEnded,
}

impl WireCode {
    /// Iterates over all codes.
    pub fn all() -> impl Iterator<Item = Self> + Clone {
        let plain = Code::ALL.iter().copied().map(Self::Plain);
        plain.chain([Self::TopicEnded])
    }

    /// Looks up a code by its name.
    pub fn by_name(name: &str) -> Option<Self> {
        Self::all().find(|code| code.as_str() == name)
    }

    /// Returns the code that has its gRPC status, close code, outcome and advice.
    pub fn base(self) -> Code {
        match self {
            Self::Plain(code) => code,
            Self::TopicEnded => Code::ExpectationFailed,
        }
    }

    /// Returns the name that all transports use.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Plain(code) => code.as_str(),
            Self::TopicEnded => "topic_ended",
        }
    }

    /// Returns a one-sentence description without a full stop.
    pub fn title(self) -> &'static str {
        match self {
            Self::Plain(code) => code.title(),
            Self::TopicEnded => "The topic has ended",
        }
    }

    /// Returns the HTTP status, if the code can be the response to a request.
    pub fn http(self) -> Option<u16> {
        match self {
            Self::Plain(code) => code.http(),
            Self::TopicEnded => Some(409),
        }
    }

    /// Returns when the code occurs and what to do about it.
    pub fn meaning(self) -> Meaning {
        match self {
            Self::Plain(code) => code.meaning(),
            Self::TopicEnded => Meaning {
                when: "A message with `end` was published to the topic, or it got no message for the \
                       time of its rule `end_after`. `end` is the reason, and `head` the last position. \
                       A subscription ends with this code after that position.",
                remedy: "A writer stops, and uses a new topic for its next run. A reader has received \
                         everything, and need not reconnect. Only deleting the topic undoes its end.",
            },
        }
    }
}

impl From<Code> for WireCode {
    fn from(code: Code) -> Self {
        Self::Plain(code)
    }
}

impl fmt::Display for WireCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
