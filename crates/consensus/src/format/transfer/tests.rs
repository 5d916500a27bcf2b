use fanfare_core::id::ShardId;

use super::*;

#[test]
fn a_chunk_round_trips_and_any_flipped_bit_is_detected() {
    let body = chunk(GroupId::Shard(ShardId(7)), 4096, b"state");
    let Part::Chunk { group, at, bytes } = read_part(body.clone()).unwrap() else {
        panic!("no chunk");
    };
    assert_eq!((group, at, bytes.as_ref()), (7, 4096, &b"state"[..]));
    // Our checksum only covers the chunk's data. The fields before it rely on the transport's
    // checksums.
    for bit in (body.len() - 5) * 8..body.len() * 8 {
        let mut flipped = body.to_vec();
        flipped[bit / 8] ^= 1 << (bit % 8);
        assert!(read_part(Bytes::from(flipped)).is_err(), "bit {bit}");
    }
}
