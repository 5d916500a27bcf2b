//! Stories of readers, on each transport.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "a test panics at whatever it does not expect"
)]

mod again;
mod burst;
mod client;
mod crowd;
mod grpc;
mod outside;
mod places;
mod poll;
mod pulse;
mod relay;
mod short;
mod sse;
mod starts;
mod tail;
mod together;
mod ws;
