//! Tests for the verdicts on topics that end.

use super::*;
use crate::action::Action;
use crate::observation::{PostedItem, hash};

const TOPIC: &str = "run.1";

fn told(end: &str) -> Event {
    Event::Ended {
        session: "r1".to_owned(),
        topic: TOPIC.to_owned(),
        end: end.to_owned(),
    }
}

/// Adds a topic with an `end_after` of 3 s that gets these drafts from second 10 on, and a reader that
/// has the first. The second one, if it is `last`, ends the topic.
fn open(history: &mut History, drafts: &[&str]) {
    let (prefix, after_ms) = ("run.".to_owned(), 3_000);
    history.add_ms(0, Event::EndRule { prefix, after_ms });
    history.acts("last", Action::End("done".to_owned()), None);
    history.store(TOPIC, drafts);
    history.add_ms(9_000, subscribe("rita", "r1", TOPIC, "earliest"));
    history.add_ms(9_100, attached("r1", TOPIC, "recovered", at(0), at(0)));
    history.add_ms(10_050, delivered("r1", TOPIC, at(1), "word"));
    history.add_ms(30_000, closed("r1"));
}

/// The writer ends the topic, and the reader gets that message.
fn finish(history: &mut History) {
    open(history, &["word", "last"]);
    history.add_ms(10_150, delivered("r1", TOPIC, at(2), "last"));
}

/// The reader learns at this time that the topic was abandoned.
fn abandon(history: &mut History, ms: u64) {
    open(history, &["word"]);
    let last = Event::Message {
        session: "r1".to_owned(),
        topic: TOPIC.to_owned(),
        epoch: 7,
        offset: 2,
        draft: String::new(),
        hash: hash(b""),
    };
    history.add_ms(ms, last);
    history.add_ms(ms, told("abandoned"));
}

fn follow_ends(history: &mut History) {
    let prefix = "run.".to_owned();
    history.add_ms(0, Event::FollowsEnds { prefix });
}

fn posted(offset: u64, draft: &str) -> Event {
    Event::Posted {
        topic: TOPIC.to_owned(),
        position: at(offset),
        item: PostedItem::Message {
            draft: draft.to_owned(),
            hash: format!("h-{draft}"),
        },
        accepted: true,
    }
}

pub(super) const ANOMALIES: &[Anomaly] = &[
    ("a message follows the end", Verdict::AfterEnd, |h| {
        open(h, &["word", "last", "late"]);
        h.add_ms(10_060, closed("r1"));
    }),
    ("the end comes too soon", Verdict::FalseEnd, |h| {
        open(h, &["word", "last"]);
        h.add_ms(10_160, told("done"));
    }),
    ("the reason is another", Verdict::FalseEnd, |h| {
        finish(h);
        h.add_ms(10_160, told("failed"));
    }),
    ("an open topic refuses a draft", Verdict::FalseEnd, |h| {
        open(h, &["word"]);
        h.add_ms(10_060, closed("r1"));
        h.add_ms(10_500, publish(500, "late", TOPIC, "late"));
        h.add_ms(10_510, refused(500, "topic_ended"));
    }),
    ("a hook for ends gets a word", Verdict::FalseEnd, |h| {
        finish(h);
        follow_ends(h);
        h.add_ms(10_160, told("done"));
        h.add_ms(10_200, posted(1, "word"));
    }),
    ("a hook gets no end", Verdict::Undelivered, |h| {
        finish(h);
        follow_ends(h);
        h.add_ms(10_160, told("done"));
    }),
    ("a reader is not told", Verdict::Untold, finish),
    ("a topic is abandoned early", Verdict::EarlyEnd, |h| {
        abandon(h, 12_900);
    }),
    ("a topic is abandoned late", Verdict::LateEnd, |h| {
        abandon(h, 25_000);
    }),
    ("a topic is never abandoned", Verdict::LateEnd, |h| {
        open(h, &["word"]);
    }),
    ("a topic without the rule ends", Verdict::Phantom, |h| {
        h.acts("d10", Action::End("done".to_owned()), None);
    }),
];

#[test]
fn an_end_reaches_the_reader_the_hook_and_a_late_writer() {
    let mut history = History::good();
    finish(&mut history);
    follow_ends(&mut history);
    history.add_ms(10_160, told("done"));
    history.add_ms(10_200, posted(2, "last"));
    history.add_ms(10_500, publish(500, "late", TOPIC, "late"));
    history.add_ms(10_510, refused(500, "topic_ended"));
    let report = history.check();
    assert!(report.is_clean(), "{report}");
    let ends = report.ends;
    assert_eq!([ends.ended, ends.told, ends.posted, ends.refused], [1; 4]);
}

#[test]
fn the_delay_of_an_abandonment_counts_only_without_faults() {
    let mut history = History::good();
    abandon(&mut history, 13_550);
    let report = history.check();
    assert!(report.is_clean(), "{report}");
    assert_eq!((report.ends.timed, report.ends.longest_delay_ms), (1, 500));

    let mut history = History::good();
    abandon(&mut history, 25_000);
    history.add_ms(12_000, fault("kill", "n1"));
    let report = history.check();
    assert!(report.is_clean(), "{report}");
    assert_eq!((report.ends.abandoned, report.ends.timed), (1, 0));
}
