//! Tracks the leader of each shard for publishing: lookups, redirects, and unresponsive leaders.

use std::time::Duration;

use super::lane::Way;
use super::{Effect, Publishing, StreamId};
use crate::id::{NodeId, ShardId, Term};
use crate::link::Redirect;

impl Publishing {
    /// Records a shard's leader, from a lookup or from another source. `None` means that the lookup
    /// found no leader.
    pub fn leader(&mut self, now: Duration, shard: ShardId, found: Option<Redirect>) {
        let Some(row) = self.shards.get_mut(&shard) else {
            return;
        };
        match (row.way, row.leader_by(found)) {
            (Way::Asking, None) => {
                row.failures = row.failures.saturating_add(1);
                self.rest(now, shard);
            }
            (Way::Asking, Some((node, term))) => self.believe(now, shard, node, term),
            (Way::Known(old), Some((node, term))) if node == old => row.term = row.term.max(term),
            (Way::Known(_), Some((node, term))) if term > row.term => {
                self.believe(now, shard, node, term);
            }
            (Way::Resting | Way::Unasked, Some((node, term))) if term > row.term => {
                self.believe(now, shard, node, term);
            }
            (Way::Known(_) | Way::Resting | Way::Unasked, _) => {}
        }
    }

    /// Drops the assumed leader. The first redirect is followed at once, and later ones after a
    /// backoff.
    pub(super) fn depose(&mut self, now: Duration, shard: ShardId, redirect: Option<Redirect>) {
        self.leave(shard);
        let row = self.shards.entry(shard).or_default();
        let old = row.way;
        let first = row.failures == 0;
        row.failures = row.failures.saturating_add(1);
        match row.leader_by(redirect) {
            Some((node, term)) if first && old != Way::Known(node) => {
                self.believe(now, shard, node, term);
            }
            _ if row.lanes.values().all(|lane| lane.flights.is_empty()) => row.way = Way::Unasked,
            _ if first => {
                row.way = Way::Asking;
                self.effects.push(Effect::Seek { shard, ask: true });
            }
            _ => self.rest(now, shard),
        }
    }

    fn believe(&mut self, now: Duration, shard: ShardId, node: NodeId, term: Term) {
        self.leave(shard);
        let row = self.shards.entry(shard).or_default();
        let silent = row.debt.silent(now);
        row.way = Way::Known(node);
        row.term = row.term.max(term);
        row.lead += 1;
        row.since = now;
        row.debt.quiet = (row.debt.sent > 0).then_some(now);
        row.debt.unheard = row.debt.quiet;
        let streams: Vec<StreamId> = row.lanes.keys().copied().collect();
        if row.debt.sent > 0 {
            self.look_at(shard, now + Self::SILENCE);
        }
        if silent {
            self.abandon(shard);
        }
        for stream in streams {
            self.arm(shard, stream);
        }
    }

    /// Gives up on the requests that are outstanding at earlier leaders.
    fn abandon(&mut self, shard: ShardId) {
        let row = self.shards.entry(shard).or_default();
        let old = row
            .lanes
            .iter()
            .filter(|(_, l)| l.sent > 0 && l.lead != row.lead);
        let old: Vec<StreamId> = old.map(|(stream, _)| *stream).collect();
        for stream in old {
            self.lose(shard, stream);
            self.arm(shard, stream);
        }
    }

    fn rest(&mut self, now: Duration, shard: ShardId) {
        let row = self.shards.entry(shard).or_default();
        row.way = Way::Resting;
        let doublings = row.failures.saturating_sub(1).min(8);
        let rest = (Self::FIRST_REST * (1 << doublings)).min(Self::MAX_REST);
        self.look_at(shard, now + rest);
    }

    pub(super) fn look(&mut self, now: Duration, shard: ShardId) {
        let row = self.shards.entry(shard).or_default();
        row.look = None;
        let needed = row.lanes.values().any(|lane| !lane.flights.is_empty());
        match row.way {
            Way::Resting if needed => {
                row.way = Way::Asking;
                self.effects.push(Effect::Seek { shard, ask: true });
            }
            Way::Resting => row.way = Way::Unasked,
            Way::Known(_) => {
                let (owed, replaced) = (row.debt.sent > 0, now >= row.since + Self::SILENCE);
                let unheard = |since: &Duration| now >= *since + Self::SILENCE;
                if row.debt.unheard.as_ref().is_some_and(unheard) {
                    // Restart the timeout, so that the lookup is repeated at this interval.
                    row.debt.unheard = Some(now);
                    self.effects.push(Effect::Seek { shard, ask: true });
                }
                if owed {
                    self.look_at(shard, now + Self::SILENCE);
                }
                if owed && replaced {
                    self.abandon(shard);
                }
            }
            Way::Asking | Way::Unasked => {}
        }
    }

    pub(super) fn look_at(&mut self, shard: ShardId, at: Duration) {
        let row = self.shards.entry(shard).or_default();
        if let Some(old) = row.look.replace(at) {
            self.looks.remove(&(old, shard));
        }
        self.looks.insert((at, shard));
    }

    /// Removes the shard's lanes from the ready queue of its leader.
    fn leave(&mut self, shard: ShardId) {
        let row = self.shards.entry(shard).or_default();
        if let Way::Known(old) = row.way {
            for lane in row.lanes.values_mut() {
                lane.queued = false;
            }
            row.held.clear();
            if let Some(lanes) = self.ready.get_mut(&old) {
                lanes.retain(|(of, _)| *of != shard);
            }
        }
    }
}
