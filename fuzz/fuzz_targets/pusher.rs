//! The frames of Pusher clients, and the queries and bodies of Pusher's HTTP API.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    fanfare_gateway::pusher::fuzz(data);
});
