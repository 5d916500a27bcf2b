use super::*;

#[test]
fn a_node_detects_a_copy_of_itself_but_not_its_own_heartbeat() {
    let at = Duration::from_secs;
    let duplicate_names = DuplicateNodeDetector::default();
    duplicate_names.record_request(at(1));
    duplicate_names.was_own();
    assert_eq!(duplicate_names.count(at(9)), 0);
    // A copy restarts every 15 s, and sends several requests each time.
    for second in [20, 21, 35, 36] {
        duplicate_names.record_request(at(second));
    }
    assert_eq!(duplicate_names.count(at(40)), 2);
    assert_eq!(duplicate_names.count(at(90)), 2);
}
