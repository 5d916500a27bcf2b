//! Encodes messages once for all subscribers, and selects the frames that each of them receives.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use fanfare_core::link::Run;
use fanfare_core::message::Message;
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_edge::Encoder;

use super::channel::Channel;
use super::encode;
use super::event::Event;
use super::socket_id::SocketId;
use crate::encoded::Encoded;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Format;

impl Encoder for Format {
    type Output = EventFrames;

    fn encode(self, topic: &TopicName, run: &Run) -> EventFrames {
        EventFrames::new(Channel::of_topic(topic), &run.messages)
    }
}

/// The frames of consecutive messages.
#[derive(Clone)]
pub(super) struct EventFrames {
    channel: Channel,
    frames: Encoded,
    entries: Vec<Entry>,
}

#[derive(Clone, Copy)]
struct Entry {
    position: Position,
    has_frame: bool,
    is_counted: bool,
    excluded: Option<SocketId>,
}

impl Entry {
    fn is_for(&self, is_own: impl Fn(SocketId) -> bool) -> bool {
        self.has_frame && !self.excluded.is_some_and(is_own)
    }
}

/// The server's copy of the position that a client's resume plugin keeps by counting events.
pub(super) struct Counter {
    /// `None` until the plugin has been sent a position.
    pub(super) at: Option<Position>,
    pub(super) previous_sockets: Box<[SocketId]>,
}

impl Counter {
    /// Sends a position, unless the plugin already has it.
    pub(super) fn set(&mut self, channel: &Channel, to: Position, push: impl FnOnce(Bytes)) {
        if self.at.replace(to) != Some(to) {
            push(encode::position(channel, to));
        }
    }
}

impl EventFrames {
    pub(super) fn new(channel: Channel, messages: &[Arc<Message>]) -> Self {
        let name = channel.name();
        let mut entries = Vec::with_capacity(messages.len());
        let frames = Encoded::new(messages, |out, message| {
            let event = Event::of(&message.content);
            if let Some(event) = &event {
                encode::put_event(out, &name, event, None);
            }
            entries.push(Entry {
                position: message.position,
                has_frame: event.is_some(),
                is_counted: event.as_ref().is_some_and(Event::is_counted),
                excluded: event.and_then(|event| event.excluded),
            });
        });
        Self {
            channel,
            frames,
            entries,
        }
    }

    /// Pushes the frames in `range` that do not exclude `socket`, and the positions that keep
    /// `counter` correct. Returns how many messages were left out.
    pub(super) fn deliver(
        &self,
        range: Range<u32>,
        socket: Option<SocketId>,
        counter: Option<&mut Counter>,
        mut push: impl FnMut(Bytes),
    ) -> u32 {
        let entry = |index: u32| &self.entries[index as usize];
        let Some(counter) = counter else {
            let keep = |index| entry(index).is_for(|id| Some(id) == socket);
            return self.frames.parts(range, keep, push);
        };
        counter.set(
            &self.channel,
            entry(range.start).position.before(),
            &mut push,
        );
        let (mut unsent, mut omitted) = (range.start, 0);
        for index in range.clone() {
            let entry = entry(index);
            let is_sent =
                entry.is_for(|id| Some(id) == socket || counter.previous_sockets.contains(&id));
            if is_sent && entry.is_counted {
                counter.at = Some(entry.position);
                continue;
            }
            push(self.frames.part(unsent..index + u32::from(is_sent)));
            counter.set(&self.channel, entry.position, &mut push);
            unsent = index + 1;
            omitted += u32::from(!is_sent);
        }
        push(self.frames.part(unsent..range.end));
        omitted
    }
}
