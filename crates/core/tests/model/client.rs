//! Simulated subscribers: their state across sessions, and the contract checks on everything that
//! they receive.

use std::time::Duration;

use fanfare_checker::{Event, SinceText, hash};
use fanfare_core::code::Code;
use fanfare_core::gap::{Answer, Gap, GapReason, Resumed, Since, TrimmedBy};
use fanfare_core::id::NodeId;
use fanfare_core::message::Message;
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;

use crate::oracle::seen_at;
use crate::session::SessionEvent;
use crate::world::World;

/// How long after a deletion a new session may still get the message (C36).
const DELETION_DELAY: Duration = Duration::from_secs(10);

/// A reader of one topic.
#[derive(Clone)]
pub(crate) struct Subscriber {
    pub(crate) name: String,
    pub(crate) topic: TopicName,
    /// The last processed position, from which it resumes.
    pub(crate) at: Option<Position>,
    pub(crate) session: Option<Open>,
    pub(crate) stalled: bool,
    /// How often it has restarted as a new reader.
    lives: u32,
}

/// A subscriber's open session.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Open {
    pub(crate) node: NodeId,
    pub(crate) id: u64,
    since: Since,
    opened_at: Duration,
    /// The highest position that a publisher knew to be durable when the session opened.
    floor: Position,
    /// The position up to which this session has delivered, or `None` before the resume response.
    delivered: Option<Position>,
}

impl Subscriber {
    pub(crate) fn new(number: usize, topic: TopicName) -> Self {
        Self {
            name: format!("s{number}.0"),
            topic,
            at: None,
            session: None,
            stalled: false,
            lives: 0,
        }
    }
}

impl World {
    /// Opens a session at the subscriber's position or, as a new reader, at a random start.
    pub(crate) fn subscribe(&mut self, number: usize, as_new_reader: bool) {
        let Some(node) = self.pick_running_node() else {
            return;
        };
        let fresh = match self.rng.below(4) {
            0 | 1 => Since::Latest,
            2 => Since::Earliest,
            _ => Since::Last(2),
        };
        let topic = self.rng.pick(&self.topics);
        let subscriber = &mut self.subscribers[number];
        if subscriber.session.is_some() {
            return;
        }
        if as_new_reader {
            subscriber.lives += 1;
            subscriber.name = format!("s{number}.{}", subscriber.lives);
            subscriber.at = None;
            subscriber.topic = topic.unwrap_or(subscriber.topic.clone());
        }
        let since = subscriber.at.map_or(fresh, Since::After);
        let (name, topic) = (subscriber.name.clone(), subscriber.topic.clone());
        let floor = self.oracle.truth(&topic).acked;
        let id = self.open(node, number, &topic, since);
        self.trace(|| format!("{name} opens session {id} at {node}: {topic} {since:?}"));
        self.subscribers[number].session = Some(Open {
            node,
            id,
            since,
            opened_at: self.now,
            floor,
            delivered: None,
        });
        let event = Event::Subscribe {
            sub: name.clone(),
            session: id.to_string(),
            transport: "model".to_owned(),
            node: node.to_string(),
            topic: topic.to_string(),
            since: SinceText(since.to_string()),
        };
        self.oracle.see(&name, event);
    }

    /// Ends a subscriber's session, if it has one, which loses its unread items.
    pub(crate) fn end_session(&mut self, number: usize, code: &str) {
        let Some(open) = self.subscribers[number].session.take() else {
            return;
        };
        self.close(open.node, open.id);
        let event = Event::Closed {
            session: open.id.to_string(),
            code: code.to_owned(),
            why: String::new(),
        };
        self.oracle.see(&self.subscribers[number].name, event);
    }

    /// Lets a subscriber read the next item from its connection.
    pub(crate) fn read(&mut self, number: usize) {
        let Some(open) = self.subscribers[number].session else {
            return;
        };
        let Some(session) = self.edge(open.node).sessions.get_mut(&open.id) else {
            return;
        };
        let Some(event) = session.wire.queue.pop_front() else {
            return;
        };
        session.news = true;
        match event {
            SessionEvent::Response(resumed, at) => self.on_response(number, open, &resumed, at),
            SessionEvent::Message(message) => self.on_message(number, open, &message),
            SessionEvent::Gap(gap) => self.on_gap(number, open, &gap),
            SessionEvent::End(code) => self.on_end(number, open, code),
        }
    }

    fn delivered(&mut self, number: usize, at: Position) {
        let subscriber = &mut self.subscribers[number];
        let truth = self.oracle.truth(&subscriber.topic);
        truth.delivered_epoch = truth.delivered_epoch.max(at.epoch);
        subscriber.at = Some(at);
        if let Some(open) = &mut subscriber.session {
            open.delivered = Some(at);
        }
    }

    /// Checks a resume response (C13, C16, C17, C22).
    fn on_response(&mut self, number: usize, open: Open, resumed: &Resumed, at: Position) {
        let Subscriber { name, topic, .. } = self.subscribers[number].clone();
        self.trace(|| format!("{name} is answered {:?}, cursor {at}", resumed.answer));
        let id = open.id;
        if open.delivered.is_some() {
            self.oracle
                .fail("TWO_ANSWERS", format!("session {id} is answered twice"));
        }
        let (response, from) = match resumed.answer {
            Answer::Recovered(from) => ("recovered", Some(from)),
            Answer::Gap(gap) => ("gap", Some(gap.from)),
            Answer::Latest => ("latest", None),
        };
        let event = Event::Attached {
            session: id.to_string(),
            topic: topic.to_string(),
            answer: response.to_owned(),
            from: from.map(seen_at),
            head: Some(seen_at(resumed.head)),
        };
        self.oracle.see(&name, event);
        self.oracle.reach(match resumed.answer {
            Answer::Recovered(_) if resumed.exists => "answer: recovered",
            Answer::Recovered(_) => "answer: recovered, no topic",
            Answer::Gap(_) => "answer: gap",
            Answer::Latest if resumed.exists => "answer: latest",
            Answer::Latest => "answer: latest, no topic",
        });
        let latest = resumed.answer == Answer::Latest;
        if latest && resumed.exists && resumed.head < open.floor {
            let proof = format!(
                "session {id}: latest of {topic} is {}, {} was acked before",
                resumed.head, open.floor
            );
            self.oracle.fail("STALE_HEAD", proof);
        }
        if let Since::After(presented) = open.since {
            let honest = match resumed.answer {
                Answer::Latest => false,
                Answer::Gap(gap) => gap.from == presented,
                Answer::Recovered(from) => from == presented,
            };
            if !honest {
                let proof = format!("session {id} presented {presented}: {:?}", resumed.answer);
                self.oracle.fail("GAP_UNSIGNALLED", proof);
            }
            if at < presented {
                self.oracle
                    .fail("STALE", format!("session {id}: {at} after {presented}"));
            }
        }
        if let Answer::Gap(gap) = resumed.answer
            && let Some((verdict, proof)) = self.oracle.check_gap(&topic, &gap)
        {
            self.oracle.fail(verdict, proof);
        }
        self.delivered(number, at);
    }

    /// Checks a message (C1, C2, C8, C14, C18, C24, C36).
    fn on_message(&mut self, number: usize, open: Open, message: &Message) {
        let Subscriber { name, topic, .. } = self.subscribers[number].clone();
        let at = message.position;
        self.trace(|| format!("{name} gets {at}"));
        let draft = self.oracle.shown(&topic, message).unwrap_or(u64::MAX);
        let event = Event::Message {
            session: open.id.to_string(),
            topic: topic.to_string(),
            epoch: at.epoch.0,
            offset: at.offset.0,
            draft: draft.to_string(),
            hash: hash(&message.content.payload),
        };
        self.oracle.see(&name, event);
        let id = open.id;
        let deleted_at = self.oracle.truth(&topic).deleted.get(&at);
        if deleted_at.is_some_and(|then| *then + DELETION_DELAY <= open.opened_at) {
            let proof = format!("session {id} gets {at}, which was deleted long before it began");
            self.oracle.fail("REVIVED", proof);
        }
        match open.delivered {
            None => {
                self.oracle.fail(
                    "UNANSWERED",
                    format!("session {id} gets {at} before its answer"),
                );
            }
            Some(last) => {
                let begins = last.offset.0 == 0 && at.offset.0 == 1 && at.epoch > last.epoch;
                if at <= last {
                    self.oracle
                        .fail("REPEATED", format!("session {id} gets {at} after {last}"));
                } else if begins && at != last.next() {
                    self.oracle.reach("a topic came to be under its readers");
                } else if at != last.next() {
                    self.oracle
                        .fail("SKIP", format!("session {id} gets {at} after {last}"));
                }
            }
        }
        self.delivered(number, at);
    }

    /// Checks a gap (C15, C16, C17).
    fn on_gap(&mut self, number: usize, open: Open, gap: &Gap) {
        let Subscriber { name, topic, .. } = self.subscribers[number].clone();
        self.trace(|| format!("{name} gets {gap:?}"));
        self.oracle.reach(match gap.reason {
            GapReason::Trimmed(Some(TrimmedBy::Age)) => "gap: trimmed by age",
            GapReason::Trimmed(Some(TrimmedBy::Count)) => "gap: trimmed by count",
            GapReason::Trimmed(Some(TrimmedBy::Bytes)) => "gap: trimmed by bytes",
            GapReason::Trimmed(Some(TrimmedBy::Budget)) => "gap: trimmed by budget",
            GapReason::Trimmed(None) => "gap: trimmed on request",
            GapReason::EpochChanged => "gap: epoch changed",
            GapReason::Conflated => "gap: conflated",
            GapReason::PositionAhead => "gap: ahead",
            GapReason::DataLoss => "gap: loss",
            GapReason::Deleted => "gap: deleted",
        });
        let (reason, trimmed_by) = match gap.reason {
            GapReason::Trimmed(by) => ("trimmed", by.map(|by| format!("{by:?}"))),
            GapReason::EpochChanged => ("epoch_changed", None),
            GapReason::Conflated => ("conflated", None),
            GapReason::PositionAhead => ("position_ahead", None),
            GapReason::DataLoss => ("data_loss", None),
            GapReason::Deleted => ("deleted", None),
        };
        let event = Event::Gap {
            session: open.id.to_string(),
            topic: topic.to_string(),
            reason: reason.to_owned(),
            trimmed_by,
            from: seen_at(gap.from),
            to: seen_at(gap.to),
            missed: gap.missed,
        };
        self.oracle.see(&name, event);
        let id = open.id;
        // While the topic does not exist, the counter advances without a gap (C27).
        let unborn =
            |last: Position| last.offset.0 == 0 && gap.from.offset.0 == 0 && gap.from >= last;
        let fits = open
            .delivered
            .is_some_and(|last| gap.from == last || unborn(last));
        if !fits {
            let proof = format!("session {id} gets {gap:?} after {:?}", open.delivered);
            let skips = open.delivered.is_some_and(|last| gap.from > last);
            let verdict = if skips { "SKIP" } else { "FALSE_GAP" };
            self.oracle.fail(verdict, proof);
        }
        if let Some((verdict, proof)) = self.oracle.check_gap(&topic, gap) {
            self.oracle.fail(verdict, proof);
        }
        self.delivered(number, gap.to);
    }

    fn on_end(&mut self, number: usize, open: Open, code: Code) {
        let Subscriber { name, topic, .. } = self.subscribers[number].clone();
        self.trace(|| format!("{name}: session {} ends with {code:?}", open.id));
        if open.delivered.is_none() {
            self.oracle.reach("answer: refused");
            let event = Event::Attached {
                session: open.id.to_string(),
                topic: topic.to_string(),
                answer: "refused".to_owned(),
                from: None,
                head: None,
            };
            self.oracle.see(&name, event);
        }
        self.end_session(number, code.as_str());
    }
}
