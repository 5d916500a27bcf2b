//! Repeats a call to the cluster for as long as its failure may pass.

use std::time::Duration;

use fanfare_client::{AdminError, Advice, Code};
use fanfare_core::id::ShardId;
use fanfare_host::Clock;

use crate::error::Error;
use crate::observer::Observer;

/// How long a shard or the metadata may be without a leader.
pub(crate) const LEADER_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a replica may be unreachable before another one is used.
pub(crate) const REPLICA_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// A shorter wait, such as that for an election, is not worth a note.
const NOTE_AFTER: Duration = Duration::from_secs(3);

/// The reason why a call is no longer repeated.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CallFailure {
    /// The caller's credentials or the state of the cluster rule out the whole operation.
    #[error(transparent)]
    Refused(AdminError),
    /// None of the command's addresses responds.
    #[error("{0}")]
    NoNode(String),
    /// The node that responds has not reached the leader or the replica in time.
    #[error("{0}")]
    TimedOut(String),
    /// The replica has responded that the pin is of no use.
    #[error("{0}")]
    PinFailed(String),
}

impl CallFailure {
    /// Returns the error of a snapshot that cannot do without this call about `part`.
    pub(crate) fn into_error(self, part: &str) -> Error {
        match self {
            Self::Refused(error) => Error::Cluster(error),
            Self::NoNode(why) | Self::TimedOut(why) | Self::PinFailed(why) => Error::Unavailable {
                part: part.to_owned(),
                why,
            },
        }
    }

    /// Returns the error of a restore that cannot do without this call about `shard`.
    pub(crate) fn into_load_error(self, shard: ShardId) -> Error {
        match self {
            Self::Refused(error) => Error::Cluster(error),
            Self::NoNode(why) => Error::Cluster(AdminError::Unreachable(why)),
            Self::TimedOut(why) | Self::PinFailed(why) => Error::NotRestored { shard, why },
        }
    }

    fn of(error: AdminError) -> Self {
        match error {
            AdminError::Unreachable(why) | AdminError::NoAnswer(why) => {
                Self::NoNode(format!("no node responds: {why}"))
            }
            AdminError::Refused(refusal) => {
                if refusal.problem.code.known() == Some(Code::ExpectationFailed) {
                    Self::PinFailed(refusal.problem.detail)
                } else if matches!(refusal.advice(), Advice::GiveUp | Advice::Reauthenticate) {
                    Self::Refused(AdminError::Refused(refusal))
                } else {
                    Self::TimedOut(refusal.problem.detail)
                }
            }
        }
    }
}

pub(crate) struct Calls<'a> {
    pub(crate) clock: &'a dyn Clock,
    pub(crate) observer: &'a dyn Observer,
    /// How long the command may be without any node.
    pub(crate) node_timeout: Duration,
}

impl Calls<'_> {
    /// Repeats a call about `part` until it succeeds, or has failed for `timeout`.
    pub(crate) async fn repeat<T, F>(
        &self,
        part: &str,
        timeout: Duration,
        call: impl Fn() -> F,
    ) -> Result<T, CallFailure>
    where
        F: Future<Output = Result<T, AdminError>>,
    {
        let (mut failing_since, mut is_noted) = (None, false);
        loop {
            let failure = match Box::pin(call()).await {
                Ok(response) => return Ok(response),
                Err(error) => CallFailure::of(error),
            };
            let timeout = match failure {
                CallFailure::Refused(_) | CallFailure::PinFailed(_) => return Err(failure),
                // That is no fault of the replica, and another one would mean uploading all again.
                CallFailure::NoNode(_) => self.node_timeout,
                CallFailure::TimedOut(_) => timeout,
            };
            let now = self.clock.now();
            let waited = now.saturating_sub(*failing_since.get_or_insert(now));
            if waited >= timeout {
                return Err(failure);
            }
            if waited >= NOTE_AFTER && !is_noted {
                is_noted = true;
                (self.observer).note(&format!("waiting up to {timeout:?} for {part}: {failure}"));
            }
            self.clock.sleep(RETRY_DELAY).await;
        }
    }
}
