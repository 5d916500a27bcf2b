//! A subscriber that uses the edge directly, without a protocol or a socket.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::ops::Range;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use fanfare_core::gap::{Gap, GapReason};
use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_core::receipt::Refusal;
use fanfare_core::seek::StartAt;
use tokio::sync::Semaphore;

use crate::auth::Principal;
use crate::session::{
    Command, Event, Flush, Mode, Precedence, Session, SubscribeRequest, Target, TopicStart, Wire,
};
use crate::{Edge, EdgeRun};

/// A session of one topic that reports its output as lines of text.
pub struct Subscriber(Session<Recorder>);

impl Subscriber {
    /// Subscribes to the new messages of a topic or pattern.
    pub async fn open(edge: &Edge, principal: Principal, topic: &str) -> Result<Self, Refusal> {
        Self::open_at(edge, principal, topic, None).await
    }

    /// Like [`open`](Self::open), with the start of a topic.
    pub async fn open_at(
        edge: &Edge,
        principal: Principal,
        topic: &str,
        from: Option<StartAt>,
    ) -> Result<Self, Refusal> {
        let joins = Ok(Vec::new());
        let request = request(Mode::Stream { joins }, topic, from);
        let session = edge.subscribe(principal, request, Recorder::default());
        session.await.map(Self)
    }

    /// Like [`open`](Self::open), for a client that can also [`subscribe`](Self::subscribe).
    pub async fn open_interactive(edge: &Edge, principal: Principal, topic: &str) -> Self {
        let mode = Mode::Interactive(edge.admit(&principal.client, None).unwrap());
        let request = request(mode, topic, None);
        let session = edge.subscribe(principal, request, Recorder::default());
        Self(session.await.unwrap())
    }

    /// Sends the command that subscribes to another topic or pattern.
    pub fn subscribe(&self, topic: &str) {
        let (id, cursor) = (1, None);
        let command = match topic.parse() {
            Ok(topic) => {
                let start = start(topic, None);
                Command::Subscribe { id, start, cursor }
            }
            Err(_) => Command::SubscribePattern {
                id,
                pattern: topic.parse().unwrap(),
                cursor,
            },
        };
        let permit = Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap();
        assert!(self.0.submit(Ok(command), permit));
    }

    /// Returns the next message as `POSITION PAYLOAD`, or else `gap`, `error CODE` or
    /// `disconnect CODE`. Panics if it takes a timer to produce it.
    pub async fn next_line(&mut self) -> String {
        let line = self.line_within(Duration::from_secs(1)).await;
        line.expect("a line arrives promptly")
    }

    /// Like [`next_line`](Self::next_line), or `None` if no line arrives in this time.
    pub async fn line_within(&mut self, time: Duration) -> Option<String> {
        let next = poll_fn(|cx| {
            self.0.poll_pump(cx);
            let line = self.0.handle().with_wire(|wire| wire.0.pop_front());
            line.map_or(Poll::Pending, Poll::Ready)
        });
        tokio::time::timeout(time, next).await.ok()
    }
}

fn request(mode: Mode, topic: &str, from: Option<StartAt>) -> SubscribeRequest {
    let (topics, patterns) = match topic.parse() {
        Ok(topic) => (vec![start(topic, from)], Vec::new()),
        Err(_) => (Vec::new(), vec![topic.parse().unwrap()]),
    };
    SubscribeRequest {
        transport: "test",
        mode,
        topics,
        patterns,
        cursor: None,
        precedence: Precedence::Cursor,
        cursors: false,
        heartbeat: Duration::from_secs(15),
        name: None,
    }
}

fn start(topic: TopicName, from: Option<StartAt>) -> TopicStart {
    TopicStart {
        topic,
        from,
        min_position: None,
    }
}

#[derive(Default)]
struct Recorder(VecDeque<String>);

impl Wire for Recorder {
    fn queue_run(&mut self, _: &Target<'_>, run: &Arc<EdgeRun>, range: Range<u32>) -> u32 {
        for message in &run.run().messages[range.start as usize..range.end as usize] {
            let payload = String::from_utf8_lossy(&message.content.payload);
            self.0.push_back(format!("{} {payload}", message.position));
        }
        range.end - range.start
    }

    fn queue_gap(&mut self, _: &Target<'_>, _: &Gap) -> bool {
        self.0.push_back("gap".to_owned());
        true
    }

    fn queue_pattern_gap(&mut self, pattern: &TopicPattern, _: GapReason, _: &str) -> bool {
        self.0.push_back(format!("gap {pattern}"));
        true
    }

    fn send(&mut self, event: Event) {
        if let Event::Disconnect { why, .. } = event {
            self.0.push_back(format!("disconnect {}", why.code));
        } else if let Event::Error { refusal, .. } = event {
            self.0.push_back(format!("error {}", refusal.code));
        }
    }

    fn flush(&mut self) -> (bool, Flush) {
        (true, Flush::Clear)
    }

    fn has_room(&self) -> bool {
        true
    }

    fn queued_bytes(&self) -> usize {
        0
    }

    fn wants_wake(&self) -> bool {
        !self.0.is_empty()
    }
}
