//! Fuzzes the decoding of messages between nodes, and of the header that names a caller's cluster.
#![no_main]

use fanfare_rpc::callback::Callback;
use http::{HeaderMap, HeaderName, HeaderValue};

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    fanfare_rpc::fuzzing::read(data);
    if let Ok(value) = HeaderValue::from_bytes(data) {
        let header = (HeaderName::from_static("fanfare-callback"), value);
        drop(Callback::of(&HeaderMap::from_iter([header])));
    }
});
