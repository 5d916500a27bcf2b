//! Tests for the verdicts on restored snapshots, and on readers that continue after an accepted loss.

use super::*;
use crate::observation::PostedItem;

/// The drafts of the new epoch. The copy had three of the five that were acked in the old one.
const CONTINUED: [&str; 6] = ["d1", "d2", "d3", "n4", "n5", "n6"];

fn new(offset: u64) -> Position {
    Position::new(9, offset)
}

/// Returns a run in which `news` was repaired at second 6, after these faults.
fn repaired(faults: &[&str]) -> History {
    let mut history = History {
        run: RunSettings::default(),
        lines: Vec::new(),
    };
    let old = (1..=5).map(|offset| (offset, format!("d{offset}"), at(offset)));
    let later = (4..=6).map(|offset| (offset + 3, format!("n{offset}"), new(offset)));
    for (op, draft, position) in old.chain(later) {
        history.add_ms(op * 1_000, publish(op, &draft, "news", "s"));
        let ack = acked(op, "news", position, Reached::Durable);
        history.add_ms(op * 1_000 + 100, ack);
    }
    for name in faults {
        history.add_ms(6_000, fault(name, "*"));
    }
    for node in ["n1", "n2", "n3"] {
        let row = |(offset, draft): (u64, &str)| Row {
            offset,
            hash: format!("h-{draft}"),
            draft: draft.to_owned(),
        };
        let dump = Event::Final {
            node: node.to_owned(),
            topic: "news".to_owned(),
            class: "durable".to_owned(),
            epoch: 9,
            start: 1,
            head: 6,
            chain: format!("{:032x}", 0),
            rows: (1..).zip(CONTINUED).map(row).collect(),
        };
        history.add_ms(20_000, dump);
    }
    history
}

/// Delivers the messages of the new epoch after an offset.
fn deliver(history: &mut History, session: &str, after: u64) {
    for (offset, draft) in (1..).zip(CONTINUED).filter(|(offset, _)| *offset > after) {
        let event = delivered(session, "news", new(offset), draft);
        history.add_ms(11_000 + offset, event);
    }
}

/// Adds a subscriber that had all five messages, and whose gap ends at an offset.
fn resume(history: &mut History, to: u64) {
    history.add_ms(10_000, subscribe("ann", "a1", "news", "7-5"));
    history.add_ms(10_100, attached("a1", "news", "gap", at(5), new(6)));
    history.add_ms(10_200, gap("a1", "news", at(5), new(to), "data_loss"));
    deliver(history, "a1", to);
}

/// Adds a subscriber of a pattern that gets all five messages, and then those after an offset.
fn follow(history: &mut History, to: u64) {
    history.add_ms(100, subscribe("pat", "p1", "*", "latest"));
    history.add_ms(200, attached("p1", "*", "latest", at(0), at(0)));
    (1..=5).for_each(|offset| history.add_ms(5_500 + offset, message("p1", offset)));
    history.add_ms(10_200, gap("p1", "*", at(0), at(0), "data_loss"));
    deliver(history, "p1", to);
}

/// Adds a hook that accepts all five messages, and then those after an offset.
fn post(history: &mut History, to: u64) {
    let old = (1..=5).map(|offset| (5_500, at(offset), format!("d{offset}")));
    let later = (1..).zip(CONTINUED).filter(|(offset, _)| *offset > to);
    let later = later.map(|(offset, draft)| (11_000, new(offset), draft.to_owned()));
    for (ms, position, draft) in old.chain(later) {
        let hash = format!("h-{draft}");
        let event = Event::Posted {
            topic: "news".to_owned(),
            position,
            item: PostedItem::Message { draft, hash },
            accepted: true,
        };
        history.add_ms(ms + position.offset, event);
    }
}

fn verdicts(faults: &[&str], read: fn(&mut History, u64), to: u64) -> Vec<Verdict> {
    let mut history = repaired(faults);
    read(&mut history, to);
    history.check().verdicts.into_keys().collect()
}

const ONE_LOSS: &[&str] = &["accept_data_loss"];

#[test]
fn a_reader_must_continue_at_the_seam() {
    for read in [resume, follow] {
        assert_eq!(verdicts(ONE_LOSS, read, 3), []);
        assert_eq!(verdicts(ONE_LOSS, read, 5), [Verdict::FalseGap]);
        assert_eq!(verdicts(ONE_LOSS, read, 2), [Verdict::Repeated]);
    }
}

#[test]
fn a_lost_draft_that_its_node_has_resent_is_not_a_repeat() {
    // The reader had `d3`, and gets it again at the same offset of the new epoch.
    let repeats = |is_keyed: bool, ack_epoch: u64, has_survived: bool| {
        let mut history = repaired(ONE_LOSS);
        history.edit(|event| {
            if let Event::Publish { key, draft, .. } = event {
                *key = is_keyed.then(|| draft.clone());
            } else if let Event::Acked {
                op: 3,
                epoch,
                duplicate,
                ..
            } = event
            {
                (*epoch, *duplicate) = (ack_epoch, has_survived);
            }
        });
        follow(&mut history, 2);
        history.check().count(Verdict::Repeated)
    };
    assert_eq!(repeats(true, new(3).epoch, false), 0);
    assert_eq!(repeats(true, new(3).epoch, true), 1);
    assert_eq!(repeats(true, at(3).epoch, false), 1);
    assert_eq!(repeats(false, new(3).epoch, false), 1);
}

#[test]
fn a_hook_may_get_repeats_but_must_get_every_new_message() {
    assert_eq!(verdicts(ONE_LOSS, post, 3), []);
    assert_eq!(verdicts(ONE_LOSS, post, 1), []);
    assert_eq!(verdicts(ONE_LOSS, post, 5), [Verdict::FalseGap]);
}

#[test]
fn a_reader_whose_seam_is_unknown_may_get_everything_again() {
    assert_eq!(
        verdicts(&["accept_data_loss"; 4], resume, 0),
        [Verdict::Repeated]
    );
    for faults in [&["accept_data_loss"; 5][..], &["accept_older_copy"]] {
        assert_eq!(verdicts(faults, resume, 0), []);
        assert_eq!(verdicts(faults, resume, 5), [Verdict::FalseGap]);
    }
}

#[test]
fn one_loss_explains_only_one_gap() {
    let twice = |history: &mut History, to: u64| {
        resume(history, to);
        let again = gap("a1", "news", new(6), Position::new(10, 6), "data_loss");
        history.add_ms(12_000, again);
    };
    assert_eq!(verdicts(ONE_LOSS, twice, 3), [Verdict::FalseGap]);
}

#[test]
fn a_draft_that_survives_must_not_be_stored_again() {
    let mut history = repaired(ONE_LOSS);
    history.edit(|event| {
        if let Event::Publish { key, draft, .. } = event {
            *key = Some(draft.clone());
        }
    });
    history.add_ms(15_000, publish(20, "d3", "news", "again"));
    history.add_ms(15_100, acked(20, "news", new(7), Reached::Durable));
    assert!(history.check().count(Verdict::Duplicated) > 0);
}

/// Returns the run in which the copy is that of snapshots with these starts, restored at second 6.
fn restored(starts_ms: &[u64]) -> History {
    let mut history = repaired(&[]);
    for start_ms in starts_ms {
        let snapshot_started = start_ms * 1_000_000;
        history.add_ms(
            6_000,
            Event::Restore {
                snapshot_started,
                topic: None,
            },
        );
    }
    history
}

#[test]
fn a_snapshot_must_have_what_was_acked_before_its_start() {
    // The fourth and the fifth message were acked at 4.1 s and 5.1 s, and others have their offsets.
    for (start_ms, lost) in [(4_050, 0), (4_200, 1), (5_200, 2)] {
        let mut history = restored(&[start_ms]);
        resume(&mut history, 3);
        let report = history.check();
        assert_eq!(report.count(Verdict::Lost), lost, "{report}");
        assert_eq!(report.is_clean(), lost == 0, "{report}");
    }
}

#[test]
fn the_restore_of_one_shard_excuses_only_the_later_messages_of_its_topics() {
    for (topic, start_ms, is_clean) in [
        ("news", 4_050, true),
        ("news", 4_200, false),
        ("other", 4_050, false),
    ] {
        let mut history = repaired(&[]);
        let restore = Event::Restore {
            snapshot_started: start_ms * 1_000_000,
            topic: Some(topic.to_owned()),
        };
        history.add_ms(6_000, restore);
        resume(&mut history, 3);
        let report = history.check();
        assert_eq!(report.is_clean(), is_clean, "{topic} {start_ms}: {report}");
    }
}

#[test]
fn a_restored_message_must_be_on_a_majority_unless_it_is_trimmed() {
    let mut history = restored(&[4_050]);
    history.keep_rows(|node, offset| node == "n1" || offset != 2);
    assert_eq!(history.check().count(Verdict::Lost), 1);

    let mut history = restored(&[4_050]);
    history.keep_rows(|_, offset| offset > 2);
    history.edit(|event| {
        if let Event::Final { start, .. } = event {
            *start = 3;
        }
    });
    assert_eq!(history.check().count(Verdict::Lost), 0);
}

#[test]
fn an_older_snapshot_a_repair_or_a_deletion_excuses_what_a_snapshot_had() {
    assert_eq!(restored(&[5_200, 4_200]).check().count(Verdict::Lost), 1);
    for excuse in [
        fault("accept_data_loss", "*"),
        fault("delete_topic", "news"),
    ] {
        let mut history = restored(&[5_200]);
        history.add_ms(6_500, excuse);
        assert_eq!(history.check().count(Verdict::Lost), 0);
    }
}
