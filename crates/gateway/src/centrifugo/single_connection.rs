//! Keeps only the newest connection of each user, on all nodes.
//!
//! A connection broadcasts its rank once, and each node closes the user's connection if that ranks
//! lower. All nodes compare alike, so one of two simultaneous connections stays. A claim costs a
//! node one lookup and causes no further message, and the queues of broadcasts are bounded. A node
//! that misses a claim keeps its connection.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Arc;

use fanfare_edge::Edge;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::Gateway;
use crate::cluster::Service;

/// Closes one connection.
type Close = Box<dyn FnOnce() + Send>;

/// A time in microseconds, and a random number that decides between equal times.
type Rank = (u64, u64);

#[derive(Serialize, Deserialize)]
pub(super) struct Claim {
    pub(super) user: String,
    pub(super) rank: Rank,
}

/// The connection that each user has on this node. Clones share their state.
#[derive(Clone, Default)]
pub(super) struct Seats(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// The latest time of any claim. New connections rank above it, even if this node's clock is
    /// behind, because that claim will not come again to close them.
    latest: u64,
    by_user: BTreeMap<String, (Rank, Close)>,
}

/// A connection's entry in [`Seats`], which is removed when this is dropped.
pub(super) struct Seat {
    seats: Seats,
    claim: Claim,
}

impl Seats {
    /// Makes a connection the only one of its user.
    pub(super) fn take(&self, gateway: &Gateway, user: &str, close: Close) -> Seat {
        let deps = gateway.edge().deps();
        let now = deps.clock.wall_ms().saturating_mul(1_000);
        let (rank, older) = {
            let mut state = self.0.lock();
            state.latest = now.max(state.latest.saturating_add(1));
            let rank = (state.latest, deps.rng.next_u64());
            (rank, state.by_user.insert(user.to_owned(), (rank, close)))
        };
        if let Some((_, close_older)) = older {
            close_older();
        }
        let claim = Claim {
            user: user.to_owned(),
            rank,
        };
        gateway.cluster().broadcast::<Self>(&claim);
        Seat {
            seats: self.clone(),
            claim,
        }
    }

    /// Removes a user's connection if its rank meets a condition. The caller gets it without the lock.
    fn remove_if(&self, user: &str, condition: impl FnOnce(Rank) -> bool) -> Option<Close> {
        let mut state = self.0.lock();
        if !condition(state.by_user.get(user)?.0) {
            return None;
        }
        state.by_user.remove(user).map(|(_, close)| close)
    }
}

impl Service for Seats {
    const NAME: &'static str = "centrifugo.single_connection";
    type Request = Claim;
    type Response = ();

    fn respond(&self, _: &Edge, claim: Claim) -> impl Future<Output = ()> + Send {
        {
            let mut state = self.0.lock();
            state.latest = state.latest.max(claim.rank.0);
        }
        if let Some(close_older) = self.remove_if(&claim.user, |rank| rank < claim.rank) {
            close_older();
        }
        ready(())
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let Claim { user, rank: own } = &self.claim;
        self.seats.remove_if(user, |rank| rank == *own);
    }
}
