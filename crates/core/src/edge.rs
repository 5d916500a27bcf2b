//! The state machines of an edge: sessions, subscriptions, relays and publish streams.

pub mod activity;
pub mod admission;
pub mod bookmark;
pub mod holds;
pub mod keeper;
pub mod long_tag;
pub mod measurement;
pub mod overload;
pub mod pattern;
pub mod publishing;
pub mod relay;
pub mod session;
pub mod subscription;
pub mod validity;
