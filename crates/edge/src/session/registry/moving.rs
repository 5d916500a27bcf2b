//! Detects outages, in which this node cannot serve some shards. Ends the sessions that another
//! node would serve better, so that their clients reconnect there.

use fanfare_core::outage::{Interest, Outage, SilentShards};

use super::{Row, SLOTS, Sessions};
use crate::session::messages::Msg;

/// The most sessions that an outage ends in each slot, and so in each tenth of a second. The other
/// nodes then get about 4,000 new sessions a second, which they can open in addition to their usual
/// work.
const MAX_MOVED_PER_SLOT: usize = 400;
/// The number of slots that are checked between two updates of the current outage. On a node with
/// sessions, the updates are at least as frequent as the calls of
/// [`Edge::set_coverage`](crate::Edge::set_coverage), which reports the shards that nodes serve.
const SLOTS_PER_UPDATE: usize = SLOTS / 4;

impl Sessions {
    /// Watches for outages until the node stops, and ends the sessions that they affect. The slots
    /// are checked one after another, which spreads the clients' reconnects over time.
    pub(super) async fn move_on_outage(self) {
        let (state, common) = (&self.state, self.common());
        let (mut silent, mut is_empty) = (SilentShards::default(), false);
        for slot in (0..SLOTS).cycle() {
            self.wait_for_slot(slot, &mut is_empty).await;
            if slot == 0 {
                let now = state.deps.clock.now();
                silent.topics = common.relays.silent_shards(now);
                silent.patterns = common.patterns.silent_shards(now);
                for shard in silent.topics.union(&silent.patterns) {
                    state.directory.recheck(*shard);
                }
            }
            if slot % SLOTS_PER_UPDATE == 0 {
                common.relays.leave_deposed_leaders();
                state.outages.update(&state.directory.shards(), &silent);
            }
            if let Some(outage) = state.outages.current() {
                self.move_slot(slot, &outage);
            }
        }
    }

    fn move_slot(&self, slot: usize, outage: &Outage) {
        let deps = &self.state.deps;
        let now = deps.clock.now();
        let rows: Vec<Row> = self.shared.slots[slot].lock().values().cloned().collect();
        let must_move = |row: &&Row| {
            now >= outage.moves_at(row.stats.opened)
                && row.output.ended_by().is_none()
                && outage.affects(&self.interest(row))
        };
        for row in rows.iter().filter(must_move).take(MAX_MOVED_PER_SLOT) {
            row.actor
                .send(Msg::End(outage.refusal(deps.rng.next_u64())));
        }
    }

    /// Returns the shards that a session needs. These include the shards that hold the member lists
    /// of its joined topics. If this node cannot reach such a shard, the shard's leader removes the
    /// session from the list.
    fn interest(&self, row: &Row) -> Interest {
        let mut interest = row.stats.other_interest();
        let mut topics = Vec::from_iter(row.stats.joins().iter().filter_map(|it| it.members()));
        if let Some(status) = row.output.status(None, usize::MAX) {
            topics.extend(status.topics.into_iter().map(|one| one.topic));
            interest.has_patterns |= !status.patterns.is_empty();
        }
        let view = self.state.deps.view.borrow();
        let shards = topics.iter().filter_map(|topic| view.shard_of(topic));
        interest.shards.extend(shards);
        interest
    }
}
