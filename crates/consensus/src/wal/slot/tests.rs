use super::*;

#[test]
fn an_entry_takes_24_bytes() {
    assert_eq!(size_of::<Slot>(), 24);
}
