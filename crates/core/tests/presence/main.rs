//! Presence as values: nodes and a leader with the time in the test's hand. `stories` shows each rule once, `limits` what
//! happens at each bound, and `random` that any claims, in any cuts, under any leaders, fold to who is really here.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod limits;
mod random;
mod rejoin;
mod stories;
mod world;
