use super::*;

#[test]
fn chunks_are_written_once_in_order_and_within_the_announced_size() {
    let mut load = Load::new(7, 10, Duration::ZERO);
    assert_eq!(load.place(None, 0, 3), Ok(Placed::At(0)));
    assert_eq!(load.place(None, 3, 2), Ok(Placed::At(3)));
    assert_eq!(load.place(Some(1), 5, 2), Ok(Placed::At(0)));
    assert_eq!(load.place(None, 3, 2), Ok(Placed::Repeated));
    for (position, length) in [(8, 1), (6, 2), (7, 0), (7, 4), (7, u64::MAX)] {
        let placed = load.place(Some(1), position, length);
        assert_eq!(placed, Err(BadChunk), "{length} at {position}");
    }
    assert_eq!(load.place(Some(1), 7, 3), Ok(Placed::At(2)));
}

#[test]
fn a_load_has_a_limited_number_of_files() {
    let mut load = Load::new(7, u64::MAX, Duration::ZERO);
    for file in 0..MAX_FILES {
        assert_eq!(load.place(Some(file), file, 1), Ok(Placed::At(0)));
    }
    assert_eq!(load.place(None, MAX_FILES, 1), Err(BadChunk));
}

#[test]
fn only_the_requests_of_its_own_command_keep_a_load() {
    let (mut load, now) = (Load::new(7, 10, Duration::ZERO), TAKEOVER_TIMEOUT);
    assert!(!load.touch(8, now));
    assert!(load.yields(now) && !load.is_abandoned(now));
    assert!(load.touch(7, now));
    assert!(!load.yields(now) && !load.is_abandoned(IDLE_TIMEOUT));
    assert!(load.is_abandoned(now + IDLE_TIMEOUT));
}
