//! A connection's output, and the tasks that others leave for it under the session's lock.

use std::ops::Range;
use std::sync::Arc;

use fanfare_core::code::Code;
use fanfare_core::gap::{Gap, GapReason};
use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_core::position::Position;
use fanfare_core::receipt::Refusal;
use fanfare_edge::EdgeRun;
use fanfare_edge::session::{Event, Flush, Target, Wire};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::oneshot;

use super::client_id::ClientId;
use super::codec::Format;
use super::command::StreamPosition;
use super::errors::{Failure, close_code};
use super::publication::{Encoding, notice, skips_history};
use super::reply::{Body, Empty, Reply};
use super::sink::Sink;
use super::token::ChannelOptions;
use crate::encoded::{gap_record, shared};
use crate::socket::{Frames, SocketWire};
use crate::stream::{Output, StreamWire};

pub(super) struct CentrifugoWire {
    pub(super) sink: Sink,
    pub(super) encoding: Encoding,
    pub(super) client: ClientId,
    /// True once `connect` has its reply, before which a client expects nothing else.
    pub(super) is_connected: bool,
    /// True once the session has been disconnected, after which no task runs.
    pub(super) has_ended: bool,
    pub(super) tasks: Vec<Task>,
    /// Replaces the usual close code if the session ends for this reason.
    pub(super) close_as: Option<(Code, u16)>,
    /// The subscriptions that are recovering, each with the head at its beginning.
    recovering: Vec<(TopicName, Position)>,
    omitted: u32,
}

/// Work for the connection's own task.
pub(super) enum Task {
    /// The edge has ended a subscription.
    Lost(TopicName, Refusal),
    Order(Arc<Order>, Report),
}

/// Takes the failure of an order. Dropping it reports that nothing is left to do.
pub(super) type Report = oneshot::Sender<Failure>;

/// What the server API asks of a connection.
#[derive(Serialize, Deserialize)]
pub(super) enum Order {
    Subscribe {
        channel: String,
        options: Box<ChannelOptions>,
        since: Option<StreamPosition>,
        expires_ms: Option<u64>,
    },
    /// An empty channel stands for all.
    Unsubscribe { channel: String },
    Refresh {
        expires_ms: Option<u64>,
        info: Option<Value>,
    },
}

impl CentrifugoWire {
    pub(super) fn new(sink: Sink, encoding: Encoding, client: ClientId) -> Self {
        Self {
            sink,
            encoding,
            client,
            is_connected: false,
            has_ended: false,
            tasks: Vec::new(),
            close_as: None,
            recovering: Vec::new(),
            omitted: 0,
        }
    }

    /// Sets the position up to which a topic's messages are older than its subscription.
    pub(super) fn set_recovery_end(&mut self, topic: &TopicName, end: Option<Position>) {
        self.recovering.retain(|(other, _)| other != topic);
        self.recovering.extend(end.map(|end| (topic.clone(), end)));
    }

    pub(super) fn reply(&mut self, reply: &Reply) {
        self.sink.reply(self.encoding.format, reply);
    }

    pub(super) fn add_task(&mut self, task: Task) {
        self.tasks.push(task);
        self.sink.wake_stream();
    }
}

impl SocketWire for CentrifugoWire {
    fn frames(&mut self) -> &mut Frames {
        match &mut self.sink {
            Sink::Socket(frames) => frames,
            Sink::Stream { .. } => unreachable!("only the task of a WebSocket asks for its frames"),
        }
    }
}

impl StreamWire for CentrifugoWire {
    fn output(&mut self) -> &mut Output {
        match &mut self.sink {
            Sink::Stream { output, .. } => output,
            Sink::Socket(_) => unreachable!("only the body of a stream asks for its output"),
        }
    }
}

impl Wire for CentrifugoWire {
    fn queue_run(&mut self, target: &Target<'_>, run: &Arc<EdgeRun>, range: Range<u32>) -> u32 {
        let pushes = shared(run, target.topic, self.encoding);
        self.omitted = pushes
            .omitted
            .iter()
            .map(|index| u32::from(range.contains(index)))
            .sum();
        let mut recovering = self.recovering.iter();
        let Some(&(_, end)) = recovering.find(|(topic, _)| topic == target.topic) else {
            self.sink.push(pushes.frames.part(range.clone()));
            return range.end - range.start;
        };
        let messages = &run.run().messages;
        let is_due = |index: u32| {
            let message = &messages[index as usize];
            message.position > end || !skips_history(message) || pushes.omitted.contains(&index)
        };
        let sink = &mut self.sink;
        self.omitted += (pushes.frames).parts(range.clone(), is_due, |part| sink.push(part));
        let sent = &messages[..range.end as usize];
        if sent.last().is_some_and(|last| last.position >= end) {
            self.set_recovery_end(target.topic, None);
        }
        range.end - range.start
    }

    fn take_omitted(&mut self) -> u32 {
        std::mem::take(&mut self.omitted)
    }

    /// Only the reply to `subscribe` can report a loss, so the client has to subscribe again.
    fn ends_at_gap(&self, gap: &Gap) -> bool {
        !matches!(gap.reason, GapReason::Conflated | GapReason::Deleted)
    }

    fn queue_gap(&mut self, target: &Target<'_>, gap: &Gap) -> bool {
        let channel = self.encoding.naming.channel(target.topic);
        self.reply(&notice(&gap_record(target.topic, &channel, gap)));
        true
    }

    /// Centrifugo has no patterns.
    fn queue_pattern_gap(&mut self, _: &TopicPattern, _: GapReason, _: &str) -> bool {
        true
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "only publishes are submitted as commands"
    )]
    fn send(&mut self, event: Event) {
        match event {
            Event::Heartbeat if self.is_connected => {
                self.reply(&Reply::default());
                if self.encoding.format == Format::Pushes {
                    // The client sends nothing, so only a Pong shows that it is alive.
                    self.frames().ping();
                }
                self.sink.wake_stream();
            }
            Event::Published { id, .. } => {
                self.reply(&Reply::new(id as u32, Body::Publish(Empty {})))
            }
            Event::Error {
                id: Some(id),
                refusal,
            } => self.reply(&Reply::new(id as u32, Body::Error(refusal.into()))),
            Event::Unsubscribed {
                topic,
                why: Some(why),
                ..
            } => {
                self.set_recovery_end(&topic, None);
                self.add_task(Task::Lost(topic, why));
            }
            Event::Disconnect { why, .. } => {
                let chosen = self.close_as.filter(|(reason, _)| *reason == why.code);
                let code = chosen.map_or(close_code(why.code), |(_, code)| code);
                self.sink.close(self.encoding.format, code, &why.detail);
                self.has_ended = true;
                self.tasks.clear();
            }
            _ => {}
        }
    }

    fn flush(&mut self) -> (bool, Flush) {
        self.sink.flush()
    }

    fn wants_wake(&self) -> bool {
        !self.tasks.is_empty() && self.is_connected
    }

    fn has_room(&self) -> bool {
        self.sink.has_room()
    }

    fn queued_bytes(&self) -> usize {
        self.sink.queued_bytes()
    }

    fn abort(&mut self) {
        if let Sink::Stream { output, .. } = &mut self.sink {
            output.abort();
        }
    }
}
