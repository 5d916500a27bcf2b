use super::*;

#[test]
fn the_oldest_waiting_read_counts_until_it_starts_or_is_cancelled() {
    let (waiting, at) = (WaitingReads::default(), Duration::from_millis);
    assert_eq!(waiting.longest_wait(at(5)), Duration::ZERO);
    let (first, second) = (waiting.add(at(10)), waiting.add(at(30)));
    assert_eq!(waiting.longest_wait(at(50)), at(40));
    drop(first);
    assert_eq!(waiting.longest_wait(at(50)), at(20));
    drop(second);
    assert_eq!(waiting.longest_wait(at(50)), Duration::ZERO);
}
