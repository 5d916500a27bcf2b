//! Lets a test pause a membership change. The test arms a barrier, and the first node that reaches
//! it waits there until the test releases it.

use std::sync::Arc;

use anyhow::{Context as _, Result};
use fanfare_core::id::ShardId;
use fanfare_server::barrier::{Barrier, Barriers};
use fanfare_tests::wait;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::support::TIMEOUT;

/// Where a node was stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stop {
    /// The node's index.
    pub node: usize,
    pub barrier: Barrier,
    /// `None`: the metadata group.
    pub shard: Option<ShardId>,
}

/// The barrier at which to pause a node, for one shard or for any.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Armed {
    pub barrier: Barrier,
    pub shard: Option<ShardId>,
}

impl From<Barrier> for Armed {
    fn from(barrier: Barrier) -> Self {
        Self {
            barrier,
            shard: None,
        }
    }
}

/// Stops the first node that passes the armed barrier, until it is released.
#[derive(Default)]
pub struct BarrierControl {
    armed: Mutex<Option<Armed>>,
    stop: watch::Sender<Option<Stop>>,
}

impl BarrierControl {
    /// Returns the barriers for `nodes` nodes.
    pub fn barriers(self: &Arc<Self>, nodes: usize) -> Vec<Barriers> {
        let of = |node| {
            let stage = Arc::clone(self);
            Barriers::new(move |barrier, shard| {
                let stage = Arc::clone(&stage);
                async move {
                    let stop = Stop {
                        node,
                        barrier,
                        shard,
                    };
                    stage.pass(stop).await;
                }
            })
        };
        (0..nodes).map(of).collect()
    }

    async fn pass(&self, stop: Stop) {
        {
            let mut armed = self.armed.lock();
            let is_it = armed.is_some_and(|armed| {
                armed.barrier == stop.barrier
                    && (armed.shard.is_none() || armed.shard == stop.shard)
            });
            if !is_it {
                return;
            }
            *armed = None;
            self.stop.send_replace(Some(stop));
        }
        let mut stops = self.stop.subscribe();
        // An error means that the test is over.
        drop(stops.wait_for(|now| *now != Some(stop)).await);
    }

    /// Releases the paused node, and pauses the next node that reaches `next`.
    pub fn release_until(&self, next: Option<Armed>) {
        // The lock is held so that a node that reaches `next` right now is not released too.
        let mut armed = self.armed.lock();
        *armed = next;
        self.stop.send_replace(None);
    }

    /// Returns the paused node, if any.
    pub fn now(&self) -> Option<Stop> {
        *self.stop.borrow()
    }

    /// Waits until a node is paused.
    pub async fn stopped(&self) -> Result<Stop> {
        let mut stops = self.stop.subscribe();
        let stopped = stops.wait_for(Option::is_some);
        let stop = *wait::within("somebody to be stopped", TIMEOUT, stopped).await??;
        stop.context("no node reached the barrier")
    }
}
