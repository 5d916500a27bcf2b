use super::*;

#[test]
fn a_chunk_is_the_same_however_it_is_made() {
    for bytes in [&b"x"[..], &[b'y'; 15], &[b'z'; 16], &[b'!'; 70_000]] {
        let mut out = Vec::new();
        put(&mut out, bytes);
        assert_eq!(of(|out| out.extend_from_slice(bytes)), out);
    }
    assert_eq!(of(|out| out.extend_from_slice(b"hello")), "5\r\nhello\r\n");
    assert!(of(|_| {}).is_empty());
}
