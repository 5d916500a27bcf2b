//! Mercure's queries, forms, claims, selectors, subscription paths and stored updates.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    fanfare_gateway::mercure::fuzz(data);
});
