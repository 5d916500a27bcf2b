//! Drives a leader's heartbeats, and its silences after it has lost its majority. All leaders on a
//! node tick together, so that the transport can batch their heartbeats.
//!
//! Heartbeats are most of the work of an idle node. So a leader leaves out every other tick while all its
//! followers respond quickly, and sends on every tick as soon as one does not.

use std::time::Duration;

use fanfare_host::Clock;
use futures_util::future::OptionFuture;
use openraft::type_config::async_runtime::watch::WatchReceiver as _;
use openraft::{Instant as _, RaftMetrics};
use openraft_rt_tokio::TokioInstant;
use tokio::sync::watch;

use super::GroupConfig;
use super::watch::is_only_voter;
use crate::machine::Raft;
use crate::network::RoundTrips;
use crate::raft_types::Types;
use crate::silence::{Contact, Silence};
use crate::{Role, StateMachine};

/// A response is quick if it takes at most this part of a tick period, which is 50 ms by default. TCP then
/// resends a lost heartbeat well within the lease.
const QUICK_PART: u32 = 5;

/// Ticks at each multiple of the tick period on the node's clock while the replica leads, and
/// publishes its `contact`. Returns once the replica has stopped.
pub(super) async fn run<M: StateMachine>(
    raft: &Raft<M>,
    mut role: watch::Receiver<Role>,
    clock: &dyn Clock,
    config: &GroupConfig,
    round_trips: &RoundTrips,
    contact: watch::Sender<Contact>,
) {
    while let Ok(term) = role.wait_for(|role| role.leads).await.map(|role| role.term) {
        let has_ended = |role: &Role| !role.leads || role.term != term;
        tokio::select! { biased;
            // A tick also starts an election that is due, which would skip a follower's grace period.
            _ = role.wait_for(has_ended) => {}
            () = lead(raft, clock, config, round_trips, &contact) => return,
        }
        contact.send_replace(Contact::Expected);
    }
}

/// Ticks for one leadership. Returns only if the replica has stopped.
async fn lead<M: StateMachine>(
    raft: &Raft<M>,
    clock: &dyn Clock,
    config: &GroupConfig,
    round_trips: &RoundTrips,
    contact: &watch::Sender<Contact>,
) {
    let (began, period) = (TokioInstant::now(), config.tick_period());
    let mut silence = Silence::new(config.election_max, config.quorum_loss_probe, period);
    let (mut metrics, mut tick) = (raft.metrics(), clock.tick(period));
    let mut is_tick = false;
    loop {
        if is_tick {
            tick = clock.tick(period);
            let is_odd = (clock.now().as_nanos() / period.as_nanos()) % 2 == 1;
            let is_quick = round_trips.take() <= period / QUICK_PART;
            is_tick =
                !(is_odd && is_quick && have_all_acked::<M>(&metrics.borrow_watched(), period));
        }
        let now = began.elapsed();
        if let Some(sent) = acked_at::<M>(&metrics.borrow_and_update()) {
            silence.on_ack(sent.saturating_duration_since(began));
        }
        if is_tick {
            silence.on_heartbeat(now);
        }
        let (state, lasts) = silence.contact(now);
        contact.send_if_modified(|known| std::mem::replace(known, state) != state);
        if is_tick {
            if raft.trigger().tick().await.is_err() {
                return;
            }
            if is_removed::<M>(&metrics.borrow_watched()) {
                // If the replica has stopped, the next tick notices.
                raft.trigger().refresh_server_state(None, None).await.ok();
            }
        }
        is_tick = tokio::select! { biased;
            () = &mut tick => true,
            Some(()) = OptionFuture::from(lasts.map(|lasts| clock.sleep(lasts))) => false,
            // A late acknowledgement ends a silence at once.
            Ok(()) = metrics.changed(), if state != Contact::Expected => false,
        };
    }
}

/// Returns when the last request was sent that a majority has acknowledged.
fn acked_at<M: StateMachine>(metrics: &RaftMetrics<Types<M>>) -> Option<TokioInstant> {
    match is_only_voter(metrics) {
        true => Some(TokioInstant::now()),
        false => metrics.last_quorum_acked.map(|at| *at),
    }
}

/// Returns true if every follower has acknowledged a request that was sent at the previous tick or later.
fn have_all_acked<M: StateMachine>(metrics: &RaftMetrics<Types<M>>, period: Duration) -> bool {
    let mut followers = metrics
        .heartbeat
        .iter()
        .flatten()
        .filter(|(id, _)| **id != metrics.id);
    followers
        .all(|(_, sent)| sent.is_some_and(|sent| sent.elapsed() < period + period / QUICK_PART))
}

/// Returns true if the group has committed members that do not include this leader, which must then
/// step down. A leader never removes itself, but it may complete its predecessor's change.
/// That is so rare that it leaves the choice of a successor to an election.
fn is_removed<M: StateMachine>(metrics: &RaftMetrics<Types<M>>) -> bool {
    let members = metrics.membership_config.membership();
    members.get_node(&metrics.id).is_none()
        && metrics.committed_membership_config == metrics.membership_config
}
