//! A subscriber of a pattern that records what it receives. It leaves at random times, and resumes
//! with its cursor on another node and the next transport.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_checker::{self as checker, SinceText};
use fanfare_client::{
    PatternEvent, PatternItem, PatternProgress, PatternSubscriber, Position, SubscribeOptions,
};
use fanfare_core::name::{TopicName, TopicPattern};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::event_log::checker_position;
use crate::publisher::sleep_until_some;
use crate::subscriber::{SHORT_POLL_INTERVAL, gap_event, message_event};
use crate::{Environment, SubscriberOptions};

/// One subscriber of a pattern. Its fields mean the same as those of a [`crate::Subscriber`].
pub struct PatternReader {
    pub name: String,
    pub pattern: TopicPattern,
    pub home: usize,
    pub options: SubscriberOptions,
    pub env: Environment,
    pub stop: CancellationToken,
}

/// The state that outlasts a session.
#[derive(Default)]
struct State {
    progress: PatternProgress,
    /// When it was first subscribed, or last got a gap of the pattern. Later messages must arrive.
    since: Option<Duration>,
    reached: BTreeMap<TopicName, Position>,
    /// The last acks that it has yet to reach, once publishing has ended.
    lacks: Option<Vec<(TopicName, Position)>>,
}

impl PatternReader {
    /// Reads until it is stopped and every acked message has arrived, or fails at the deadline.
    pub async fn run(self) -> Result<()> {
        let Self {
            name, env, options, ..
        } = &self;
        let (mut state, mut why) = (State::default(), String::new());
        let mut last = env.nodes.at(self.home).context("no node is known")?;
        for (turn, transport) in options.transports.iter().cycle().enumerate() {
            let lacks = state.lacks.as_ref().and_then(|lacks| lacks.last());
            ensure!(
                !env.deadline.is_cancelled(),
                "{name} on {}: lacks {lacks:?}: {why}",
                self.pattern
            );
            let lease = env.nodes.lease(&last).context("no node is known")?;
            last = lease.node.clone();
            let session = format!("{name}/{turn}");
            let subscribe = checker::Event::Subscribe {
                sub: name.clone(),
                session: session.clone(),
                transport: transport.to_string(),
                node: last.edge.clone(),
                topic: self.pattern.to_string(),
                since: SinceText(state.progress.cursor().unwrap_or("latest").to_owned()),
            };
            env.events.record(name, subscribe);
            let client = PatternSubscriber::new(
                env.machine.clone(),
                last.endpoints(options.scheme),
                self.pattern.clone(),
                state.progress.clone(),
                SubscribeOptions {
                    transports: vec![*transport],
                    heartbeat: options.heartbeat,
                    poll_every: SHORT_POLL_INTERVAL,
                    ..SubscribeOptions::new(Vec::new())
                },
            );
            why = self.read(&session, client, &mut state).await;
            let (code, why) = (String::new(), why.clone());
            env.events
                .record(name, checker::Event::Closed { session, code, why });
            drop(lease);
            if self.is_done(&mut state) {
                break;
            }
            let absence = sleep((options.reconnect_delay)(&*env.machine.chance));
            self.stop.run_until_cancelled(absence).await;
            sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    }

    fn is_done(&self, state: &mut State) -> bool {
        let Some(since) = state.since.filter(|_| self.stop.is_cancelled()) else {
            return false;
        };
        let lacks = (state.lacks).get_or_insert_with(|| self.env.events.durable_since(since));
        while let Some((topic, at)) = lacks.last()
            && (!self.pattern.matches(topic) || state.reached.get(topic) >= Some(at))
        {
            lacks.pop();
        }
        lacks.is_empty()
    }

    /// Reads one session, and returns the reason why it ended.
    async fn read(
        &self,
        session: &str,
        mut client: PatternSubscriber,
        state: &mut State,
    ) -> String {
        let time = (self.options.session_time)(&*self.env.machine.chance);
        let end = time.map(|time| Instant::now() + time);
        let mut is_stopped = false;
        while !self.is_done(state) {
            let event = tokio::select! { biased;
                () = self.env.deadline.cancelled() => return "the run is over".to_owned(),
                () = sleep_until_some(end) => return "left".to_owned(),
                () = self.stop.cancelled(), if !is_stopped => {
                    is_stopped = true;
                    continue;
                }
                event = client.next() => match event {
                    Ok(PatternEvent::Resuming { why, .. }) => return why.to_string(),
                    Ok(event) => event,
                    Err(why) => return why.to_string(),
                },
            };
            client.processed();
            state.progress = client.progress().clone();
            if let Some(event) = self.observe(session.to_owned(), event, state) {
                self.env.events.record(&self.name, event);
            }
        }
        "done".to_owned()
    }

    fn observe(
        &self,
        session: String,
        event: PatternEvent,
        state: &mut State,
    ) -> Option<checker::Event> {
        Some(match event {
            PatternEvent::Attached { recovered, .. } => {
                state.since.get_or_insert(self.env.events.now());
                checker::Event::Attached {
                    session,
                    topic: self.pattern.to_string(),
                    answer: if recovered { "recovered" } else { "latest" }.to_owned(),
                    from: None,
                    head: None,
                }
            }
            PatternEvent::Item(PatternItem::Message(one)) => {
                state.reached.insert(one.topic.clone(), one.position);
                message_event(session, &one.topic, one.position, &one.content.payload)
            }
            PatternEvent::Item(PatternItem::Gap(gap)) => {
                state.reached.insert(gap.topic.clone(), gap.to);
                gap_event(session, &gap)
            }
            PatternEvent::Item(PatternItem::PatternGap(gap)) => {
                (state.since, state.lacks) = (Some(self.env.events.now()), None);
                checker::Event::Gap {
                    session,
                    topic: self.pattern.to_string(),
                    reason: gap.reason.to_string(),
                    trimmed_by: None,
                    from: checker_position(Position::NONE),
                    to: checker_position(Position::NONE),
                    missed: None,
                }
            }
            _ => return None,
        })
    }
}
