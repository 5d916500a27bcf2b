//! Decides what a replica does while its rows are damaged: whom it hands its leadership to, whose
//! checkpoint it takes, and whether it keeps appending. `others` are the other voters of its group.

use crate::id::ReplicaId;

/// The state of a replica's rows, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rows {
    /// The replica knows of no damage.
    Sound,
    /// Some cannot be read, but no entry has needed those.
    Damaged,
    /// An entry needs damaged rows, so the replica applies nothing and cannot serve.
    Blocking,
    /// The replica does not respond.
    Unknown,
}

/// Returns the replica that should lead instead of one whose rows are `own`. Its rows are strictly
/// better, so the leadership never goes back and forth.
#[must_use]
pub fn successor(own: Rows, others: &[(ReplicaId, Rows)]) -> Option<ReplicaId> {
    let better = others.iter().filter(|(_, rows)| *rows < own);
    better.min_by_key(|(_, rows)| *rows).map(|(id, _)| *id)
}

/// Returns the replica to take a checkpoint from. Each attempt tries the next sound one.
#[must_use]
pub fn source(others: &[(ReplicaId, Rows)], attempts: usize) -> Option<ReplicaId> {
    let sound = others.iter().filter(|(_, rows)| *rows == Rows::Sound);
    let count = sound.clone().count();
    sound.map(|(id, _)| *id).nth(attempts.checked_rem(count)?)
}

/// Returns true if a replica that applies nothing should also store nothing more. Once its log has
/// filled the node's budget, it continues only while a sound replica needs its vote.
#[must_use]
pub fn refuses_appends(others: &[(ReplicaId, Rows)], is_log_full: bool) -> bool {
    let has = |wanted: Rows| others.iter().any(|(_, rows)| *rows == wanted);
    if !has(Rows::Sound) {
        return is_log_full || !has(Rows::Unknown);
    }
    let applying = others.iter().filter(|(_, rows)| *rows <= Rows::Damaged);
    is_log_full && applying.count() * 2 > others.len() + 1
}

#[cfg(test)]
mod tests;
