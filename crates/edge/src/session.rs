//! Sessions: long-lived subscriptions of one client.
//!
//! A session has two halves. Delivery is on the path of every message, and runs under a small lock
//! in whichever task has something to send. Control is an actor that handles [`Command`]s and has
//! no task while it is idle. Both send to the transport through its [`Wire`].

mod actor;
pub(crate) mod attach;
mod backpressure;
mod command;
pub(crate) mod common;
mod control;
pub(crate) mod delivery;
mod event;
mod handle;
mod local;
mod locked;
mod mailbox;
mod messages;
mod opening;
pub(crate) mod pager;
mod patterns;
mod prepare;
pub(crate) mod registry;
pub(crate) mod sink;
mod stats;
mod subscribe;
mod wire;

pub use crate::relay::{Filter, RunKeys};
pub use actor::Options;
pub use attach::TopicStart;
pub use command::{BadCommand, Command, Hello};
pub use control::Control;
pub use delivery::Pumped;
pub use event::{Event, Welcome};
pub use handle::{Session, SessionHandle};
pub use local::{Census, LocalSession};
pub use prepare::{Prepared, Start};
pub use registry::Roster;
pub(crate) use stats::SessionStats;
pub(crate) use subscribe::subscribe;
pub use subscribe::{Mode, Precedence, SubscribeRequest};
pub use wire::{AtEnd, Flush, Target, Wire};
