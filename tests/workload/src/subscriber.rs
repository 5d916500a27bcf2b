//! A subscriber that records what it receives. When a session ends, it resumes with its cursor on
//! another node and the next transport.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_checker::{self as checker, SinceText, hash};
use fanfare_client::{
    Attached, Event, Position, Progress, Reason, ReceivedGap, ReceivedMessage, Rng, Since,
    Spelled as _, SubscribeOptions, TopicName, Transport,
};
use fanfare_core::cursor::Cursor;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::balancer::Node;
use crate::event_log::checker_position;
use crate::publisher::sleep_until_some;
use crate::wire::session::TRANSPORTS;
use crate::{Environment, members};

pub(crate) const SHORT_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Where a subscriber starts to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    Earliest,
    Latest,
    /// Every session starts at the latest position, and counts as a separate subscriber.
    AlwaysLatest,
}

/// How a subscriber behaves.
#[derive(Clone, Debug)]
pub struct SubscriberOptions {
    pub start: Start,
    /// The transports, which are used in turn.
    pub transports: Vec<Transport>,
    /// `http` or `https`, for all transports but gRPC.
    pub scheme: &'static str,
    pub heartbeat: Duration,
    /// How long a session may go without an event before the subscriber switches nodes.
    pub idle_timeout: Option<Duration>,
    /// Draws the duration of a session. With `None`, it lasts until the node ends it.
    pub session_time: fn(&dyn Rng) -> Option<Duration>,
    /// Draws the delay between sessions.
    pub reconnect_delay: fn(&dyn Rng) -> Duration,
    /// Removes any known skew from the wall clock time of a message, in ms.
    pub true_time: fn(u64) -> u64,
}

impl Default for SubscriberOptions {
    fn default() -> Self {
        Self {
            start: Start::Earliest,
            transports: TRANSPORTS.to_vec(),
            scheme: "http",
            heartbeat: Duration::from_secs(25),
            idle_timeout: None,
            session_time: |_| None,
            reconnect_delay: |_| Duration::from_millis(200),
            true_time: |wall_ms| wall_ms,
        }
    }
}

impl SubscriberOptions {
    /// Returns a copy that begins with the `n`-th transport, wrapping around.
    pub fn rotated(&self, n: usize) -> Self {
        let mut options = self.clone();
        options.transports.rotate_left(n % self.transports.len());
        options
    }
}

/// One subscriber of a run.
pub struct Subscriber {
    pub name: String,
    pub topic: TopicName,
    /// The index of the node that counts as the previous one for the first session.
    pub home: usize,
    pub options: SubscriberOptions,
    pub env: Environment,
    /// Cancelled when publishing has ended. The subscriber then stops at the last acked message.
    pub stop: CancellationToken,
}

/// The state that outlasts a session.
#[derive(Default)]
struct State {
    progress: Progress,
    processed: Option<Position>,
    /// The head when a subscriber that starts at the latest position was first attached.
    started_after: Option<Position>,
    /// The position at which the subscriber leaves without being stopped.
    goal: Option<Position>,
}

impl Subscriber {
    /// Reads until it is stopped and every acked message has arrived. If the deadline passes first,
    /// the error says what is missing.
    pub async fn run(self) -> Result<()> {
        self.run_from(State::default()).await
    }

    /// Resumes like a subscriber that had left at `after`, and reads until it has reached `goal`.
    pub async fn catch_up(self, after: Position, goal: Position) -> Result<()> {
        let state = State {
            processed: Some(after),
            goal: Some(goal),
            ..State::default()
        };
        self.run_from(state).await
    }

    async fn run_from(&self, mut state: State) -> Result<()> {
        let Self { name, env, .. } = self;
        let mut last = env.nodes.at(self.home).context("no node is known")?;
        for (turn, transport) in self.options.transports.iter().cycle().enumerate() {
            if self.is_done(&state) {
                break;
            }
            ensure!(
                !env.deadline.is_cancelled(),
                "{name} on {}: is at {:?}, the last ack is {:?}",
                self.topic,
                state.processed,
                env.events.acked(self.topic.as_str())
            );
            if self.options.start == Start::AlwaysLatest {
                state = State::default();
            }
            let lease = env.nodes.lease(&last).context("no node is known")?;
            let session = format!("{name}/{turn}");
            let client = self.subscribe(&session, *transport, &lease.node, &state);
            let why = self.read(&session, client, &mut state).await;
            let code = String::new();
            self.record(checker::Event::Closed { session, code, why });
            last = lease.node.clone();
            drop(lease);
            sleep((self.options.reconnect_delay)(&*env.machine.chance)).await;
        }
        Ok(())
    }

    fn is_done(&self, state: &State) -> bool {
        let reached = state.processed.or(state.started_after);
        if state.goal.is_some() {
            return state.goal <= reached;
        }
        let has_all = || self.env.events.acked(self.topic.as_str()) <= reached;
        self.stop.is_cancelled() && (self.options.start == Start::AlwaysLatest || has_all())
    }

    fn record(&self, event: checker::Event) {
        self.env.events.record(&self.name, event);
    }

    /// Records the start of a session, and returns a client that connects when it is first read.
    fn subscribe(
        &self,
        session: &str,
        transport: Transport,
        node: &Node,
        state: &State,
    ) -> fanfare_client::Subscriber {
        let (start, start_name) = match self.options.start {
            Start::Earliest => (Since::Earliest, "earliest"),
            Start::Latest | Start::AlwaysLatest => (Since::Latest, "latest"),
        };
        let cursor = state.progress.cursor().and_then(|text| text.parse().ok());
        let presented = cursor.and_then(|cursor: Cursor| cursor.get(&self.topic));
        let since = presented.or(state.processed);
        let sub = match self.options.start {
            Start::AlwaysLatest => session,
            Start::Earliest | Start::Latest => &self.name,
        };
        self.record(checker::Event::Subscribe {
            sub: sub.to_owned(),
            session: session.to_owned(),
            transport: transport.to_string(),
            node: node.edge.clone(),
            topic: self.topic.to_string(),
            since: SinceText(since.map_or(start_name.to_owned(), |at| at.to_string())),
        });
        let options = SubscribeOptions {
            from: state.processed.map_or(start, Since::After),
            progress: state.progress.clone(),
            transports: vec![transport],
            heartbeat: self.options.heartbeat,
            poll_every: SHORT_POLL_INTERVAL,
            // The checker must see the duplicates that the library would drop.
            repeats: true,
            ..SubscribeOptions::new(vec![self.topic.clone()])
        };
        let endpoints = node.endpoints(self.options.scheme);
        fanfare_client::Subscriber::new(self.env.machine.clone(), endpoints, options)
    }

    /// Reads one session, and returns the reason why it ended.
    async fn read(
        &self,
        session: &str,
        mut client: fanfare_client::Subscriber,
        state: &mut State,
    ) -> String {
        let from_now = |time: Option<Duration>| time.map(|time| Instant::now() + time);
        let end = from_now((self.options.session_time)(&*self.env.machine.chance));
        loop {
            // Read this first, so that a stop after the check below still wakes the loop.
            let stopped = self.stop.is_cancelled();
            if self.is_done(state) {
                return "done".to_owned();
            }
            let idle_at = from_now(self.options.idle_timeout);
            let event = tokio::select! { biased;
                () = self.env.deadline.cancelled() => return "the run is over".to_owned(),
                // This comes before the timers so that a subscriber never leaves between two items
                // of one frame, whose cursor is after both.
                event = client.next() => match event {
                    Ok(event) => event,
                    Err(why) => return why.to_string(),
                },
                () = sleep_until_some(end) => return "left".to_owned(),
                () = sleep_until_some(idle_at) => return "the node is silent".to_owned(),
                () = self.stop.cancelled(), if !stopped => continue,
            };
            let observed = self.observe(session, event, state);
            client.processed();
            state.progress = client.progress().clone();
            match observed {
                Ok(event) => self.record(event),
                Err(why) => return why,
            }
        }
    }

    /// Converts an event for the checker. An error is the reason why the event ends the session.
    fn observe(&self, id: &str, event: Event, state: &mut State) -> Result<checker::Event, String> {
        let session = id.to_owned();
        match event {
            Event::Attached(attached) => {
                if self.options.start == Start::Latest {
                    state.started_after.get_or_insert(attached.head);
                }
                Ok(attached_event(session, &attached))
            }
            Event::Message(ReceivedMessage { topic, message }) => {
                state.processed = Some(message.position);
                // Anything that is not a valid list or change is recorded as a message that was
                // never published.
                if topic.is_system() {
                    let time = (self.options.true_time)(message.wall_ms);
                    if let Ok(event) = members::event(id, topic.as_str(), &message, time) {
                        return Ok(event);
                    }
                }
                Ok(message_event(
                    session,
                    &topic,
                    message.position,
                    &message.content.payload,
                ))
            }
            Event::Gap(gap) => {
                state.processed = Some(gap.to);
                Ok(gap_event(session, &gap))
            }
            Event::TopicEnded(end) => Err(format!("the topic ended: {}", end.detail)),
            Event::Resuming { why, .. } => Err(why.to_string()),
        }
    }
}

pub(crate) fn attached_event(session: String, attached: &Attached) -> checker::Event {
    checker::Event::Attached {
        session,
        topic: attached.topic.to_string(),
        answer: attached.answer.to_string(),
        from: attached.from.map(checker_position),
        head: Some(checker_position(attached.head)),
    }
}

pub(crate) fn message_event(
    session: String,
    topic: &TopicName,
    at: Position,
    payload: &[u8],
) -> checker::Event {
    let text = String::from_utf8_lossy(payload);
    checker::Event::Message {
        session,
        topic: topic.to_string(),
        epoch: at.epoch.0,
        offset: at.offset.0,
        draft: text.split(' ').next().unwrap_or_default().to_owned(),
        hash: hash(payload),
    }
}

pub(crate) fn gap_event(session: String, gap: &ReceivedGap) -> checker::Event {
    let trimmed_by = match &gap.reason {
        Reason::Trimmed(Some(by)) => Some(by.spelling().to_owned()),
        _ => None,
    };
    checker::Event::Gap {
        session,
        topic: gap.topic.to_string(),
        reason: gap.reason.to_string(),
        trimmed_by,
        from: checker_position(gap.from),
        to: checker_position(gap.to),
        missed: gap.missed,
    }
}

/// Draws an exponentially distributed duration with this mean.
pub fn exponential(rng: &dyn Rng, mean: Duration) -> Duration {
    let uniform = (rng.below(1 << 32) + 1) as f64 / (1_u64 << 32) as f64;
    mean.mul_f64(uniform.ln().abs())
}
