use super::*;

#[test]
fn a_released_slot_can_be_taken_again() {
    let slots = Slots::new(2);
    let first = slots.take(&"anna").unwrap();
    let second = slots.take(&"anna").unwrap();
    assert_eq!(slots.take(&"anna").unwrap_err(), Full(2));
    assert!(slots.take(&"bert").unwrap().is_some());
    drop(first);
    drop(slots.take(&"anna").unwrap());
    drop(second);
    assert!(slots.rows.lock().is_empty());
    assert!(Slots::new(0).take(&"anna").unwrap().is_none());
}
