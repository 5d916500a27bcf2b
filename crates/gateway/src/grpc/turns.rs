//! Makes publish streams with a backlog take turns.
//!
//! Tokio gives each ready task the same share. Many streams that always have another message would
//! take the CPU time that the accepted messages and the heartbeats need.

use std::sync::Arc;

use tokio::sync::Semaphore;

/// A stream's turn ends after this many messages that did not succeed at once.
const MESSAGES_PER_TURN: usize = 24;
/// At most this many streams are scheduled for their next turn. The others wait outside Tokio's run
/// queue, so that their number does not add to the delay of the raft tasks.
const SCHEDULED_STREAMS: usize = 96;

/// One stream's place among those of a node. Each stream has a clone.
#[derive(Clone)]
pub(super) struct Turns {
    scheduled: Arc<Semaphore>,
    messages: usize,
}

impl Turns {
    pub(super) fn new() -> Self {
        Self {
            scheduled: Arc::new(Semaphore::new(SCHEDULED_STREAMS)),
            messages: 0,
        }
    }

    /// Counts a message, and waits for the next turn if it was the last of this one.
    pub(super) async fn count(&mut self) {
        self.messages += 1;
        if self.messages == MESSAGES_PER_TURN {
            self.messages = 0;
            let _scheduled = self.scheduled.acquire().await;
            tokio::task::yield_now().await;
        }
    }

    /// Records that the stream has no backlog.
    pub(super) fn caught_up(&mut self) {
        self.messages = 0;
    }
}

#[cfg(test)]
mod tests;
