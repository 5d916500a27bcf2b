//! Checks that a parsed WebSocket client frame survives a round trip through the encoder.
#![no_main]

use fanfare_protocol::json::client_frame::ClientFrame;
use fanfare_protocol::limit::Limits;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let limits = Limits::default();
    if let Ok(frame) = ClientFrame::read(data, &limits) {
        let mut again = Vec::new();
        frame.put(&mut again);
        let read = ClientFrame::read(&again, &limits);
        let same = read.is_ok_and(|read| read == frame);
        assert!(same, "{}", again.escape_ascii());
    }
});
