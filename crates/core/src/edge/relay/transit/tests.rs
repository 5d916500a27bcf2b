use super::*;

const MS: Duration = Duration::from_millis(1);

#[test]
fn the_delay_is_relative_to_the_fastest_transit() {
    // The other clock is an hour ahead.
    let ahead = Duration::from_secs(3_600);
    let mut transit = DelayEstimator::default();
    let mut took = |sent: u32, came: u32| transit.took(ahead + MS * sent, MS * came);
    assert_eq!(took(0, 2), Duration::ZERO, "nothing to compare with");
    assert_eq!(took(1_000, 1_301), MS * 299);
    assert_eq!(took(2_000, 2_001), Duration::ZERO, "quicker");
    assert_eq!(took(3_000, 3_301), MS * 300);
}

#[test]
fn a_lasting_delay_becomes_the_baseline_after_two_minutes() {
    let mut transit = DelayEstimator::default();
    let mut late = Vec::new();
    for second in 0..300 {
        let sent = Duration::from_secs(second);
        let way = if second < 30 { MS } else { MS * 50 };
        late.push(transit.took(sent, sent + way));
    }
    assert_eq!(late[31], MS * 49);
    assert_eq!(late[100], MS * 49);
    assert_eq!(late[299], Duration::ZERO);
}
