//! The one error of the client: what it means for what was asked, and its code.

use fanfare_core::code::Outcome;
use fanfare_core::message::BadField;
use fanfare_core::name::BadTopicName;
use fanfare_protocol::json::problem::Problem;
use fanfare_protocol::spelling::Named;

use crate::endpoint::BadEndpoint;
use crate::machine::NO_TOKEN;
use crate::outbox::PublishError;
use crate::subscriber::Stopped;
use crate::told::{Ending, Status, Told};
use crate::transport::TopicEnd;

/// Why something was not done. Whatever may pass by itself was tried again before this was told.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A node refused, or ended the topic: act by the code. A message that was refused is not placed.
    #[error("{0}")]
    Refused(Box<Told>),
    /// The message may be placed, now or later: in the minute in which its key protects it from standing there
    /// twice, no answer came. Say "may have been sent", and let a person decide.
    #[error("the message may have been sent: {0}")]
    Unknown(String),
    /// No node was reached in time. Nothing was sent.
    #[error("no node could be reached: {0}{hint}", hint = hint(.0))]
    Unreachable(String),
    /// The client was closed before. Nothing was sent.
    #[error("the client is closed: create a new one")]
    Ended,
    /// What was given, or what a message holds, is not what it should be. Nothing was sent.
    #[error("`{field}`: {why}")]
    Invalid {
        /// What is wrong, such as `topic`.
        field: &'static str,
        why: String,
    },
}

impl Error {
    /// A name for programs: of a node's refusal that of `docs/protocol.md`, else `outcome_unknown`,
    /// `unreachable`, `closed`, `unsupported`, `invalid_topic`, `invalid_argument`, `too_many`, `earlier_failed`,
    /// `signed_out`, `user_changed` or `token_failed`.
    pub fn code(&self) -> &str {
        match self {
            Self::Refused(told) => told.problem.code.as_str(),
            Self::Unknown(_) => "outcome_unknown",
            Self::Unreachable(_) => "unreachable",
            Self::Ended => "closed",
            Self::Invalid { field: "topic", .. } => "invalid_topic",
            Self::Invalid { .. } => "invalid_argument",
        }
    }

    /// What became of the message: `NotPlaced` may be sent again, `Unknown` may be there. `None` if there was no
    /// message.
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Refused(told) => {
                let outcome = told.problem.outcome.as_ref().and_then(Named::known);
                outcome.unwrap_or(Outcome::None)
            }
            Self::Unknown(_) => Outcome::Unknown,
            Self::Unreachable(_) | Self::Ended | Self::Invalid { .. } => Outcome::NotPlaced,
        }
    }

    pub(crate) fn invalid(field: &'static str, why: &(impl ToString + ?Sized)) -> Self {
        Self::Invalid {
            field,
            why: why.to_string(),
        }
    }

    /// The same error for a message that was not sent because of it.
    pub(crate) fn of_publish(self) -> Self {
        let mut error = self;
        if let Self::Refused(told) = &mut error {
            told.problem.outcome = Some(Outcome::NotPlaced.into());
        }
        error
    }

    fn refused(code: Named<fanfare_core::code::Code>, detail: String) -> Self {
        let problem = Problem {
            code,
            outcome: None,
            advice: None,
            detail,
            field: None,
            topic: None,
            head: None,
            retry_after_ms: None,
            request_id: None,
        };
        Self::Refused(Box::new(Told::new(problem, Status::None)))
    }
}

/// What to look at, if not at one's own function.
fn hint(why: &str) -> &'static str {
    match why.starts_with(NO_TOKEN) {
        true => "",
        false => ". Is the address right, and is the node running?",
    }
}

impl From<PublishError> for Error {
    fn from(error: PublishError) -> Self {
        match error {
            PublishError::Refused(told) => Self::Refused(told),
            PublishError::Unreachable(why) => Self::Unreachable(why),
            PublishError::Unknown(why) => Self::Unknown(why),
            PublishError::Ended => Self::Ended,
        }
    }
}

impl From<Stopped> for Error {
    fn from(stopped: Stopped) -> Self {
        match stopped {
            Stopped::Told(told) => Self::Refused(told),
            Stopped::NoTopics => Self::Ended,
            Stopped::NoAddress(_) => Self::Unreachable(stopped.to_string()),
            Stopped::Unreachable(why) => Self::Unreachable(why),
        }
    }
}

impl From<Ending> for Error {
    fn from(ending: Ending) -> Self {
        match ending {
            Ending::Told(told) => Self::Refused(told),
            Ending::NotConnected(why) | Ending::Cut(why) => Self::Unreachable(why),
        }
    }
}

impl From<TopicEnd> for Error {
    fn from(end: TopicEnd) -> Self {
        match end.code {
            Some(code) => Self::refused(code, format!("`{}` ended: {}", end.topic, end.detail)),
            None => Self::Ended,
        }
    }
}

impl From<BadEndpoint> for Error {
    fn from(bad: BadEndpoint) -> Self {
        Self::invalid("url", &bad)
    }
}

impl From<BadTopicName> for Error {
    fn from(bad: BadTopicName) -> Self {
        Self::invalid("topic", &bad)
    }
}

impl From<BadField> for Error {
    fn from(bad: BadField) -> Self {
        let field = match bad {
            BadField::ContentType => "content_type",
            BadField::Event => "event",
            BadField::TagKey | BadField::TagValue | BadField::TagCount | BadField::TagTwice => {
                "tag"
            }
            BadField::Key => "key",
        };
        Self::invalid(field, &bad)
    }
}
