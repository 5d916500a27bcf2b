use super::*;

#[test]
fn a_minority_is_reported_although_the_deciding_report_is_late() {
    let mut rounds = Rounds::default();
    let since = [true, true, true, false, false].map(|split| rounds.add(split));
    assert_eq!(since, [None, None, None, Some(0), Some(1)]);
}
