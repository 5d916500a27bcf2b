//! Fuzzes the parsing of positions and cursors, including cursors that are given a valid checksum.
#![no_main]

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use fanfare_core::cursor::Cursor;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let mut whole = data.to_vec();
    whole.extend(crc32c::crc32c(data).to_be_bytes());
    let text = String::from_utf8_lossy(data);
    for text in [text.into_owned(), URL_SAFE_NO_PAD.encode(whole)] {
        if let Ok(cursor) = text.parse::<Cursor>() {
            let again = cursor.to_string().parse();
            assert!(again.is_ok_and(|again: Cursor| again == cursor), "{text}");
        }
    }
});
