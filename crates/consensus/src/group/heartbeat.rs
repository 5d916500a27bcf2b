//! Drives a leader's heartbeats. All leaders on a node tick together, so that the transport can
//! batch their heartbeats.

use std::time::Duration;

use fanfare_host::Clock;
use tokio::sync::watch;

use crate::machine::Raft;
use crate::{Role, StateMachine};

/// Ticks at each multiple of `period` on the node's clock while the replica leads. Returns once it
/// has stopped.
pub(super) async fn run<M: StateMachine>(
    raft: &Raft<M>,
    mut role: watch::Receiver<Role>,
    clock: &dyn Clock,
    period: Duration,
) {
    while role.wait_for(|role| role.leads).await.is_ok() {
        let now = clock.now();
        let into_period = now.as_nanos() % period.as_nanos();
        let into_period = Duration::from_nanos(u64::try_from(into_period).unwrap_or(0));
        clock.sleep_until(now - into_period + period).await;
        // A tick also starts an election that is due, which would skip a follower's grace period.
        if role.borrow().leads && raft.trigger().tick().await.is_err() {
            return;
        }
    }
}
