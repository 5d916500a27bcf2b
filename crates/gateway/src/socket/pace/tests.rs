use super::*;

fn at(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

#[test]
fn a_page_may_change_all_its_topics_at_once() {
    let mut pace = Pace::default();
    for _ in 0..2_000 {
        assert_eq!(pace.count(at(500), 1), PaceVerdict::Fine);
    }
    assert_eq!(
        pace.count(at(500), 1),
        PaceVerdict::Refused { again: false }
    );
    assert_eq!(pace.count(at(505), 1), PaceVerdict::Fine);
}

#[test]
fn a_flood_ends_the_session_but_a_client_that_slows_down_stays() {
    let mut flood = Pace::default();
    for n in 0..100_000 {
        let is_over = flood.count(at(70_000), 1) == PaceVerdict::Over;
        assert_eq!(is_over, n >= 6_000, "{n}");
    }

    let mut now_and_then = Pace::default();
    for minute in 1..10 {
        for _ in 0..2_100 {
            let verdict = now_and_then.count(at(minute * 70_000), 1);
            assert_ne!(verdict, PaceVerdict::Over);
        }
    }
}
