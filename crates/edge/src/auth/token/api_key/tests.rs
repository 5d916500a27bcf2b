use fanfare_host::SystemRng;

use super::*;

#[test]
fn a_key_is_recognized_by_its_text_alone() {
    let (text, digest) = new_key(&SystemRng);
    assert_eq!((text.len(), key_digest(&text)), (47, Some(digest)));
    assert!(looks_like_key(&text) && !looks_like_key("ffk_anna"));
    assert_ne!(new_key(&SystemRng).0, text);
    assert_ne!(key_digest(&text.to_lowercase()), Some(digest));
    assert_eq!(key_digest("eyJhbGciOiJIUzI1NiJ9.e30.x"), None);
}

#[test]
fn the_digest_is_sha_256() {
    // The test vector is from FIPS 180-2.
    let KeyDigest(digest) = digest_of("abc");
    assert_eq!(digest[..4], [0xba, 0x78, 0x16, 0xbf]);
    assert_eq!(digest[28..], [0xf2, 0x00, 0x15, 0xad]);
}
