//! A connection's output, with the state that other tasks read under the session's lock.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use fanfare_core::gap::{Gap, GapReason};
use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_core::presence::MemberId;
use fanfare_core::receipt::Refusal;
use fanfare_edge::EdgeRun;
use fanfare_edge::session::{Event, Flush, Target, Wire};

use super::app::App;
use super::channel::Channel;
use super::encode;
use super::errors::close_code;
use super::run::{Counter, Format};
use super::socket_id::SocketId;
use crate::encoded::shared;
use crate::socket::{Frames, SocketWire};

pub(super) struct PusherWire {
    frames: Frames,
    pub(super) app: Arc<App>,
    pub(super) socket: SocketId,
    pub(super) user: Option<MemberId>,
    channels: Vec<ActiveChannel>,
    /// True once a subscription has used the resume plugin. Other clients need no lookup.
    has_counters: bool,
    /// The serials of subscriptions that the edge has ended, until the connection handles them.
    pub(super) lost: Vec<(u64, Refusal)>,
    omitted: u32,
}

/// A channel whose subscription has succeeded.
pub(super) struct ActiveChannel {
    pub(super) topic: TopicName,
    pub(super) serial: u64,
    pub(super) member: Option<MemberId>,
    pub(super) counter: Option<Counter>,
}

impl PusherWire {
    pub(super) fn new(frames: Frames, app: Arc<App>, socket: SocketId) -> Self {
        Self {
            frames,
            app,
            socket,
            user: None,
            channels: Vec::new(),
            has_counters: false,
            lost: Vec::new(),
            omitted: 0,
        }
    }

    pub(super) fn push(&mut self, frames: Bytes) {
        self.frames.push(frames);
    }

    /// Queues frames if there is room, and returns false otherwise.
    pub(super) fn offer(&mut self, frames: Bytes) -> bool {
        let has_room = self.has_room();
        if has_room {
            self.push(frames);
        }
        has_room
    }

    pub(super) fn add(&mut self, channel: ActiveChannel) {
        self.has_counters |= channel.counter.is_some();
        self.channels.reserve_exact(1);
        self.channels.push(channel);
    }

    pub(super) fn remove(&mut self, topic: &TopicName) -> Option<ActiveChannel> {
        let index = self.channels.iter().position(|one| one.topic == *topic)?;
        Some(self.channels.swap_remove(index))
    }

    pub(super) fn is_active(&self, serial: u64) -> bool {
        self.channels.iter().any(|one| one.serial == serial)
    }

    /// Returns true if the connection has signed in, or joined a presence channel, as `user`.
    pub(super) fn belongs_to(&self, user: &str) -> bool {
        let members = self.channels.iter().filter_map(|one| one.member.as_ref());
        members.chain(&self.user).any(|id| id.as_str() == user)
    }

    fn output_of(&mut self, topic: &TopicName) -> (&mut Frames, Option<&mut Counter>) {
        let channel = match self.has_counters {
            true => self.channels.iter_mut().find(|one| one.topic == *topic),
            false => None,
        };
        (
            &mut self.frames,
            channel.and_then(|one| one.counter.as_mut()),
        )
    }
}

impl SocketWire for PusherWire {
    fn frames(&mut self) -> &mut Frames {
        &mut self.frames
    }
}

impl Wire for PusherWire {
    fn queue_run(&mut self, target: &Target<'_>, run: &Arc<EdgeRun>, range: Range<u32>) -> u32 {
        let (socket, count) = (Some(self.socket), range.end - range.start);
        let (frames, counter) = self.output_of(target.topic);
        let events = shared(run, target.topic, Format);
        self.omitted = events.deliver(range, socket, counter, |part| frames.push(part));
        count
    }

    fn take_omitted(&mut self) -> u32 {
        std::mem::take(&mut self.omitted)
    }

    fn queue_gap(&mut self, target: &Target<'_>, gap: &Gap) -> bool {
        let channel = Channel::of_topic(target.topic);
        let (frames, counter) = self.output_of(target.topic);
        frames.push(encode::gap(&channel, gap));
        if let Some(counter) = counter {
            counter.set(&channel, gap.to, |frame| frames.push(frame));
        }
        true
    }

    /// Pusher has no patterns.
    fn queue_pattern_gap(&mut self, _: &TopicPattern, _: GapReason, _: &str) -> bool {
        true
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the others respond to native commands"
    )]
    fn send(&mut self, event: Event) {
        match event {
            // The Java and Swift SDKs do not respond to `pusher:ping`.
            Event::Heartbeat => self.frames.ping(),
            Event::Error { refusal, .. } => self.push(encode::error(None, &refusal.detail)),
            Event::Unsubscribed {
                topic,
                why: Some(why),
                ..
            } => {
                let ended = self.remove(&topic);
                self.lost.extend(ended.map(|ended| (ended.serial, why)));
            }
            Event::Disconnect { why, .. } => {
                let code = close_code(why.code);
                // Pysher reads the code only from an error, and does not reconnect without one.
                self.push(encode::error(Some(code), &why.detail));
                self.frames.close(code, why.code.as_str());
            }
            _ => {}
        }
    }

    fn wants_wake(&self) -> bool {
        !self.lost.is_empty()
    }

    fn flush(&mut self) -> (bool, Flush) {
        self.frames.flush()
    }

    fn has_room(&self) -> bool {
        self.frames.has_room()
    }

    fn queued_bytes(&self) -> usize {
        self.frames.queued_bytes()
    }
}
