//! The error type of [`Client`](crate::Client), with its codes and outcomes.

use fanfare_protocol::json::problem::Problem;
use fanfare_protocol::spelling::Named;
use fanfare_types::code::Outcome;
use fanfare_types::end::EndReason;
use fanfare_types::message::{BadField, BadOption};
use fanfare_types::name::BadTopicName;
use fanfare_types::position::Position;

use crate::draft_queue::PublishError;
use crate::endpoint::BadEndpoint;
use crate::server_error::{Ending, NO_TOKEN, ServerError, Status, problem_with_code};
use crate::stopped::Stopped;
use crate::transport_types::TopicEnd;

/// An error of a [`Client`](crate::Client). Temporary failures are retried before one is returned.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A node refused the request or ended the topic; [`code`](Self::code) has the reason. A
    /// refused message was not published.
    #[error("{0}")]
    Refused(Box<ServerError>),
    /// The message may have been published, or may still be. An attempt got no definite response,
    /// and no retry settled it within a minute, or before a logout or `close`. Report that it may
    /// have been sent, and let the user decide.
    #[error("the message may have been sent: {0}")]
    Unknown(String),
    /// No node could be reached in time. Nothing was sent.
    #[error("no node could be reached: {0}{hint}", hint = hint(.0))]
    Unreachable(String),
    /// The client was already closed. Nothing was sent.
    #[error("the client is closed: create a new one")]
    Ended,
    /// An argument is invalid, so nothing was sent, or a received payload cannot be decoded.
    #[error("`{field}`: {why}")]
    Invalid {
        /// The name of the invalid value, such as `topic`.
        field: &'static str,
        why: String,
    },
}

impl Error {
    /// Returns a machine-readable code. A node's refusal has one of the codes in
    /// `docs/protocol.md`. The others are `outcome_unknown`, `unreachable`, `closed`,
    /// `unsupported`, `invalid_topic`, `invalid_argument`, `too_many`, `earlier_failed`,
    /// `signed_out`, `user_changed` and `token_failed`.
    pub fn code(&self) -> &str {
        match self {
            Self::Refused(error) => error.problem.code.as_str(),
            Self::Unknown(_) => "outcome_unknown",
            Self::Unreachable(_) => "unreachable",
            Self::Ended => "closed",
            Self::Invalid { field: "topic", .. } => "invalid_topic",
            Self::Invalid { .. } => "invalid_argument",
        }
    }

    /// Returns whether the message was published. With `NotPlaced` it is safe to publish it again,
    /// and with `Unknown` it may have been published. `None` means that the error is not about a
    /// message.
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Refused(error) => {
                let outcome = error.problem.outcome.as_ref().and_then(Named::known);
                outcome.unwrap_or(Outcome::None)
            }
            Self::Unknown(_) => Outcome::Unknown,
            Self::Unreachable(_) | Self::Ended | Self::Invalid { .. } => Outcome::NotPlaced,
        }
    }

    /// Returns why the topic has ended, if the code is `topic_ended`.
    pub fn end(&self) -> Option<EndReason> {
        let problem = self.problem().filter(|problem| problem.is_topic_ended())?;
        Some(problem.end().unwrap_or(EndReason::Failed))
    }

    /// Returns the position of the value, if [`expect_value`](crate::Publish::expect_value) named
    /// another. It is [`Position::NONE`] if there is no value.
    pub fn value(&self) -> Option<Position> {
        self.problem()?.value()
    }

    /// Returns the position of the message that has the key, if the code is `idempotency_mismatch`.
    pub fn key_position(&self) -> Option<Position> {
        self.problem()?.position()
    }

    pub(crate) fn problem(&self) -> Option<&Problem> {
        match self {
            Self::Refused(error) => Some(&error.problem),
            Self::Unknown(_) | Self::Unreachable(_) | Self::Ended | Self::Invalid { .. } => None,
        }
    }

    pub(crate) fn invalid(field: &'static str, why: &(impl ToString + ?Sized)) -> Self {
        Self::Invalid {
            field,
            why: why.to_string(),
        }
    }

    /// Marks this error as the reason why a message was not sent.
    pub(crate) fn into_not_published(self) -> Self {
        let mut error = self;
        if let Self::Refused(refusal) = &mut error {
            refusal.problem.outcome = Some(Outcome::NotPlaced.into());
        }
        error
    }
}

/// Returns a hint to check the address, unless the token function is the cause.
fn hint(why: &str) -> &'static str {
    match why.starts_with(NO_TOKEN) {
        true => "",
        false => ". Is the address right, and is the node running?",
    }
}

impl From<PublishError> for Error {
    fn from(error: PublishError) -> Self {
        match error {
            PublishError::Refused(refusal) => Self::Refused(refusal),
            PublishError::Unreachable(why) => Self::Unreachable(why),
            PublishError::Unknown(why) => Self::Unknown(why),
            PublishError::Ended => Self::Ended,
        }
    }
}

impl From<Stopped> for Error {
    fn from(stopped: Stopped) -> Self {
        match stopped {
            Stopped::Told(error) => Self::Refused(error),
            Stopped::NoTopics => Self::Ended,
            Stopped::NoAddress(_) => Self::Unreachable(stopped.to_string()),
            Stopped::Unreachable(why) => Self::Unreachable(why),
        }
    }
}

impl From<Ending> for Error {
    fn from(ending: Ending) -> Self {
        match ending {
            Ending::Told(error) => Self::Refused(error),
            Ending::NotConnected(why) | Ending::Cut(why) => Self::Unreachable(why),
        }
    }
}

impl From<TopicEnd> for Error {
    fn from(end: TopicEnd) -> Self {
        match end.code {
            Some(code) => {
                let mut problem = problem_with_code(code);
                problem.detail = format!("`{}` ended: {}", end.topic, end.detail);
                Self::Refused(ServerError::new(problem, Status::None).into())
            }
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

impl From<BadOption> for Error {
    fn from(BadOption { field, why }: BadOption) -> Self {
        Self::Invalid { field, why }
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
