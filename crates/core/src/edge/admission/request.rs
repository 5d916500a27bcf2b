//! Describes a piece of work that asks for a place in a window.

use std::time::Duration;

use super::Stage;
use super::flow::Flow;
use super::read_sizes::ReadKind;
use super::refusals::Wait;
use super::window::{Load, QUANTUM};

/// A session's first request may wait at least this long, even if the handshake has used up the 9 s of
/// [`Wait::Session`]. Both waits together stay below the 10 s after which clients give up.
const FIRST_REQUEST_WAIT: Duration = Duration::from_millis(750);

/// A request for a place.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    pub stage: Stage,
    pub flow: &'a Flow,
    pub load: Load,
    /// Set for a read, whose predicted size replaces `load`.
    pub read: Option<ReadKind>,
    /// The number of further messages that the same stream of publishes has ready.
    pub backlog: u64,
    /// True if the request may go ahead of waiting requests. A publish stream that has waited for a
    /// place gets this right for its next messages, up to a total weight of [`QUANTUM`].
    pub has_quantum: bool,
    pub wait: Wait,
    /// When the work arrived at the node, which decides its order within the flow.
    pub since: Duration,
    /// The request is refused if it still waits at this time, unless it has [`Wait::Admitted`].
    pub deadline: Duration,
}

impl<'a> Request<'a> {
    /// Creates the request of one small piece of work.
    pub fn new(stage: Stage, flow: &'a Flow, wait: Wait, since: Duration) -> Self {
        Self {
            stage,
            flow,
            load: Load::of(0),
            read: None,
            backlog: 0,
            has_quantum: false,
            wait,
            since,
            deadline: since + wait.limit(),
        }
    }

    /// Creates the request that admits a new connection's first piece of work. Its order in the
    /// queue and its deadline count from `since`, when the connection arrived.
    pub fn first_of_session(flow: &'a Flow, since: Duration, now: Duration) -> Self {
        let request = Self::new(Stage::Session, flow, Wait::Session, since);
        Self {
            deadline: request.deadline.max(now + FIRST_REQUEST_WAIT),
            ..request
        }
    }

    /// Returns the weight of the place that the request gets if it has to wait. The place also has
    /// room for further messages that the same publish stream has ready, up to [`QUANTUM`].
    pub fn quantum(&self) -> u64 {
        let all = self.load.weight.saturating_mul(1 + self.backlog);
        all.min(QUANTUM).max(self.load.weight)
    }
}
