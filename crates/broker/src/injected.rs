//! Injected bugs, which tests must detect (see `fanfare_core::injected`).
//!
//! B2 acknowledges drafts when they are proposed, at the positions that they get if nothing
//! intervenes. B19 makes a new leader trust the member lists of its predecessor.

use std::collections::BTreeMap;

use fanfare_consensus::{Group, LogPosition};
use fanfare_core::id::{ShardId, Term};
use fanfare_core::injected::bug;
use fanfare_core::name::TopicName;
use fanfare_core::presence::MemberId;
use fanfare_core::presence::link::{Claim, Claimant, Claims};
use fanfare_core::rule::Class;
use fanfare_core::shard::{Command, DraftOutcome, Entry, Outcome};
use parking_lot::Mutex;

use crate::machine::ShardMachine;
use crate::replica::Replica;

/// A key that was first sent this long ago may already have been recorded.
const MAX_NEW_KEY_AGE_MS: u64 = 500;

/// Predicts the result of a batch, if it contains only new drafts for existing topics, and all earlier
/// entries are applied.
pub(crate) fn predict(
    group: &Group<ShardMachine>,
    replica: &Replica,
    term: Term,
    entry: &Entry,
) -> Option<(LogPosition, Outcome)> {
    let Command::Place(batch) = &entry.command else {
        return None;
    };
    let shard = replica.read();
    if group.last_entry()?.index != shard.applied().index {
        return None;
    }
    let mut heads = BTreeMap::new();
    let outcomes = batch.drafts.iter().map(|draft| {
        let durable = shard.class_of(&draft.topic) == Class::Durable;
        let known = shard.get(&draft.topic).filter(|_| durable)?;
        let head = heads.entry(&draft.topic).or_insert(known.head);
        *head = head.next();
        let first = draft.expect.is_none() && draft.key_age_ms < MAX_NEW_KEY_AGE_MS;
        first.then_some(DraftOutcome::Placed {
            position: *head,
            dedup_remaining_ms: None,
        })
    });
    let outcomes = outcomes.collect::<Option<Vec<_>>>()?;
    let index = shard.applied().index;
    Some((LogPosition { term, index }, Outcome::Placed(outcomes)))
}

/// B19: the members reported to the leaders of each shard. A static works because all nodes of a
/// simulation share one process.
static REMEMBERED_CLAIMS: Mutex<BTreeMap<(ShardId, TopicName, MemberId), Claim>> =
    Mutex::new(BTreeMap::new());

pub(crate) fn remember(claims: &Claims) {
    for claim in claims.claims.iter().filter(|_| bug("B19")) {
        if let Claim::Member(topic, member) = claim {
            let who = (claims.shard, topic.clone(), member.id.clone());
            REMEMBERED_CLAIMS.lock().insert(who, claim.clone());
        }
    }
}

/// B19: returns the predecessor's member list for a new leader to start from.
pub(crate) fn inherited_claims(shard: ShardId) -> Option<Claims> {
    bug("B19").then(|| {
        let all = REMEMBERED_CLAIMS.lock();
        let known = all.iter().filter(|((of, ..), _)| *of == shard);
        Claims {
            shard,
            claimant: Claimant(0),
            claims: known.map(|(_, claim)| claim.clone()).collect(),
            complete: None,
        }
    })
}
