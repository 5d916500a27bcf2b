use super::*;

const SECONDS: fn(u64) -> Duration = Duration::from_secs;

/// Refuses a publish at each of these seconds.
fn refuse(watch: &mut LastingRefusals, seconds: impl IntoIterator<Item = u64>) {
    for second in seconds {
        watch.observe(
            SECONDS(second),
            Request::Publish,
            refusals::no_quorum(false),
        );
    }
}

#[test]
fn the_refusals_of_two_elections_are_not_lasting() {
    let mut watch = LastingRefusals::default();
    refuse(&mut watch, [0, 1, 2, 3]);
    assert_eq!(watch.report(SECONDS(61)), []);
    refuse(&mut watch, [70, 71, 72]);
    assert_eq!(watch.report(SECONDS(72)), []);
}

#[test]
fn users_who_reach_their_rate_limit_now_and_then_are_not_reported() {
    let mut watch = LastingRefusals::default();
    for second in (0..300).step_by(20) {
        let refusal = Refusal::for_publish(Code::RateLimited, "too many messages");
        watch.observe(SECONDS(second), Request::Publish, refusal);
    }
    assert_eq!(watch.report(SECONDS(300)), []);
}

#[test]
fn a_rare_publisher_that_is_always_refused_is_reported_until_the_refusals_end() {
    let mut watch = LastingRefusals::default();
    refuse(&mut watch, [0, 45, 90]);
    let [lasting] = &watch.report(SECONDS(149))[..] else {
        panic!("nothing is reported");
    };
    assert_eq!(
        (lasting.code, lasting.lasted),
        (Code::NoQuorum, SECONDS(90))
    );
    assert_eq!(watch.report(SECONDS(150)), []);
}

#[test]
fn the_full_values_of_a_shard_concern_the_operator_but_not_those_of_one_topic() {
    let of_values = |code| Refusal::for_publish(code, "full").field("set");
    assert_eq!(remedy(&of_values(Code::LimitExceeded)), None);
    let advice = remedy(&of_values(Code::StorageFull)).unwrap();
    assert!(advice.contains("`unset`"), "{advice}");
}
