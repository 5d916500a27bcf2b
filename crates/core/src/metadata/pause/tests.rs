use super::*;

#[test]
fn requests_read_after_a_pause_are_as_old_as_the_pause() {
    let (backlog, second) = (Backlog::default(), Duration::from_secs(1));
    assert_eq!(backlog.age(500 * second), Duration::ZERO);
    backlog.record_tick(500 * second);
    assert_eq!(backlog.age(500 * second + MS * 100), Duration::ZERO);
    // The age applies before the first tick after the pause, and for a while after it.
    assert_eq!(backlog.age(650 * second), 150 * second);
    backlog.record_tick(650 * second);
    let mut tick_at = 650 * second;
    while tick_at < 655 * second {
        tick_at += Pauses::TICK_INTERVAL;
        backlog.record_tick(tick_at);
    }
    assert_eq!(backlog.age(tick_at), 150 * second);
    while tick_at < 660 * second {
        tick_at += Pauses::TICK_INTERVAL;
        backlog.record_tick(tick_at);
    }
    assert_eq!(backlog.age(tick_at), Duration::ZERO);
}

const MS: Duration = Duration::from_millis(1);

/// Runs ticks that are late by the given milliseconds. Returns the total pause and the reports.
fn run(late: impl Iterator<Item = u32>) -> (Duration, Vec<PauseWarning>) {
    let (mut pauses, mut now) = (Pauses::default(), Duration::ZERO);
    let (mut all, mut warnings) = (Duration::ZERO, Vec::new());
    for late in late {
        let due = now + Pauses::TICK_INTERVAL;
        now = due + MS * late;
        let Pause { duration, warning } = pauses.record_tick(due, now);
        all += duration;
        warnings.extend(warning);
    }
    (all, warnings)
}

#[test]
fn a_long_pause_is_reported_with_its_length() {
    let warnings = vec![PauseWarning::Once(MS * 3_000)];
    assert_eq!(run([1, 3_000, 0].into_iter()), (MS * 3_000, warnings));
}

#[test]
fn repeated_pauses_do_not_flood_the_log() {
    let (_, warnings) = run([1_400, 0, 0].into_iter().cycle().take(210));
    let [
        PauseWarning::Once(_),
        PauseWarning::Repeatedly(paused, period),
        PauseWarning::Once(_),
        ..,
    ] = warnings[..]
    else {
        panic!("{warnings:?}");
    };
    assert!(paused > period / 2 && warnings.len() <= 5, "{warnings:?}");
}

#[test]
fn a_throttled_process_is_reported_once_a_minute() {
    let (all, warnings) = run([0, 30, 60, 90].into_iter().cycle().take(1_000));
    assert_eq!(all, MS * 150 * 250);
    assert!(
        matches!(
            warnings[..],
            [PauseWarning::Repeatedly(..), PauseWarning::Repeatedly(..)]
        ),
        "{warnings:?}"
    );
}

#[test]
fn a_busy_machine_is_not_reported() {
    assert_eq!(run((0..5_000).map(|n| n % 40)), (Duration::ZERO, vec![]));
    let now_and_then = (0..5_000).map(|n| if n % 50 == 0 { 80 } else { 0 });
    assert_eq!(run(now_and_then), (MS * 8_000, vec![]));
}

#[test]
fn recent_pauses_are_summarized() {
    let (mut pause_stats, mut now) = (PauseStats::default(), Duration::ZERO);
    let mut warnings = Vec::new();
    for late in [450; 40].into_iter().chain([0; 120]) {
        now += Pauses::TICK_INTERVAL + MS * late;
        warnings.extend(pause_stats.record_tick(MS * late, now));
    }
    let [Some(summary), Some(_), None] = warnings[..] else {
        panic!("{warnings:?}");
    };
    assert!(summary.paused > summary.period / 2, "{summary:?}");
    // It was paused for 450 of every 550 ms, and a request in a pause waits half of it.
    let wait = summary.wait.as_millis();
    assert!((180..190).contains(&wait), "{summary:?}");
}

#[test]
fn only_an_idle_node_without_a_recent_pause_ticks_less_often() {
    let (mut pauses, ms) = (Pauses::default(), Duration::from_millis);
    let mut interval =
        |now, used: Option<u64>| pauses.next_interval(ms(now), used.map(ms)).as_millis();
    assert_eq!(interval(0, Some(500)), 100);
    assert_eq!(interval(100, Some(501)), 250);
    assert_eq!(interval(350, Some(550)), 100);
    assert_eq!(interval(450, None), 100);
    pauses.next_interval(ms(500), Some(ms(550)));
    pauses.record_tick(ms(600), ms(700));
    assert_eq!(pauses.next_interval(ms(700), Some(ms(550))), ms(100));
}
