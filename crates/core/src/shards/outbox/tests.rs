//! What happens to each kind of row, and when rounds and counts are due.

use std::time::Duration;

use super::*;
use crate::code::Code;
use crate::end::EndReason;
use crate::message::Draft;
use crate::receipt::Refusal;

const POLL: Duration = Duration::from_millis(100);
const SECOND: Duration = Duration::from_secs(1);

pub(super) fn row(seq: i64, topic: &str) -> Row {
    let columns = Columns {
        topic: topic.to_owned(),
        data: seq.to_string(),
        ..Columns::default()
    };
    let key = seq.unsigned_abs().into();
    Row {
        id: RowId { seq, key },
        columns: Some(Ok(columns)),
    }
}

fn census(waiting: u64, queued: u64) -> Census {
    Census {
        counts: Counts { waiting, failed: 0 },
        queued,
        ..Census::default()
    }
}

/// Returns the progress after one successful round.
fn running() -> Progress {
    let mut progress = Progress::default();
    progress.on_round(SECOND, SECOND, Ok(0), POLL);
    progress
}

fn fence() -> Fence {
    Fences::new(Generation(1)).begin(Term(3))
}

#[test]
fn only_rows_with_a_final_result_leave_the_queue() {
    let mut rows = vec![row(1, "a b")];
    rows.extend((2..=7).map(|seq| row(seq, "a")));
    rows[1].columns = None;
    let (round, drafts) = Round::new(fence(), rows, Some(Term(3)));
    let key = 3_u128.to_be_bytes();
    assert_eq!(drafts[0].outbox_row(), Some((key, fence())));
    let refused = |code| Err(Refusal::for_publish(code, "why"));
    let settlement = round.settle([
        Ok(()),
        refused(Code::PayloadTooLarge),
        refused(Code::NoQuorum),
        refused(Code::ExpectationFailed),
    ]);
    let (ids, disposals): (Vec<_>, Vec<_>) = settlement.rows.iter().cloned().unzip();
    assert_eq!(Vec::from_iter(ids.iter().map(|id| id.seq)), [1, 2, 3, 4]);
    assert!(matches!(&disposals[0], Disposal::Rejected(why) if why.starts_with("invalid_topic: ")));
    let large = Disposal::Rejected("payload_too_large: why".to_owned());
    assert_eq!(
        disposals[1..],
        [Disposal::Missing, Disposal::Published, large]
    );
    assert_eq!(settlement.error.as_deref(), Some("no_quorum: why"));

    let counts = |waiting, failed| Counts { waiting, failed };
    let mut progress = Progress::default();
    progress.on_count(SECOND, SECOND, Some(census(6, 6)));
    progress.on_settled(&settlement);
    assert_eq!(progress.counts(), counts(3, 2));
}

#[test]
fn rows_are_published_only_in_the_term_in_which_they_were_read() {
    for confirmed in [None, Some(Term(5))] {
        let (round, drafts) = Round::new(fence(), vec![row(1, "a")], confirmed);
        let settlement = round.settle([]);
        assert!(drafts.is_empty() && settlement.rows.is_empty() && settlement.error.is_some());
    }
}

/// Returns the draft of a row with these texts in `ends`, `set_name`, `unset_name` and `author`.
fn draft_of(texts: [&str; 4]) -> Result<Draft, Refusal> {
    let [ends, set_name, unset_name, author] = texts.map(|text| Some(text.to_owned()));
    let columns = Columns {
        topic: "a".to_owned(),
        data: "1".to_owned(),
        event: Some(String::new()),
        tags: vec![("shop".to_owned(), "7".to_owned())],
        ends,
        set_name,
        unset_name,
        author,
    };
    columns.into_draft(crate::message::Key::of_outbox([0; 16], fence()))
}

#[test]
fn an_empty_column_counts_as_none() {
    let draft = draft_of([""; 4]).unwrap();
    assert!(draft.content.meta.event.is_none());
    assert_eq!(draft.options().first_member(), None);
}

#[test]
fn a_row_can_end_its_topic_change_a_value_and_name_its_author() {
    let meta = |texts| draft_of(texts).unwrap().content.meta;
    assert_eq!(meta(["done", "", "", ""]).end(), Some(EndReason::Done));
    assert_eq!(meta(["", "", "x", ""]).unset().unwrap().as_str(), "x");
    let draft = draft_of(["", "x", "", "anna"]).unwrap();
    assert_eq!(draft.content.meta.set().unwrap().as_str(), "x");
    assert_eq!(draft.content.meta.tags.get("shop"), Some("7"));
    assert_eq!(draft.options().author.as_deref(), Some("anna"));
}

#[test]
fn the_error_of_a_row_names_its_column() {
    for (texts, code, column) in [
        (["over", "", "", ""], Code::InvalidArgument, "`ends`"),
        (["abandoned", "", "", ""], Code::Forbidden, "`ends`"),
        (["", "a b", "", ""], Code::InvalidArgument, "`set_name`"),
        (["", "x", "x", ""], Code::InvalidArgument, "`unset_name`"),
        (["", "", "", "$key"], Code::InvalidArgument, "`author`"),
    ] {
        let refusal = draft_of(texts).unwrap_err();
        assert_eq!(refusal.code, code);
        assert!(refusal.detail.starts_with(column), "{}", refusal.detail);
    }
}

#[test]
fn an_ended_topic_and_full_values_do_not_stop_later_rows_but_a_full_disk_does() {
    let rows = Vec::from_iter((1..=3).map(|seq| row(seq, "a")));
    let (round, _) = Round::new(fence(), rows, Some(Term(3)));
    let full = |detail: &str| Refusal::for_publish(Code::StorageFull, detail);
    let Settlement { rows, error } = round.settle([
        Err(Refusal::topic_ended(EndReason::Stopped)),
        Err(full("values").field("set")),
        Err(full("disk")),
    ]);
    let [
        (_, Disposal::Rejected(ended)),
        (_, Disposal::Rejected(values)),
    ] = &rows[..]
    else {
        panic!("{rows:?}");
    };
    assert!(ended.starts_with("topic_ended: "), "{ended}");
    assert_eq!(values, "storage_full: values");
    assert_eq!(error.as_deref(), Some("storage_full: disk"));
}

#[test]
fn failures_back_off_and_are_reported_after_a_minute() {
    let mut progress = Progress::default();
    assert_eq!(progress.state(), None);
    let fail = |at| progress.on_round(SECOND * at, SECOND * at, Err(format!("error {at}")), POLL);
    let waits = [0, 1, 3, 7, 12].map(fail);
    assert_eq!(waits.map(|wait| wait.as_secs()), [1, 2, 4, 5, 5]);
    assert_eq!(progress.remark(SECOND * 59), None);
    let now = SECOND * 60;
    assert_eq!(
        progress.remark(now).unwrap(),
        "the outbox is failing: error 12"
    );
    assert_eq!(progress.on_round(now, now, Ok(1), POLL), Duration::ZERO);
    assert_eq!(progress.on_round(now, now, Ok(0), POLL), POLL);
    assert_eq!(progress.state(), Some(Ok(())));
    assert_eq!(
        progress.on_round(now, now, Err(String::new()), POLL),
        SECOND
    );
    assert_eq!(progress.remark(now), None);
}

#[test]
fn rounds_shrink_until_they_fit_their_time_limit_and_grow_again() {
    let (mut progress, mut now) = (Progress::default(), Duration::ZERO);
    let mut run = |per_row: Duration, rounds: usize| {
        let mut published = 0;
        for _ in 0..rounds {
            let (began, rows) = (now, progress.round_size());
            let needed = per_row * u32::try_from(rows).unwrap();
            now += needed.min(SECOND * 10);
            let result = (needed < SECOND * 10).then_some(rows);
            published += result.unwrap_or(0);
            progress.on_round(began, now, result.ok_or_else(String::new), POLL);
        }
        published
    };
    assert_eq!(run(SECOND / 10, 3), 62);
    assert!(run(SECOND / 10, 20) > 800);
    assert!(run(SECOND * 9, 10) > 0);
    run(Duration::ZERO, 10);
    assert_eq!(run(Duration::ZERO, 1), MAX_ROWS);
}

#[test]
fn rows_without_an_entry_in_the_queue_are_reported_until_they_are_queued() {
    let mut progress = running();
    progress.on_count(SECOND, SECOND, Some(census(3, 4)));
    assert_eq!(
        (progress.state(), progress.remark(SECOND)),
        (Some(Ok(())), None)
    );
    for at in [2, 3] {
        progress.on_count(SECOND * at, SECOND * at, Some(census(3, 2)));
    }
    assert!(
        progress
            .state()
            .unwrap()
            .unwrap_err()
            .contains("queue them")
    );
    assert!(progress.remark(SECOND * 3).unwrap().contains("queue them"));
    assert_eq!(progress.oldest_age(SECOND * 12), SECOND * 10);
    // The other rows are published as fast as before.
    assert_eq!(
        progress.on_round(SECOND * 3, SECOND * 3, Ok(2), POLL),
        Duration::ZERO
    );
    progress.on_count(SECOND * 4, SECOND * 4, Some(census(1, 1)));
    assert_eq!(
        (progress.state(), progress.remark(SECOND * 99)),
        (Some(Ok(())), None)
    );
}

#[test]
fn a_backlog_is_reported_by_the_age_of_its_oldest_row() {
    let mut progress = running();
    // Ten rows arrive each second. The relay first keeps up, and then publishes only five.
    for at in 1..=1_000_u32 {
        let last = i64::from(at) * 10;
        progress.on_queue(SECOND * at, Some(last - 20..=last));
        assert!(progress.oldest_age(SECOND * at) <= SECOND * 2);
    }
    assert_eq!(progress.remark(SECOND * 1_000), None);
    for at in 1_001..=2_000_u32 {
        progress.on_queue(
            SECOND * at,
            Some(5_000 + i64::from(at) * 5..=i64::from(at) * 10),
        );
    }
    let now = SECOND * 2_000;
    let age = progress.oldest_age(now).as_secs();
    assert!((400..=500).contains(&age), "{age}");
    assert!(progress.remark(now).unwrap().contains("over a minute"));

    let mut restored = progress.clone();
    restored.on_queue(now, Some(1..=1));
    progress.on_queue(now, None);
    assert_eq!(
        [restored, progress].map(|one| one.remark(now)),
        [None, None]
    );
}

#[test]
fn a_slow_count_is_repeated_less_often() {
    let mut progress = Progress::default();
    progress.on_count(SECOND, SECOND, Some(Census::default()));
    assert!(!progress.is_count_due(SECOND) && progress.is_count_due(SECOND * 2));
    progress.on_count(SECOND * 2, SECOND * 4, None);
    assert!(!progress.is_count_due(SECOND * 43) && progress.is_count_due(SECOND * 44));
}

#[test]
fn a_round_repeats_what_waits_for_a_measurement_unless_other_rows_must_be_repeated_too() {
    let refused = |code| Refusal::for_publish(code, "why");
    let undecided = || Err(refused(Code::Overloaded).field("quota"));
    let full = Err(refused(Code::LimitExceeded).field("quota.bytes"));
    let mut results = vec![Ok(()), undecided(), full, undecided()];
    assert_eq!(Round::undecided(&results), [1, 3]);
    results[0] = Err(refused(Code::OutcomeUnknown));
    assert!(Round::undecided(&results).is_empty());
}
