//! Fuzzes the decoding of messages between nodes.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fanfare_rpc::fuzzing::read(data));
