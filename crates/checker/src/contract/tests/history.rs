//! A history that satisfies the whole contract, and helpers that inject anomalies into it.

use super::*;
use crate::action::Action;
use crate::finals::chain_step;
use crate::observation::{AckLevel, Reached, SinceText};

/// A run with ten messages on `news` (durable, epoch 7, the last eight retained), five on `chat`
/// (ephemeral, epochs 3 and 4), and their subscribers.
pub(super) struct History {
    pub(super) run: RunSettings,
    pub(super) lines: Vec<(u64, Event)>,
}

/// Converts milliseconds to the run's time, which is in ns.
const fn ms(ms: u64) -> u64 {
    ms * 1_000_000
}

pub(crate) fn at(offset: u64) -> Position {
    Position { epoch: 7, offset }
}

pub(super) fn publish(op: u64, draft: &str, topic: &str, stream: &str) -> Event {
    Event::Publish {
        op,
        draft: draft.to_owned(),
        topic: topic.to_owned(),
        stream: stream.to_owned(),
        key: None,
        ack: AckLevel::Committed,
        hash: format!("h-{draft}"),
        node: "n1".to_owned(),
    }
}

pub(super) fn acked(op: u64, topic: &str, at: Position, reached: Reached) -> Event {
    Event::Acked {
        op,
        topic: topic.to_owned(),
        epoch: at.epoch,
        offset: at.offset,
        class: format!("{reached:?}").to_lowercase(),
        reached,
        duplicate: false,
    }
}

pub(crate) fn subscribe(sub: &str, session: &str, topic: &str, since: &str) -> Event {
    Event::Subscribe {
        sub: sub.to_owned(),
        session: session.to_owned(),
        transport: "ws".to_owned(),
        node: "n1".to_owned(),
        topic: topic.to_owned(),
        since: SinceText(since.to_owned()),
    }
}

pub(crate) fn attached(
    session: &str,
    topic: &str,
    answer: &str,
    from: Position,
    head: Position,
) -> Event {
    Event::Attached {
        session: session.to_owned(),
        topic: topic.to_owned(),
        answer: answer.to_owned(),
        from: (answer != "latest").then_some(from),
        head: Some(head),
    }
}

/// Returns the correct delivery of a message on `news`.
pub(super) fn message(session: &str, offset: u64) -> Event {
    delivered(session, "news", at(offset), &format!("d{offset}"))
}

/// Returns the correct delivery of a message on `chat`.
pub(super) fn chat(session: &str, epoch: u64, offset: u64) -> Event {
    let draft = format!("c{epoch}-{offset}");
    delivered(session, "chat", Position { epoch, offset }, &draft)
}

pub(super) fn delivered(session: &str, topic: &str, at: Position, draft: &str) -> Event {
    Event::Message {
        session: session.to_owned(),
        topic: topic.to_owned(),
        epoch: at.epoch,
        offset: at.offset,
        draft: draft.to_owned(),
        hash: format!("h-{draft}"),
    }
}

pub(crate) fn gap(session: &str, topic: &str, from: Position, to: Position, reason: &str) -> Event {
    Event::Gap {
        session: session.to_owned(),
        topic: topic.to_owned(),
        reason: reason.to_owned(),
        trimmed_by: (reason == "trimmed").then(|| "count".to_owned()),
        from,
        to,
        missed: None,
    }
}

pub(crate) fn closed(session: &str) -> Event {
    Event::Closed {
        session: session.to_owned(),
        code: String::new(),
        why: String::new(),
    }
}

pub(crate) fn line(t: u64, event: Event) -> Line {
    Line {
        t,
        wall: 0,
        by: "c1".to_owned(),
        event,
    }
}

fn dump(node: &str) -> Event {
    let hash = |n: u64| number(&format!("h-d{n}"));
    let chain = (1..=2).fold(0, |chain, n| chain_step(chain, n, hash(n)));
    Event::Final {
        node: node.to_owned(),
        topic: "news".to_owned(),
        class: "durable".to_owned(),
        epoch: 7,
        start: 3,
        head: 10,
        chain: format!("{chain:032x}"),
        rows: (3..=10)
            .map(|offset| Row {
                offset,
                hash: format!("h-d{offset}"),
                draft: format!("d{offset}"),
            })
            .collect(),
    }
}

impl History {
    pub(super) fn good() -> Self {
        let run = RunSettings {
            heal_ms: 10_000,
            rules: vec![Rule {
                topic: "news".to_owned(),
                retain_count: Some(8),
                retain_age_ms: None,
            }],
            ..RunSettings::default()
        };
        let mut history = Self {
            run,
            lines: Vec::new(),
        };
        history.published();
        history.read();
        history
    }

    /// Publishes one draft per second, except that one stream sends the eighth and ninth together.
    fn published(&mut self) {
        for op in 1..=10 {
            let sent = match op {
                9 => ms(8_100),
                _ => ms(op * 1_000),
            };
            let stream = match op {
                8 | 9 => "both".to_owned(),
                _ => format!("s{op}"),
            };
            let mut event = publish(op, &format!("d{op}"), "news", &stream);
            if let Event::Publish { key, .. } = &mut event {
                *key = (op == 3).then(|| "k3".to_owned());
            }
            self.add(sent, event);
            self.add(sent + ms(500), acked(op, "news", at(op), Reached::Durable));
        }
        // The third draft is retried with its key.
        self.again("d3", at(3));
        for (n, epoch, offset) in [(0, 3, 1), (1, 3, 2), (2, 3, 3), (3, 4, 1), (4, 4, 2)] {
            let (op, sent) = (200 + n, ms(11_000 + n * 400));
            let draft = format!("c{epoch}-{offset}");
            self.add(sent, publish(op, &draft, "chat", "c"));
            let place = Position { epoch, offset };
            self.add(sent + ms(100), acked(op, "chat", place, Reached::Ephemeral));
        }
    }

    fn read(&mut self) {
        // Alice reads everything in two sessions. The second stays open.
        self.add(ms(100), subscribe("alice", "a1", "news", "earliest"));
        self.add(ms(200), attached("a1", "news", "recovered", at(0), at(0)));
        for n in 1..=5 {
            self.add(ms(n * 1_000 + 600), message("a1", n));
        }
        self.add(ms(5_700), closed("a1"));
        self.add(ms(5_800), subscribe("alice", "a2", "news", "7-5"));
        self.add(ms(5_900), attached("a2", "news", "recovered", at(5), at(5)));
        for n in 6..=10 {
            self.add(ms(n * 1_000 + 600), message("a2", n));
        }
        // Bob subscribes from `latest` just before the last message, and Ben after it.
        self.add(ms(9_700), subscribe("bob", "b1", "news", "latest"));
        self.add(ms(9_800), attached("b1", "news", "latest", at(9), at(9)));
        self.add(ms(10_600), message("b1", 10));
        self.add(ms(15_000), subscribe("ben", "b2", "news", "latest"));
        self.add(ms(15_100), attached("b2", "news", "latest", at(10), at(10)));
        // Carol resumes from a trimmed position, and receives a gap.
        self.add(ms(16_000), subscribe("carol", "g1", "news", "7-1"));
        self.add(ms(16_050), attached("g1", "news", "gap", at(1), at(10)));
        self.add(ms(16_100), gap("g1", "news", at(1), at(2), "trimmed"));
        for n in 3..=10 {
            self.add(ms(16_200 + n), message("g1", n));
        }
        self.add(ms(16_900), closed("g1"));
        // Eve is subscribed when the leader of `chat` changes.
        let (old, new) = (|offset| Position::new(3, offset), Position::new(4, 0));
        self.add(ms(300), subscribe("eve", "e1", "chat", "latest"));
        self.add(ms(400), attached("e1", "chat", "latest", old(0), old(0)));
        self.add(ms(11_200), chat("e1", 3, 1));
        self.add(ms(11_600), chat("e1", 3, 2));
        self.add(ms(12_150), gap("e1", "chat", old(2), new, "epoch_changed"));
        self.add(ms(12_400), chat("e1", 4, 1));
        self.add(ms(12_800), chat("e1", 4, 2));
        for node in ["n1", "n2", "n3"] {
            self.sampled(node, ms(16_300));
        }
        // This is the last client event.
        self.add(ms(40_000), closed("g1"));
        for node in ["n1", "n2", "n3"] {
            self.add(ms(41_000), dump(node));
        }
    }

    fn sampled(&mut self, node: &str, t: u64) {
        let sample = Event::Sample {
            node: node.to_owned(),
            topic: "news".to_owned(),
            epoch: 7,
            start: 3,
            head: 10,
            asked: None,
        };
        self.add(t, sample);
    }

    pub(super) fn add(&mut self, t: u64, event: Event) {
        self.lines.push((t, event));
    }

    pub(super) fn add_ms(&mut self, t: u64, event: Event) {
        self.add(ms(t), event);
    }

    /// Adds an attempt at second 14 that reuses the third draft's key.
    pub(super) fn again(&mut self, draft: &str, place: Position) {
        let mut event = publish(103, draft, "news", "again");
        if let Event::Publish { key, .. } = &mut event {
            *key = Some("k3".to_owned());
        }
        self.add(ms(14_000), event);
        self.add(ms(14_100), acked(103, "news", place, Reached::Durable));
    }

    pub(super) fn acts(&mut self, draft: &str, action: Action, expect_value: Option<Position>) {
        let event = Event::Acts {
            draft: draft.to_owned(),
            action,
            expect_value,
        };
        self.add(0, event);
    }

    /// Publishes drafts to a new durable topic, 100 ms apart from second 10 on. All nodes hold them.
    pub(super) fn store(&mut self, topic: &str, drafts: &[&str]) {
        let mut rows = Vec::new();
        for (offset, draft) in (1..).zip(drafts) {
            let (op, sent) = (400 + offset, 9_900 + 100 * offset);
            self.add_ms(sent, publish(op, draft, topic, "stored"));
            self.add_ms(sent + 10, acked(op, topic, at(offset), Reached::Durable));
            rows.push(Row {
                offset,
                hash: format!("h-{draft}"),
                draft: (*draft).to_owned(),
            });
        }
        for node in ["n1", "n2", "n3"] {
            let dump = Event::Final {
                node: node.to_owned(),
                topic: topic.to_owned(),
                class: "durable".to_owned(),
                epoch: 7,
                start: 1,
                head: drafts.len() as u64,
                chain: String::new(),
                rows: rows.clone(),
            };
            self.add_ms(41_000, dump);
        }
    }

    pub(super) fn remove(&mut self, wanted: &Event) {
        let before = self.lines.len();
        self.lines.retain(|(_, event)| event != wanted);
        assert_eq!(self.lines.len() + 1, before, "{wanted:?} was there once");
    }

    /// Inserts an event right after `wanted`.
    pub(super) fn after(&mut self, wanted: &Event, more: Event) {
        let found = self.lines.iter().find(|(_, event)| event == wanted);
        let t = found.expect("it was there").0;
        self.add(t + 1, more);
    }

    /// Applies `edit` to every event.
    pub(super) fn edit(&mut self, mut edit: impl FnMut(&mut Event)) {
        self.lines.iter_mut().for_each(|(_, event)| edit(event));
    }

    /// Keeps only the rows of the final dumps that `keep` accepts, given the node and the offset.
    pub(super) fn keep_rows(&mut self, keep: fn(&str, u64) -> bool) {
        self.edit(|event| {
            if let Event::Final { node, rows, .. } = event {
                rows.retain(|row| keep(node, row.offset));
            }
        });
    }

    /// Removes a publish attempt and its ack.
    pub(super) fn forget(&mut self, gone: u64) {
        self.lines.retain(|(_, event)| {
            !matches!(event, Event::Publish { op, .. } | Event::Acked { op, .. } if *op == gone)
        });
    }

    /// Puts another draft in a slot of `news`, for both subscribers and nodes.
    pub(super) fn relabel(&mut self, slot: u64, name: &str) {
        let (name, payload) = (name.to_owned(), format!("h-{name}"));
        self.edit(|event| {
            if let Event::Message {
                topic,
                offset,
                draft,
                hash,
                ..
            } = event
                && topic == "news"
                && *offset == slot
            {
                (*draft, *hash) = (name.clone(), payload.clone());
            }
            if let Event::Final { rows, .. } = event {
                for row in rows.iter_mut().filter(|row| row.offset == slot) {
                    (row.draft, row.hash) = (name.clone(), payload.clone());
                }
            }
        });
    }

    /// Swaps the slots of two drafts of `news`, including their acks.
    pub(super) fn swap(&mut self, a: u64, b: u64) {
        self.relabel(a, &format!("d{b}"));
        self.relabel(b, &format!("d{a}"));
        self.edit(|event| {
            if let Event::Acked { op, offset, .. } = event {
                *offset = match *op {
                    op if op == a => b,
                    op if op == b => a,
                    _ => *offset,
                };
            }
        });
    }

    /// Delivers the first message of epoch 8 to a new subscriber.
    pub(super) fn another_epoch(&mut self, t: u64) {
        let first = |offset| Position { epoch: 8, offset };
        self.add_ms(t - 3, publish(300, "new", "news", "new"));
        self.add_ms(t - 2, subscribe("xeno", "x1", "news", "latest"));
        self.add_ms(t - 1, attached("x1", "news", "latest", first(0), first(0)));
        self.add_ms(t, delivered("x1", "news", first(1), "new"));
        self.add_ms(t + 1, closed("x1"));
    }

    pub(super) fn check(mut self) -> Report {
        self.lines.sort_by_key(|(t, _)| *t);
        let mut checker = ContractChecker::of(self.run);
        for (t, event) in self.lines {
            checker.see(&line(t, event));
        }
        checker.finish()
    }
}
