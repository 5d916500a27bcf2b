//! Checks that a parsed batch line survives a round trip through the encoder.
#![no_main]

use fanfare_protocol::json::draft;
use fanfare_protocol::limit::Limits;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let limits = Limits::default();
    if let Ok(read) = draft::of_line(data, &limits) {
        let mut again = Vec::new();
        draft::put_line(&mut again, &read);
        let same = draft::of_line(&again, &limits).is_ok_and(|same| same == read);
        assert!(same, "{}", again.escape_ascii());
    }
});
