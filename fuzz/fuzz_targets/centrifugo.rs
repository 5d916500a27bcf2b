//! The JSON and Protobuf commands of Centrifugo clients, their claims, and the server API's bodies.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    fanfare_gateway::centrifugo::fuzz(data);
});
