//! Presence events for webhooks.
//!
//! The shard stores the members whose joining it has *announced*, and writes an event to
//! `$events.ROOM` only if that set changes. A member's `$joined` and `$left` therefore alternate,
//! whatever successive leaders propose (H4).

use crate::chunk_map::ChunkMap;
use crate::message::{Content, EventName};
use crate::name::TopicName;
use crate::presence::{Member, MemberId, event_json};
use crate::rule::{Class, RuleLayer};
use crate::shard::outbound_rows::OutboundRow;
use crate::shard::{Announcement, Applying, RoomChange, Shard};
use crate::topic::Topic;

/// The occupied presence rooms. Each room has the key `(room, None)`, followed by one key for each
/// announced member.
#[derive(Debug, Default)]
pub(super) struct Rooms(ChunkMap<(TopicName, Option<MemberId>), ()>);

impl Rooms {
    /// Adds a member to a room, or the room itself if `member` is `None`. Returns false if the
    /// member or room was already present.
    pub(super) fn insert(&mut self, room: &TopicName, member: Option<&MemberId>) -> bool {
        self.0.insert((room.clone(), member.cloned()), ()).is_none()
    }

    fn remove(&mut self, room: &TopicName, member: Option<&MemberId>) -> bool {
        self.0.remove(&(room.clone(), member.cloned())).is_some()
    }

    fn members<'a>(&'a self, room: &TopicName) -> impl Iterator<Item = &'a MemberId> + use<'a> {
        // A room's keys are `(room, None)` and then one for each member, so the next `None` ends the room.
        let rows = self.0.iter_after(Some(&(room.clone(), None)));
        rows.map_while(|((_, member), ())| member.as_ref())
    }

    /// Applies a change, and adds its events to `out`.
    fn change(&mut self, room: &TopicName, change: &RoomChange, out: &mut Vec<Content>) {
        let (has_changed, event, member) = match change {
            RoomChange::Occupied => (self.insert(room, None), EventName::OCCUPIED, None),
            RoomChange::Joined(Member { id, data }) => {
                self.change(room, &RoomChange::Occupied, out);
                let member = Some((id, data.as_ref()));
                (self.insert(room, Some(id)), EventName::JOINED, member)
            }
            RoomChange::Left(id) => (
                self.remove(room, Some(id)),
                EventName::LEFT,
                Some((id, None)),
            ),
            RoomChange::Vacated => {
                let rest: Vec<_> = self.members(room).cloned().map(RoomChange::Left).collect();
                rest.iter().for_each(|left| self.change(room, left, out));
                (self.remove(room, None), EventName::VACATED, None)
            }
        };
        if has_changed {
            out.push(Content::system(event, event_json(room, member)));
        }
    }

    pub(super) fn retain(&mut self, keep: impl Fn(&TopicName) -> bool) {
        self.0.retain(|(room, _)| keep(room));
    }

    pub(super) fn freeze(&self) -> impl Iterator<Item = OutboundRow> + use<> {
        (self.0.freeze()).map(|((room, member), ())| OutboundRow::Room { room, member })
    }
}

impl Shard {
    /// Returns true if the shard has announced `$occupied` for the room, and no `$vacated` since.
    pub fn is_occupied(&self, room: &TopicName) -> bool {
        self.outbound.rooms.0.get(&(room.clone(), None)).is_some()
    }

    /// Returns true if the shard has announced `$joined` for the member, and no `$left` since.
    pub fn is_announced(&self, room: &TopicName, member: &MemberId) -> bool {
        let key = (room.clone(), Some(member.clone()));
        self.outbound.rooms.0.get(&key).is_some()
    }

    /// Iterates over the occupied rooms, in name order.
    pub fn occupied_rooms(&self) -> impl Iterator<Item = &TopicName> {
        let rows = self.outbound.rooms.0.iter();
        rows.filter_map(|((room, member), ())| member.is_none().then_some(room))
    }

    /// Iterates over the occupied rooms whose names begin with `prefix`.
    pub fn occupied_rooms_below<'a>(
        &'a self,
        prefix: &'a str,
    ) -> impl Iterator<Item = &'a TopicName> {
        let rows = (self.outbound.rooms.0).iter_skipping(move |(room, _)| room.as_str() < prefix);
        rows.take_while(move |((room, _), ())| room.as_str().starts_with(prefix))
            .filter_map(|((room, member), ())| member.is_none().then_some(room))
    }

    /// Iterates over the announced members of a room, in ID order.
    pub fn announced<'a>(
        &'a self,
        room: &TopicName,
    ) -> impl Iterator<Item = &'a MemberId> + use<'a> {
        self.outbound.rooms.members(room)
    }

    /// Applies one room of [`Command::Announce`](crate::shard::Command::Announce).
    pub(in crate::shards::shard) fn announce(
        &mut self,
        announcement: &Announcement,
        wall_ms: u64,
        applying: &mut Applying,
    ) {
        let topic = &announcement.events;
        let Some(room) = topic
            .events_room()
            .filter(|room| self.hooks().watches(room))
        else {
            return;
        };
        let mut events = Vec::new();
        for change in &announcement.changes {
            self.outbound.rooms.change(&room, change, &mut events);
        }
        if events.is_empty() {
            return;
        }
        self.restore_forgotten(topic, applying);
        if !self.topics.contains_key(topic) && !announcement.is_refused && self.may_hold_events() {
            let row = Topic::new(Class::Durable, RuleLayer::default(), self.next_epoch());
            self.begin_topic(topic, row, applying);
        }
        for event in &events {
            match self.append_paged(topic, event, wall_ms, applying) {
                Some(message) => applying.record_placed(topic, message),
                None => self.outbound.hooks.note_dropped(topic),
            }
        }
    }
}
