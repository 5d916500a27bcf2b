//! Tests for the verdicts on state, deletions and trims.

use super::*;
use crate::action::{Action, Value};

const TOPIC: &str = "board";
/// The drafts of the topic: they set `a` and `b`, replace `a`, and remove `b`.
const DRAFTS: [&str; 4] = ["a1", "b1", "a2", "b2"];

/// Adds the messages, from second 10 on. The third expects its name at this offset.
fn write(history: &mut History, expected: u64) {
    let set = |name: &str| Action::Set(name.to_owned());
    history.acts("a1", set("a"), Some(Position::ZERO));
    history.acts("b1", set("b"), None);
    history.acts("a2", set("a"), Some(at(expected)));
    history.acts("b2", Action::Unset("b".to_owned()), None);
    history.store(TOPIC, &DRAFTS);
}

/// Returns the state at `head` whose values are at these offsets.
fn state(head: u64, offsets: &[u64], asked_ms: Option<u64>) -> Event {
    let value = |offset: &u64| {
        let draft = DRAFTS[*offset as usize - 1];
        Value {
            name: draft[..1].to_owned(),
            offset: *offset,
            draft: draft.to_owned(),
            hash: format!("h-{draft}"),
        }
    };
    Event::State {
        topic: TOPIC.to_owned(),
        head: at(head),
        asked: asked_ms.map(|ms| ms * 1_000_000),
        name: None,
        values: offsets.iter().map(value).collect(),
    }
}

/// Adds a removal that is requested and confirmed at second 11.
fn remove(history: &mut History, removal: Removal, offset: u64) {
    for done in [false, true] {
        let event = Event::Removes {
            topic: TOPIC.to_owned(),
            position: at(offset),
            removal,
            done,
        };
        history.add_ms(11_000, event);
    }
}

/// Adds a session that begins at the start of the topic at this time, and gets one item.
fn read(history: &mut History, ms: u64, item: Event) {
    history.add_ms(ms, subscribe("rita", "r1", TOPIC, "7-0"));
    history.add_ms(ms, attached("r1", TOPIC, "recovered", at(0), at(4)));
    history.add_ms(ms, item);
    history.add_ms(ms, closed("r1"));
}

fn trimmed_on_request(to: u64) -> Event {
    let mut event = gap("r1", TOPIC, at(0), at(to), "trimmed");
    if let Event::Gap { trimmed_by, .. } = &mut event {
        *trimmed_by = None;
    }
    event
}

pub(super) const ANOMALIES: &[Anomaly] = &[
    ("a value is lost", Verdict::WrongState, |h| {
        write(h, 1);
        h.add_ms(12_000, state(3, &[3], None));
    }),
    ("a value returns after `unset`", Verdict::WrongState, |h| {
        write(h, 1);
        h.add_ms(12_000, state(4, &[2, 3], None));
    }),
    ("an end loses a value", Verdict::WrongState, |h| {
        let (prefix, after_ms) = (TOPIC.to_owned(), 3_000);
        h.add_ms(0, Event::EndRule { prefix, after_ms });
        h.acts("a1", Action::Set("a".to_owned()), None);
        h.acts("last", Action::End("done".to_owned()), None);
        h.store(TOPIC, &["a1", "last"]);
        h.add_ms(12_000, state(2, &[], None));
    }),
    ("a replaced value returns", Verdict::WrongState, |h| {
        write(h, 1);
        h.add_ms(12_000, state(4, &[1], None));
    }),
    ("a value is newer than the head", Verdict::WrongState, |h| {
        write(h, 1);
        h.add_ms(12_000, state(2, &[2, 3], None));
    }),
    ("a response is old", Verdict::StaleHead, |h| {
        write(h, 1);
        h.add_ms(12_000, state(2, &[1, 2], Some(11_900)));
    }),
    ("a condition is ignored", Verdict::LostUpdate, |h| {
        write(h, 0);
        h.add_ms(12_000, state(4, &[3], None));
    }),
    ("a deleted value stays", Verdict::Revived, |h| {
        write(h, 1);
        remove(h, Removal::Delete, 3);
        h.add_ms(12_000, state(4, &[3], Some(11_900)));
    }),
    ("a trimmed message is read", Verdict::Revived, |h| {
        write(h, 1);
        remove(h, Removal::Trim, 2);
        read(h, 22_000, delivered("r1", TOPIC, at(1), "a1"));
    }),
    ("a trim goes beyond its request", Verdict::FalseGap, |h| {
        write(h, 1);
        remove(h, Removal::Trim, 2);
        read(h, 12_000, trimmed_on_request(3));
    }),
];

#[test]
fn a_state_is_the_fold_up_to_its_head_despite_a_trim() {
    let mut history = History::good();
    write(&mut history, 1);
    remove(&mut history, Removal::Trim, 3);
    read(&mut history, 12_000, trimmed_on_request(3));
    history.add_ms(12_000, state(0, &[], Some(9_000)));
    history.add_ms(12_000, state(2, &[1, 2], None));
    history.add_ms(12_000, state(4, &[3], Some(11_900)));
    let report = history.check();
    assert!(report.is_clean(), "{report}");
    let counts = report.state;
    assert_eq!(
        [counts.states, counts.values, counts.conditional],
        [3, 3, 2]
    );
}

#[test]
fn a_deleted_value_is_gone_from_its_announcement_on() {
    let mut history = History::good();
    history.acts("a1", Action::Set("a".to_owned()), None);
    history.acts("announcement", Action::Delete(1), None);
    history.store(TOPIC, &["a1", "announcement"]);
    remove(&mut history, Removal::Delete, 1);
    history.keep_rows(|_, offset| offset != 1);
    history.add_ms(12_000, state(1, &[1], None));
    history.add_ms(12_000, state(2, &[], Some(11_900)));
    let report = history.check();
    assert!(report.is_clean(), "{report}");
    assert_eq!(report.state.deletions, 1);
}

#[test]
fn a_message_that_nobody_saw_excuses_only_the_name_that_it_may_have_changed() {
    let check = |offsets: &[u64]| {
        let mut history = History::good();
        write(&mut history, 1);
        history.acts("a3", Action::Unset("a".to_owned()), None);
        history.add_ms(11_000, publish(500, "a3", TOPIC, "lost"));
        history.add_ms(12_000, state(5, offsets, None));
        history.check().count(Verdict::WrongState)
    };
    assert_eq!([check(&[]), check(&[3]), check(&[2])], [0, 0, 1]);
}
