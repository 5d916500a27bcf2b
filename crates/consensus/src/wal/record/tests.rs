use super::*;

#[test]
fn a_record_round_trips_and_any_flipped_bit_is_detected() {
    let record = Record::entry(7, 42, 1, Bytes::from_static(b"hello"));
    let mut bytes = Vec::new();
    record.encode(9, 0xABCD, &mut bytes);
    let found = decode(&bytes, 0xABCD).unwrap();
    assert_eq!(
        (found.kind, found.form, found.replica),
        (RecordKind::Entry, 1, 9)
    );
    assert_eq!(
        (found.term, found.index, found.payload),
        (7, 42, &b"hello"[..])
    );
    assert_eq!(found.size(), record.size());
    assert_eq!(decode(&bytes, 0xABCE), None);
    for bit in 0..bytes.len() * 8 {
        let mut flipped = bytes.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(decode(&flipped, 0xABCD), None, "bit {bit}");
    }
}

#[test]
fn a_mark_is_found_in_garbage_and_a_payload_cannot_imitate_one() {
    let mark = Record::new(RecordKind::Mark, 3, 4096);
    let mut bytes = vec![0xFF; 13];
    mark.encode(0, 1, &mut bytes);
    mark.encode(0, 2, &mut bytes);
    bytes.extend_from_slice(&[7; 5]);
    assert_eq!(marks(&bytes, 1).collect::<Vec<_>>(), vec![(13, (3, 4096))]);
}
