//! Verifies the observations of a run against the contract.
//!
//! The checker knows nothing about the implementation. It reads what clients observed and what
//! nodes dumped, and reports each violation as a [`Verdict`]. A *slot* is a position in a topic,
//! and a *draft* is a message that a client tries to publish.

mod action;
mod contract;
mod delivery;
mod drafts;
mod finals;
mod gaps;
mod keys;
mod merge;
mod observation;
mod order;
mod presence;
mod reading;
mod roll;
mod run;
mod slots;
mod verdict;
mod watch;

pub use action::{Action, Removal, Value};
pub use contract::{ContractChecker, verify_dir};
pub use merge::ReadError;
pub use observation::{
    AckLevel, Event, Line, Position, PostedItem, Reached, Recorder, Row, SinceText, digest, hash,
};
pub use reading::{Finding, SubscriberState};
pub use roll::{Named, Parting, Roll, Trouble};
pub use run::{Quota, Rule, RunSettings};
pub use verdict::{
    EndCounts, IsolationCounts, PresenceCounts, ReaderCounts, Report, StateCounts, Verdict, Witness,
};
pub use watch::{OnlineChecker, StreamOrder};
