//! Deletes and trims messages at the shard's leader.

use fanfare_core::code::Code;
use fanfare_core::leader::accounting::claim_announcements;
use fanfare_core::leader::refusals::from_refused;
use fanfare_core::level::FREEING_DELETIONS;
use fanfare_core::link::ReadError;
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_core::receipt::Refusal;
use fanfare_core::shard::{Command, Footprint, Outcome, Refused, Unreadable, ValueAt};
use fanfare_core::state::StateRequest;
use fanfare_rpc::topics::Deletion;

use super::{change, confirm, refused, unreadable};
use crate::archive::Fault;
use crate::leader_handle::LeaderHandle;
use crate::leadership::Leadership;
use crate::quotas::Charge;

/// Commits a deletion, and returns how many of its messages were newly deleted.
pub(super) async fn execute(leader: &LeaderHandle, deletion: Deletion) -> Result<u64, ReadError> {
    let mut found = find_values(&leader.lead, &deletion).await?;
    if found.is_err() {
        // A deposed leader may not have the messages yet.
        confirm(leader).await?;
        found = find_values(&leader.lead, &deletion).await?;
    }
    let values = found.map_err(|why| ReadError::Refused(explain(why)))?;
    let footprints = find_footprints(&leader.lead, &deletion).await?;
    let _charge = charge_announcements(&leader.lead, &deletion, &footprints, &values).await?;
    commit(leader, deletion, &footprints, values).await
}

/// Returns the footprint of each message.
async fn find_footprints(
    lead: &Leadership,
    deletion: &Deletion,
) -> Result<Vec<Footprint>, ReadError> {
    let offsets = deletion.offsets.clone();
    let read = lead.replica.query(
        &deletion.topic,
        |_| Err(Unreadable::OnDisk),
        move |reading, files| reading.footprints(files, &offsets),
    );
    match read.await {
        Ok(Ok(footprints)) => Ok(footprints),
        // A forgotten topic has no messages, and a damaged file must not stop a deletion.
        Ok(Err(_)) | Err(Fault::Damaged(_)) => {
            Ok(vec![Footprint::default(); deletion.offsets.len()])
        }
        Err(fault) => Err(unreadable(lead, &fault)),
    }
}

/// Applies the tenant's quota to the announcements that a deletion asks for.
async fn charge_announcements(
    lead: &Leadership,
    deletion: &Deletion,
    footprints: &[Footprint],
    values: &[ValueAt],
) -> Result<Option<Charge>, ReadError> {
    let (topic, view) = (&deletion.topic, lead.deps.view());
    let Some(tenant) = view.quotas.tenant_of(topic).filter(|_| deletion.announce) else {
        return Ok(None);
    };
    let claim = {
        let shard = lead.replica.read_with(topic).await;
        let shard = shard.map_err(|fault| unreadable(lead, &fault))?;
        let messages = deletion
            .offsets
            .iter()
            .copied()
            .zip(footprints.iter().copied());
        claim_announcements(topic, messages, values, &shard)
    };
    let Some(claim) = claim else { return Ok(None) };
    let charged = lead.quotas.charge_request(tenant, claim).await;
    charged.map(Some).map_err(|mut refusal| {
        refusal.detail += ". A deletion without `announce` needs no room";
        ReadError::Refused(refusal)
    })
}

/// Returns those of the messages that are values. All messages must exist by now, or one could become
/// a value before the deletion is applied.
async fn find_values(
    lead: &Leadership,
    deletion: &Deletion,
) -> Result<Result<Vec<ValueAt>, Refused>, ReadError> {
    let (topic, offsets) = (&deletion.topic, &deletion.offsets);
    let failed = |fault: Fault| unreadable(lead, &fault);
    let read = {
        let shard = lead.replica.read_with(topic).await.map_err(failed)?;
        if let Err(refused) = shard.check_deletion(topic, deletion.epoch, offsets) {
            return Ok(Err(refused));
        }
        (lead.replica).begin_values(&shard, &StateRequest::new(topic.clone()))
    };
    let all = lead.replica.read_values(read).await.map_err(failed)?;
    let values = all.iter().filter_map(|message| {
        let offset = message.position.offset;
        offsets.binary_search(&offset).ok()?;
        let name = message.content.meta.set()?.clone();
        Some(ValueAt { name, offset })
    });
    Ok(Ok(values.collect()))
}

/// Commits the deletion as one entry. Even with a name for each message, that is far smaller than the
/// smallest log segment.
async fn commit(
    leader: &LeaderHandle,
    deletion: Deletion,
    footprints: &[Footprint],
    values: Vec<ValueAt>,
) -> Result<u64, ReadError> {
    let frees = leader.lead.replica.read().level() >= FREEING_DELETIONS;
    let freed = if frees { footprints } else { &[] };
    let command = Command::DeleteMessages {
        topic: deletion.topic,
        epoch: deletion.epoch,
        offsets: deletion.offsets,
        costs: freed.iter().map(|found| found.cost).collect(),
        announce: deletion.announce,
        wall_ms: leader.lead.clock.wall_ms(),
        values,
    };
    let outcome = change(leader, command).await?;
    let Outcome::MessagesDeleted(result) = outcome else {
        return Err(unexpected(&outcome));
    };
    result.map_err(|why| ReadError::Refused(explain(why)))
}

/// Commits a trim up to and including a position.
pub(super) async fn trim(
    leader: &LeaderHandle,
    name: TopicName,
    through: Position,
) -> Result<(), ReadError> {
    let topic = name.clone();
    let outcome = change(leader, Command::TrimThrough { topic, through }).await?;
    let Outcome::Deleted(result) = outcome else {
        return Err(unexpected(&outcome));
    };
    (result.map(drop)).map_err(|why| ReadError::Refused(explain(why).topic(name)))
}

/// Returns the error for an outcome that does not belong to its command, which only a bug causes.
pub(super) fn unexpected(outcome: &Outcome) -> ReadError {
    let why = "apply returned the outcome of another command";
    tracing::error!(?outcome, "{why}");
    refused(Code::Internal, why)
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
            "the shard has not reached the cluster's feature level yet: try again",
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
