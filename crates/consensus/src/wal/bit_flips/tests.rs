use bytes::Bytes;

use super::super::record::Record;
use super::*;

fn records() -> Vec<u8> {
    let mut bytes = Vec::new();
    for (index, payload) in [&b"first"[..], &[7; 300], b""].into_iter().enumerate() {
        let record = Record::entry(7, index as u64, 1, Bytes::copy_from_slice(payload));
        record.encode(9, 0xABCD, &mut bytes);
    }
    bytes
}

#[test]
fn every_flipped_bit_is_found() {
    let all = records();
    let one = &all[..HEAD + 5];
    for bit in 0..one.len() * 8 {
        let mut bad = one.to_vec();
        bad[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(corrected(&bad, 0xABCD).as_deref(), Some(one), "bit {bit}");
    }
}

#[test]
fn one_flipped_bit_per_record_is_corrected_but_two_are_not() {
    let all = records();
    let mut bad = all.clone();
    let places = [20, HEAD + 5 + 200, HEAD + 5 + HEAD + 300 + 1];
    for at in places {
        bad[at] ^= 0x10;
    }
    let found = flips(&bad, 0xABCD).unwrap();
    assert_eq!(found, places.map(|at| (at, all[at])));
    bad[30] ^= 1;
    assert_eq!(flips(&bad, 0xABCD), None);
    assert_eq!(flips(&[0xFF; 200], 0xABCD), None);
}
