//! Injected: drafts are acked when they are proposed, at the positions they will have if nothing comes between; and new
//! leaders believe what old ones knew. Tests show that they would find it (`fanfare_core::injected`).

use std::collections::BTreeMap;
use std::time::Duration;

use fanfare_consensus::LogPosition;
use fanfare_core::id::ShardId;
use fanfare_core::injected::bug;
use fanfare_core::name::TopicName;
use fanfare_core::presence::MemberId;
use fanfare_core::presence::link::{Claim, Claimant, Claims};
use fanfare_core::rule::Class;
use fanfare_core::shard::{Command, DraftOutcome, Entry, Outcome};
use parking_lot::Mutex;

use crate::leadership::Leadership;

/// A key first sent so long ago may have a slot already.
const FIRST_MS: u64 = 500;

/// The result that a batch will have, if it is only drafts that are new to topics that are there.
pub(crate) fn guess(lead: &Leadership, entry: &Entry) -> Option<(LogPosition, Outcome)> {
    let Command::Place(batch) = &entry.command else {
        return None;
    };
    let shard = lead.replica.read();
    let mut heads = BTreeMap::new();
    let outcomes = batch.drafts.iter().map(|draft| {
        let durable = shard.class_of(&draft.topic) == Class::Durable;
        let known = shard.get(&draft.topic).filter(|_| durable)?;
        let head = heads.entry(&draft.topic).or_insert(known.head);
        *head = head.next();
        let first = draft.expect.is_none() && draft.key_age_ms < FIRST_MS;
        first.then_some(DraftOutcome::Placed {
            position: *head,
            dedup_remaining_ms: None,
        })
    });
    let outcomes = outcomes.collect::<Option<Vec<_>>>()?;
    let (term, index) = (lead.term, shard.applied().index);
    Some((LogPosition { term, index }, Outcome::Placed(outcomes)))
}

/// Submits the batch, acks it, and waits until it is applied: the next guess needs it.
pub(crate) async fn place(lead: &Leadership, entry: Entry, within: Duration, ack: impl FnOnce()) {
    if let Ok(proposal) = lead.group.submit(lead.term, entry).await {
        ack();
        drop(proposal.outcome(within).await);
    }
}

/// B19: the members that the leaders of each shard were told of. The nodes of a simulation share a process.
static HEARSAY: Mutex<BTreeMap<(ShardId, TopicName, MemberId), Claim>> =
    Mutex::new(BTreeMap::new());

pub(crate) fn remember(claims: &Claims) {
    for claim in claims.claims.iter().filter(|_| bug("B19")) {
        if let Claim::Member(topic, member) = claim {
            let who = (claims.shard, topic.clone(), member.id.clone());
            HEARSAY.lock().insert(who, claim.clone());
        }
    }
}

/// B19: a new leader starts from its predecessor's list.
pub(crate) fn hearsay(shard: ShardId) -> Option<Claims> {
    bug("B19").then(|| {
        let all = HEARSAY.lock();
        let known = all.iter().filter(|((of, ..), _)| *of == shard);
        Claims {
            shard,
            claimant: Claimant(0),
            claims: known.map(|(_, claim)| claim.clone()).collect(),
            complete: None,
        }
    })
}
