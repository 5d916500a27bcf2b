//! Tracks the leader of each shard for publishing: lookups, redirects, and unresponsive leaders.

use std::time::Duration;

use super::lane::LeaderState;
use super::{Effect, Publishing, StreamId};
use crate::id::{NodeId, ShardId, Term};
use crate::link::Redirect;

impl Publishing {
    /// Returns the shards whose leader has failed and is being looked for, in ascending order.
    pub fn leaderless_shards(&self) -> impl Iterator<Item = ShardId> {
        let searching = [LeaderState::LookingUp, LeaderState::BackingOff];
        let rows = self.shards.iter();
        rows.filter(move |(_, row)| row.failures > 0 && searching.contains(&row.leader_state))
            .map(|(shard, _)| *shard)
    }

    /// Records a shard's leader, from a lookup or from another source. `None` means that the lookup
    /// found no leader.
    pub fn leader(&mut self, now: Duration, shard: ShardId, found: Option<Redirect>) {
        let Some(row) = self.shards.get_mut(&shard) else {
            return;
        };
        match (row.leader_state, row.accept_leader(found)) {
            (LeaderState::LookingUp, None) => {
                row.failures = row.failures.saturating_add(1);
                self.back_off(now, shard);
            }
            (LeaderState::LookingUp, Some((node, term))) => {
                self.adopt_leader(now, shard, node, term)
            }
            (LeaderState::Known(old), Some((node, term))) if node == old => {
                row.term = row.term.max(term)
            }
            (LeaderState::Known(_), Some((node, term))) if term > row.term => {
                self.adopt_leader(now, shard, node, term);
            }
            (LeaderState::BackingOff | LeaderState::Idle, Some((node, term)))
                if term > row.term =>
            {
                self.adopt_leader(now, shard, node, term);
            }
            (LeaderState::Known(_) | LeaderState::BackingOff | LeaderState::Idle, _) => {}
        }
    }

    /// Drops the assumed leader. The first redirect is followed at once, and later ones after a
    /// backoff.
    pub(super) fn drop_leader(
        &mut self,
        now: Duration,
        shard: ShardId,
        redirect: Option<Redirect>,
    ) {
        self.leave(shard);
        let row = self.shards.entry(shard).or_default();
        let old = row.leader_state;
        let first = row.failures == 0;
        row.failures = row.failures.saturating_add(1);
        match row.accept_leader(redirect) {
            Some((node, term)) if first && old != LeaderState::Known(node) => {
                self.adopt_leader(now, shard, node, term);
            }
            _ if !row.has_drafts() => row.leader_state = LeaderState::Idle,
            _ if first => self.look_up(shard, true),
            _ => self.back_off(now, shard),
        }
    }

    fn adopt_leader(&mut self, now: Duration, shard: ShardId, node: NodeId, term: Term) {
        self.leave(shard);
        let row = self.shards.entry(shard).or_default();
        let silent = row.outstanding.silent(now);
        row.leader_state = LeaderState::Known(node);
        row.term = row.term.max(term);
        row.leader_generation += 1;
        row.since = now;
        row.outstanding.quiet = (row.outstanding.sent > 0).then_some(now);
        row.outstanding.no_response_since = row.outstanding.quiet;
        let streams: Vec<StreamId> = row.lanes.keys().copied().collect();
        if row.outstanding.sent > 0 {
            self.set_timer(shard, now + Self::LEADER_SILENCE_TIMEOUT);
        }
        if silent {
            self.abandon(shard);
        }
        for stream in streams {
            self.mark_ready(shard, stream);
        }
    }

    /// Gives up on the requests that are outstanding at earlier leaders.
    fn abandon(&mut self, shard: ShardId) {
        let row = self.shards.entry(shard).or_default();
        let old = row
            .lanes
            .iter()
            .filter(|(_, l)| l.sent > 0 && l.leader_generation != row.leader_generation);
        let old: Vec<StreamId> = old.map(|(stream, _)| *stream).collect();
        for stream in old {
            self.on_lane_lost(shard, stream);
            self.mark_ready(shard, stream);
        }
    }

    pub(super) fn look_up(&mut self, shard: ShardId, bypass_cache: bool) {
        self.shards.entry(shard).or_default().leader_state = LeaderState::LookingUp;
        self.effects.push(Effect::FindLeader {
            shard,
            bypass_cache,
        });
    }

    fn back_off(&mut self, now: Duration, shard: ShardId) {
        let row = self.shards.entry(shard).or_default();
        row.leader_state = LeaderState::BackingOff;
        let doublings = row.failures.saturating_sub(1).min(8);
        let delay = (Self::INITIAL_BACKOFF * (1 << doublings)).min(Self::MAX_BACKOFF);
        self.set_timer(shard, now + delay);
    }

    pub(super) fn on_shard_timer(&mut self, now: Duration, shard: ShardId) {
        let row = self.shards.entry(shard).or_default();
        row.check_at = None;
        match row.leader_state {
            LeaderState::BackingOff if row.has_drafts() => self.look_up(shard, true),
            LeaderState::BackingOff => row.leader_state = LeaderState::Idle,
            LeaderState::Known(_) => {
                let (owed, replaced) = (
                    row.outstanding.sent > 0,
                    now >= row.since + Self::LEADER_SILENCE_TIMEOUT,
                );
                let is_overdue = |since: &Duration| now >= *since + Self::LEADER_SILENCE_TIMEOUT;
                if row
                    .outstanding
                    .no_response_since
                    .as_ref()
                    .is_some_and(is_overdue)
                {
                    // Restart the timeout, so that the lookup is repeated at this interval.
                    row.outstanding.no_response_since = Some(now);
                    self.effects.push(Effect::FindLeader {
                        shard,
                        bypass_cache: true,
                    });
                }
                if owed {
                    self.set_timer(shard, now + Self::LEADER_SILENCE_TIMEOUT);
                }
                if owed && replaced {
                    self.abandon(shard);
                }
            }
            LeaderState::LookingUp | LeaderState::Idle => {}
        }
    }

    pub(super) fn set_timer(&mut self, shard: ShardId, at: Duration) {
        let row = self.shards.entry(shard).or_default();
        if let Some(old) = row.check_at.replace(at) {
            self.timers.remove(&(old, shard));
        }
        self.timers.insert((at, shard));
    }

    /// Removes the shard's lanes from the ready queue of its leader.
    fn leave(&mut self, shard: ShardId) {
        let row = self.shards.entry(shard).or_default();
        if let LeaderState::Known(old) = row.leader_state {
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
