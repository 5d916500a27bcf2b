//! One subscriber of a run. It attaches, verifies what it receives, periodically drops its
//! connection and resumes, and finally reads until it has every acked message.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fanfare_checker::{SubscriberState, Verdict};
use fanfare_client::{
    Attached, Ending, Event, Progress, Reason, ReceivedGap, ReceivedMessage, Spelled as _, Stopped,
    SubscribeOptions, Subscriber, Transport,
};
use fanfare_core::name::TopicName;
use futures_util::future::BoxFuture;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

use super::payload::{Label, Read};
use super::shared::{Phase, Shared, checker_position};

/// Timeout for the first connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The task that drives one subscriber.
pub(super) struct SubscriberTask {
    shared: Arc<Shared>,
    name: String,
    readings: BTreeMap<TopicName, (usize, SubscriberState)>,
    /// Selects the endpoint and transport. It starts at the subscriber's number, and increases with
    /// each session.
    turn: usize,
    /// True once it has attached to all its topics.
    was_attached: bool,
    permit: Option<OwnedSemaphorePermit>,
    /// The error that stopped it, if any.
    pub(super) stopped: Option<Stopped>,
}

impl SubscriberTask {
    /// Creates subscriber `n`, counting from 0.
    pub(super) fn new(shared: Arc<Shared>, n: usize) -> Self {
        let topics = shared.topics.len();
        let each = shared.plan.topics_each.min(topics);
        let at = |k: usize| (n * each + k).checked_rem(topics).unwrap_or(0);
        let readings = (0..each).map(at).filter_map(|topic| {
            let name = shared.topics.get(topic)?.clone();
            Some((name, (topic, SubscriberState::default())))
        });
        Self {
            name: n.to_string(),
            readings: readings.collect(),
            turn: n,
            was_attached: false,
            permit: None,
            stopped: None,
            shared,
        }
    }

    /// Reads until it has every message or the run is over. Holds a permit from `gate` while it
    /// attaches.
    pub(super) async fn run(
        mut self,
        gate: Arc<Semaphore>,
        mut phase: watch::Receiver<Phase>,
    ) -> Self {
        self.permit = gate.acquire_owned().await.ok();
        let mut subscriber = self.subscriber(Progress::default());
        let mut dropping = self.next_drop();
        let mut now = *phase.borrow_and_update();
        while now != Phase::Over && !(now == Phase::Reading && self.has_all()) {
            tokio::select! { biased;
                changed = phase.changed() => now = match changed {
                    Ok(()) => *phase.borrow_and_update(),
                    Err(_) => Phase::Over,
                },
                () = &mut dropping => {
                    dropping = self.next_drop();
                    if matches!(now, Phase::Warmup | Phase::Measuring) && self.was_attached {
                        self.shared.drops.inc();
                        subscriber = self.resume(subscriber);
                    }
                }
                event = subscriber.next() => match event {
                    Ok(event) => self.on_event(event),
                    Err(why) => {
                        self.shared.failed.add(reason_of(&why));
                        self.stopped = Some(why);
                        break;
                    }
                },
            }
        }
        if self.was_attached {
            self.shared.attached.dec();
        }
        // If this subscriber never attached, it still holds a permit that others are waiting for.
        self.permit = None;
        self
    }

    fn subscriber(&self, progress: Progress) -> Subscriber {
        let plan = &self.shared.plan;
        let mut transports = plan.transports.clone();
        let by = self.turn.checked_rem(transports.len()).unwrap_or(0);
        transports.rotate_left(by);
        let options = SubscribeOptions {
            progress,
            transports,
            poll_every: plan.poll_every,
            first_contact: self.first_contact(),
            repeats: true,
            ..SubscribeOptions::new(self.readings.keys().cloned().collect())
        };
        let endpoints = self.shared.endpoints(self.turn);
        Subscriber::new(self.shared.machine.clone(), endpoints, options)
    }

    /// Returns the connect timeout. A subscriber that has attached once retries through any outage.
    fn first_contact(&self) -> Option<Duration> {
        (!self.was_attached).then_some(CONNECT_TIMEOUT)
    }

    /// Resumes from the processed position, on the next node and transport.
    fn resume(&mut self, mut old: Subscriber) -> Subscriber {
        old.processed();
        let progress = old.progress().clone();
        self.closed();
        self.subscriber(progress)
    }

    fn closed(&mut self) {
        self.turn = self.turn.wrapping_add(1);
        for (_, reading) in self.readings.values_mut() {
            reading.closed();
        }
    }

    /// Returns a timer for the next drop, at 0.5 to 1.5 times the drop interval.
    fn next_drop(&self) -> BoxFuture<'static, ()> {
        let Shared { machine, plan, .. } = &*self.shared;
        match plan.drop_every {
            Some(every) => {
                let spread = u64::try_from(every.as_millis()).unwrap_or(u64::MAX);
                let more = Duration::from_millis(machine.chance.below(spread));
                machine.clock.sleep((every / 2).saturating_add(more))
            }
            None => Box::pin(std::future::pending()),
        }
    }

    fn transport(&self) -> Option<Transport> {
        let transports = &self.shared.plan.transports;
        let at = self.turn.checked_rem(transports.len())?;
        transports.get(at).copied()
    }

    fn has_all(&self) -> bool {
        let mut readings = self.readings.values();
        readings.all(|(topic, reading)| reading.at() >= self.shared.watch.highest(*topic))
    }

    fn on_event(&mut self, event: Event) {
        match event {
            Event::Attached(attached) => self.on_attached(&attached),
            Event::Message(message) => self.on_message(&message),
            Event::Gap(gap) => self.on_gap(&gap),
            Event::TopicEnded(end) => {
                let code = end.code.map_or(String::new(), |code| format!(": {code}"));
                self.shared.failed.add(format!("a topic ended{code}"));
                if let Some((_, reading)) = self.readings.get_mut(&end.topic) {
                    reading.closed();
                }
            }
            Event::Resuming { why, .. } => {
                self.shared.cuts.add(match why {
                    Ending::Told(error) => error.problem.code.as_str().to_owned(),
                    Ending::NotConnected(_) => "not connected".to_owned(),
                    Ending::Cut(why) => why,
                });
                self.closed();
            }
        }
    }

    fn on_attached(&mut self, attached: &Attached) {
        let Attached {
            topic,
            answer,
            from,
            head,
        } = attached;
        let watch = &self.shared.watch;
        if let Some((at, reading)) = self.readings.get_mut(topic) {
            let (from, head) = (from.map(checker_position), Some(checker_position(*head)));
            watch.attached(*at, &self.name, reading, answer.as_str(), from, head);
        }
        self.shared.sessions.inc();
        let mut readings = self.readings.values();
        if !self.was_attached && readings.all(|(_, reading)| reading.was_attached()) {
            self.was_attached = true;
            self.permit = None;
            self.shared.attached.inc();
        }
    }

    fn on_message(&mut self, received: &ReceivedMessage) {
        let way = self.transport();
        let ReceivedMessage { topic, message } = received;
        let Some((topic, reading)) = self.readings.get_mut(topic) else {
            return;
        };
        let (shared, name) = (&self.shared, &self.name);
        let at = checker_position(message.position);
        let payload = &message.content.payload;
        let violation = |verdict, proof| shared.watch.record_violation(verdict, *topic, || proof);
        let digest = match Label::read(payload, shared.run_id) {
            Read::Intact(label, digest) => {
                let (lane, n, of) = (label.lane, label.n, label.topic);
                if of != *topic {
                    let proof = format!("subscriber {name} got a draft for topic {of} at {at}");
                    violation(Verdict::WrongTopic, proof);
                } else if !shared.was_submitted(lane, n) {
                    let proof = format!("publisher {lane} sent no draft {n}, which is at {at}");
                    violation(Verdict::Phantom, proof);
                }
                // A message that is repeated after a resume does not count as a delivery.
                if Some(at) > reading.at() {
                    let way = way.and_then(|transport| shared.delivery_stats(transport));
                    shared.record(way, label.due);
                }
                Some(digest)
            }
            Read::Corrupt => {
                let proof = format!("subscriber {name} got a corrupt payload at {at}");
                violation(Verdict::Phantom, proof);
                None
            }
            Read::Foreign => {
                shared.foreign.inc();
                None
            }
        };
        shared.watch.message(*topic, name, reading, at, digest);
    }

    fn on_gap(&mut self, gap: &ReceivedGap) {
        let word = gap.reason.to_string();
        let reason = if let Reason::Trimmed(Some(by)) = &gap.reason {
            format!("{word} by {}", by.spelling())
        } else {
            word.clone()
        };
        self.shared.gaps.count(reason, |gaps| {
            gaps.reported += 1;
            gaps.missed += gap.missed.unwrap_or(0);
        });
        if let Some((_, reading)) = self.readings.get_mut(&gap.topic) {
            self.shared
                .watch
                .gap(reading, &word, checker_position(gap.to));
        }
    }

    /// Returns true if an acked message has not arrived.
    pub(super) fn is_behind(&self) -> bool {
        self.readings.values().any(|row| self.lacks(row))
    }

    /// Returns true if messages are missing only because the subscriber had failed or was
    /// disconnected when the run ended. They may still exist, so they do not count as lost.
    pub(super) fn left_unread(&self) -> bool {
        let mut readings = self.readings.values();
        readings.any(|row| self.lacks(row) && !self.could_catch_up(&row.1))
    }

    /// Reports missing messages as lost, if the subscriber had the chance to read them.
    pub(super) fn report_losses(&self) {
        for (topic, reading) in self.readings.values() {
            if self.could_catch_up(reading) {
                self.shared.watch.finish(*topic, &self.name, reading);
            }
        }
        if self.stopped.is_none() && self.left_unread() {
            self.shared.failed.add("not connected at the end");
        }
    }

    fn could_catch_up(&self, reading: &SubscriberState) -> bool {
        self.stopped.is_none() && reading.is_open()
    }

    /// Returns true if the topic was attached and an acked message has not arrived.
    fn lacks(&self, (topic, reading): &(usize, SubscriberState)) -> bool {
        reading.was_attached() && reading.at() < self.shared.watch.highest(*topic)
    }
}

fn reason_of(stopped: &Stopped) -> String {
    match stopped {
        Stopped::Told(error) => error.problem.code.as_str().to_owned(),
        Stopped::NoTopics | Stopped::NoAddress(_) | Stopped::Unreachable(_) => stopped.to_string(),
    }
}

#[cfg(test)]
mod tests;
