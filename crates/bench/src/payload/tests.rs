use super::*;

const LABEL: Label = Label {
    run_id: 0xbeef,
    lane: 3,
    topic: 70_000,
    n: 12_345,
    due: Duration::from_micros(1_234_567),
};

#[test]
fn a_label_round_trips_at_any_payload_size() {
    for size in [MIN_PAYLOAD_BYTES, 128, 4_096] {
        let (payload, digest) = LABEL.payload(size);
        assert_eq!(payload.len(), size);
        assert_eq!(Label::read(&payload, 0xbeef), Read::Intact(LABEL, digest));
    }
    assert_eq!(LABEL.payload(0).0.len(), MIN_PAYLOAD_BYTES);
}

#[test]
fn one_changed_byte_is_detected() {
    let (payload, _) = LABEL.payload(128);
    for at in 10..payload.len() {
        let mut changed = payload.to_vec();
        changed[at] ^= 1;
        assert_eq!(Label::read(&changed, 0xbeef), Read::Corrupt, "byte {at}");
    }
    assert_eq!(Label::read(&payload[..40], 0xbeef), Read::Corrupt);
}

#[test]
fn a_payload_from_another_run_is_foreign() {
    let (payload, _) = LABEL.payload(128);
    assert_eq!(Label::read(&payload, 1), Read::Foreign);
    assert_eq!(Label::read(b"hello", 0xbeef), Read::Foreign);
    assert_eq!(Label::read(b"", 0xbeef), Read::Foreign);
}
