//! The limits of the log, and how it counts repeats.

use super::*;

fn record(log: &mut ActivityLog, subject: &str, kind: TraceKind, wall_ms: u64) {
    record_with_key(log, subject, kind, None, wall_ms);
}

/// Traces a poll of one topic, and returns true if that added events.
fn poll(log: &mut ActivityLog, key: u64, wall_ms: u64) -> bool {
    let is_new = !log.repeat_poll("poller", key, wall_ms);
    if is_new {
        record_with_key(log, "poller", TraceKind::Connected, Some(key), wall_ms);
        record(log, "poller", TraceKind::Subscribed, wall_ms);
    }
    is_new
}

fn record_with_key(
    log: &mut ActivityLog,
    subject: &str,
    kind: TraceKind,
    key: Option<u64>,
    wall_ms: u64,
) {
    let origin = Origin {
        subject: subject.into(),
        session: None,
        transport: "poll",
        address: None,
        client: None,
    };
    log.record(
        &Arc::new(origin),
        Activity {
            kind,
            key,
            ..Activity::default()
        },
        wall_ms,
    );
}

fn page(log: &ActivityLog, subject: &str) -> TracePage {
    log.page(NodeId(1), subject, 0)
}

#[test]
fn a_busy_subject_displaces_only_its_own_events() {
    let mut log = ActivityLog::new(64 << 10, 1);
    record(&mut log, "quiet", TraceKind::Connected, 2);
    for time in 3..2_000 {
        record(&mut log, "busy", TraceKind::Connected, time);
    }
    let (quiet, busy) = (page(&log, "quiet"), page(&log, "busy"));
    assert_eq!((quiet.events.len(), quiet.since_ms), (1, 1));
    assert!(busy.since_ms > 1_900);
    assert_eq!(busy.events[0].time_ms, busy.since_ms + 1);
}

#[test]
fn a_full_log_drops_the_oldest_events_and_says_how_far_back_it_reaches() {
    let mut log = ActivityLog::new(64 << 10, 0);
    for time in 1..1_000 {
        record(&mut log, &time.to_string(), TraceKind::Connected, time);
    }
    let since = page(&log, "unknown").since_ms;
    assert!(page(&log, &since.to_string()).events.is_empty());
    assert_eq!(page(&log, &(since + 1).to_string()).events.len(), 1);
    assert!(log.bytes <= log.limit && log.subjects.len() < 200);
}

#[test]
fn a_full_log_keeps_the_last_poll_of_a_client_that_began_long_ago() {
    let mut log = ActivityLog::new(64 << 10, 0);
    for time in 1..1_000 {
        poll(&mut log, 7, time);
        let events = page(&log, "poller").events;
        assert!(
            events
                .iter()
                .any(|event| event.kind == TraceKind::Subscribed)
        );
        record(&mut log, &time.to_string(), TraceKind::Connected, time);
        let events = page(&log, "poller").events;
        assert!(events.iter().any(|event| event.last_ms == time));
    }
}

#[test]
fn pollers_that_share_a_subject_do_not_displace_each_other_with_every_poll() {
    let mut log = ActivityLog::new(16 << 20, 0);
    let round =
        |log: &mut ActivityLog, time| (0..2_000).filter(|key| poll(log, *key, time)).count();
    assert_eq!(round(&mut log, 1), MAX_EVENTS / 2 + 1);
    assert_eq!(round(&mut log, 2), 0);
    let trace = page(&log, "poller");
    assert_eq!((trace.events[0].count, trace.since_ms), (2, 2));

    assert!(round(&mut log, 1 + MIN_TURNOVER_MS) > 0);
    assert_eq!(log.keys.len(), MAX_EVENTS / 2);
}

#[test]
fn repeats_are_counted_until_a_pause_or_a_refusal() {
    let mut log = ActivityLog::new(64 << 10, 0);
    let key = 7;
    record_with_key(&mut log, "user", TraceKind::Connected, Some(key), 1);
    assert!(log.repeat("user", key, 5));
    assert!(!log.repeat("user", key, 6 + REPEAT_WINDOW_MS));
    let first = page(&log, "user");
    assert_eq!((first.events[0].count, first.events[0].last_ms), (2, 5));

    record(&mut log, "user", TraceKind::Refused, 7);
    assert!(!log.repeat("user", key, 8));
    assert_eq!(log.page(NodeId(1), "user", first.next).events.len(), 1);
}
