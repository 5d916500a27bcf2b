//! Deletes messages at the shard's leader.

use fanfare_core::code::Code;
use fanfare_core::leader::refusals::from_refused;
use fanfare_core::link::ReadError;
use fanfare_core::receipt::Refusal;
use fanfare_core::shard::{Command, Outcome, Refused};
use fanfare_rpc::topics::Deletion;

use super::{change, refused};
use crate::leader_handle::LeaderHandle;

/// Commits a deletion, and returns how many of its messages were newly deleted.
pub(super) async fn execute(leader: &LeaderHandle, deletion: Deletion) -> Result<u64, ReadError> {
    let command = Command::DeleteMessages {
        topic: deletion.topic,
        epoch: deletion.epoch,
        offsets: deletion.offsets,
        announce: deletion.announce,
        wall_ms: leader.lead.clock.wall_ms(),
    };
    let outcome = change(leader, command).await?;
    let Outcome::MessagesDeleted(result) = outcome else {
        let why = "apply returned the outcome of another command";
        tracing::error!(?outcome, "{why}");
        return Err(refused(Code::Internal, why));
    };
    result.map_err(|why| ReadError::Refused(explain(why)))
}

/// Describes a refusal in terms of a deletion. The titles of these codes are about publishes.
fn explain(refused: Refused) -> Refusal {
    const DETAILS: [(Code, &str); 4] = [
        (
            Code::ExpectationFailed,
            "the topic has no such position: it is above the head, in another epoch, or was lost \
             in a repair",
        ),
        (
            Code::InvalidArgument,
            "only messages of durable topics can be deleted: delete the whole topic instead",
        ),
        (
            Code::LimitExceeded,
            "too many deleted messages are in the topic's retained range: lower its retention, or \
             delete the whole topic",
        ),
        (
            Code::NotReady,
            "the shard has not reached feature level 9 yet: try again",
        ),
    ];
    let mut refusal = from_refused(refused);
    if let Some((_, detail)) = DETAILS.iter().find(|(code, _)| *code == refusal.code) {
        refusal.detail = (*detail).to_owned();
    }
    match refusal.code == Code::NotReady {
        true => refusal.retry_after(1_000),
        false => refusal,
    }
}
