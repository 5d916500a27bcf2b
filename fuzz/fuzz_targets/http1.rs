//! Checks that the HTTP/1.1 fast path and hyper serve the same bytes in the same way.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    fanfare_http::compare_with_hyper(data);
});
