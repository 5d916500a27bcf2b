use super::*;

/// Sends 160 batches, which have `joined` items if the sender waits. Returns how often it did.
fn waits(coalescing: &mut Coalescing, joined: usize) -> usize {
    let mut send = || {
        let waits = coalescing.should_wait();
        coalescing.record(if waits { joined } else { 1 });
        waits
    };
    (0..160).filter(|_| send()).count()
}

#[test]
fn a_sender_waits_only_while_that_forms_batches() {
    let mut coalescing = Coalescing::default();
    assert_eq!(waits(&mut coalescing, 5), 160);
    assert!(waits(&mut coalescing, 1) < 16);
    coalescing.record(1);
    assert!(waits(&mut coalescing, 5) >= 144, "it notices the new load");
}
