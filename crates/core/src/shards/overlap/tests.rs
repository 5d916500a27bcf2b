//! Tests of when small appends use their group's own stream.

use super::*;

#[test]
fn appends_use_the_stream_for_a_while_after_an_overlap() {
    let mut overlap = Overlap::default();
    assert!(!overlap.should_stream(false, false));
    overlap.on_overlap();
    let streamed = (0..100).filter(|_| overlap.should_stream(false, false));
    assert_eq!(streamed.count(), Overlap::MEMORY as usize);
}

#[test]
fn a_spare_follower_and_a_busy_cpu_get_batched_appends() {
    let mut overlap = Overlap::default();
    overlap.on_overlap();
    assert!(!overlap.should_stream(true, false));
    assert!(!overlap.should_stream(false, true));
    assert!(
        !overlap.should_stream(false, false),
        "the busy CPU has caused that overlap"
    );
}
