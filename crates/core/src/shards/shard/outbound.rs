//! The replicated state of webhooks, push devices, presence events, the outbox, and the deadlines
//! of topics that end when idle (docs/adr/024-stored-cursors.md).
//!
//! A *cursor* records how far a webhook or the push devices have received a topic. The messages
//! after a cursor are its *backlog*. A *row* here is one record of this state in a snapshot.
//!
//! The state exists from feature level 10. The whole state is in memory and in every checkpoint,
//! and can be read without loading a topic.

mod devices;
mod ends;
mod gone;
mod hooks;
mod outbox;
mod packed;
mod push;
mod registry;
mod rooms;

pub use hooks::HookBacklog;

use super::outbound_rows::OutboundRow;
use super::{Advance, Applying, Command, Shard};
use crate::fence::Fence;
use crate::hook::HookTable;
use crate::injected::bug;
use crate::level::HOOK_REPAIRS;
use crate::message::Message;
use crate::name::TopicName;
use crate::position::Epoch;

#[derive(Debug, Default)]
pub(super) struct Outbound {
    hooks: hooks::HookCursors,
    devices: registry::Registry,
    gone: gone::GoneAddresses,
    push: push::PushCursors,
    rooms: rooms::Rooms,
    outbox: outbox::OutboxKeys,
    open: ends::OpenTopics,
}

/// An iterator over the [`OutboundRow`] records that have yet to be written to a snapshot.
pub(super) type FrozenRows = Box<dyn Iterator<Item = OutboundRow> + Send + Sync>;

impl Outbound {
    /// Returns the state as snapshot rows, ordered so that restoring a row needs only earlier rows.
    pub(super) fn freeze(&self) -> FrozenRows {
        let silence = self.devices.silence().map(|silence| OutboundRow::Silence {
            through_ms: silence.through_ms,
            copied_ms: silence.copied_ms,
        });
        let rows = (self.hooks.freeze())
            .chain(self.push.freeze(&self.devices))
            .chain(self.rooms.freeze())
            .chain(self.outbox.freeze())
            .chain(self.gone.freeze())
            .chain(self.open.freeze())
            .chain(silence);
        // Injected bug: the snapshot omits the cursors.
        Box::new(rows.filter(|row| !(bug("B29") && row.is_cursor())))
    }

    /// Restores one row of a snapshot. Returns false if the row contradicts earlier rows.
    pub(super) fn restore(&mut self, row: &OutboundRow) -> bool {
        match row {
            OutboundRow::Hooks(_)
            | OutboundRow::HookCounts { .. }
            | OutboundRow::HookCursor { .. } => return self.hooks.restore(row),
            OutboundRow::Device {
                device,
                renewed_ms,
                since,
            } => {
                let id = device.address.id();
                for (topic, since) in device.topics.iter().zip(since) {
                    self.push.follow_since(topic, id, *since);
                }
                return self.devices.insert(id, device, *renewed_ms).is_none()
                    && since.len() == device.topics.len();
            }
            OutboundRow::PushCursor { topic, cursor } => self.push.restore(topic, *cursor),
            OutboundRow::DeviceCursor {
                topic,
                device,
                after,
                is_retried,
            } => {
                return self.devices.follows(topic, *device)
                    && self
                        .push
                        .advance_device(topic, *device, (*after, *is_retried));
            }
            OutboundRow::Room { room, member } => return self.rooms.insert(room, member.as_ref()),
            OutboundRow::Fence(fence) => self.outbox.fence = *fence,
            OutboundRow::OutboxKey { key, position } => self.outbox.insert(*key, *position),
            OutboundRow::GoneAddress(device) => return self.gone.insert(*device),
            &OutboundRow::Silence {
                through_ms,
                copied_ms,
            } => self.devices.set_silence(Some(registry::Silence {
                through_ms,
                copied_ms,
            })),
            OutboundRow::OpenTopic { topic, deadline_ms } => {
                return self.open.set(topic, *deadline_ms);
            }
        }
        true
    }

    /// Drops the webhook and push cursors and the idle deadline (`end_after`) of a topic that is deleted or
    /// forgotten.
    pub(super) fn end_topic(&mut self, topic: &TopicName) {
        self.hooks.end_topic(topic);
        self.push.end_topic(topic);
        self.open.remove(topic);
    }

    /// Updates the webhook and push cursors after a repair has moved all topics to `epoch`.
    ///
    /// A cursor's copy of its topic's head gets the new epoch. The position of the last delivered
    /// message keeps the old epoch, so that webhooks and devices get a gap.
    pub(super) fn repair(&mut self, epoch: Epoch) {
        self.hooks.repair(epoch);
        self.push.repair(epoch);
    }
}

impl Shard {
    /// Adapts a shard from a snapshot to the cluster that it is restored in. The change bypasses
    /// the log, so only the first replica of a new raft group may make it.
    ///
    /// Pending push notifications are dropped, because the old cluster has sent most of them. The
    /// outbox's [`Fence`] is reset too. It has a raft term of the old cluster, and would refuse all
    /// outbox rows while the new cluster's term is lower.
    pub fn leave_old_cluster(&mut self) {
        self.outbound.push = push::PushCursors::default();
        self.outbound.outbox.fence = Fence::default();
    }

    /// Leaves each hook a gap for the repair that was just recorded. The cursors do not suffice, because
    /// the copy has none for a topic whose undelivered messages were all lost.
    pub(super) fn tell_hooks_of_repair(&mut self) {
        if self.header.level >= HOOK_REPAIRS {
            self.outbound.hooks.note_repair(self.header.repaired);
        }
    }

    /// Returns the commands that must precede the repair of a copy, so that the hooks get its gap even if
    /// the copy is older than they are. `level` and `hooks` are those of the cluster.
    pub fn before_repair(&self, level: u32, hooks: HookTable) -> Vec<Command> {
        // A copy that still keeps its history in memory is converted only by a running leader.
        if level < HOOK_REPAIRS || !self.is_paged() {
            return Vec::new();
        }
        let raise = (self.level() < level).then_some(Command::SetLevel(level));
        let update = (self.hooks().version < hooks.version).then_some(Command::SetHooks(hooks));
        raise.into_iter().chain(update).collect()
    }

    /// Adds a new message to the backlogs of the webhooks and push devices that follow its topic.
    pub(super) fn note_message(
        &mut self,
        topic: &TopicName,
        message: &Message,
        applying: &mut Applying,
    ) {
        self.outbound
            .hooks
            .note_message(topic, message, self.shards, applying);
        if self.outbound.devices.is_followed(topic) && self.header.rules.push_after(topic).is_some()
        {
            self.outbound
                .push
                .note_message(topic, message.position, applying);
        }
    }

    /// Applies [`Command::SetHooks`].
    pub(super) fn set_hooks(&mut self, table: &HookTable, applying: &mut Applying) {
        if table.version <= self.hooks().version {
            return;
        }
        // Forget the announced members of rooms that only deleted hooks watched. A new hook for
        // such a room would otherwise get `$left` events without the matching `$joined`.
        let mut kept = table.clone();
        kept.rows.retain(|id, _| self.hooks().rows.contains_key(id));
        if kept.rows.len() < self.hooks().rows.len() {
            self.outbound.rooms.retain(|room| kept.watches(room));
        }
        self.outbound.hooks.set_table(table);
        applying.digest.hooks(table);
        applying.effects.hooks_changed = true;
    }

    /// Applies [`Command::Advance`].
    pub(super) fn advance_cursors(&mut self, all: &[Advance], applying: &mut Applying) {
        for advance in all {
            let has_moved = self.advance_cursor(advance);
            applying.digest.number(has_moved.into());
        }
    }

    fn advance_cursor(&mut self, advance: &Advance) -> bool {
        let (hooks, push) = (&mut self.outbound.hooks, &mut self.outbound.push);
        match advance {
            Advance::Hook {
                hook,
                topic,
                to,
                missed,
                wall_ms,
            } => (hooks.of_mut(*hook))
                .is_some_and(|hook| hook.advance(topic, *to, *missed, *wall_ms)),
            Advance::Reported { hook, losses } => {
                hooks.of_mut(*hook).is_some_and(|hook| hook.report(*losses))
            }
            Advance::Push { topic, to, served } => push.advance(topic, *to, *served),
            Advance::Device {
                topic,
                device,
                to,
                is_retried,
            } => {
                self.outbound.devices.follows(topic, *device)
                    && push.is_in_backlog(topic, *device, *to)
                    && push.advance_device(topic, *device, (*to, *is_retried))
            }
            Advance::Rejoin { topic, device } => push.rejoin(topic, *device),
        }
    }

    /// Drops the push cursors of topics whose rules no longer enable push. The devices stay registered.
    pub(super) fn apply_push_rules(&mut self) {
        let has_rule = |topic: &TopicName| self.header.rules.push_after(topic).is_some();
        self.outbound.push.retain(has_rule);
    }
}
