//! One replica's leadership over its shard: the term it leads in, whether it still may answer for the
//! shard, and the shard's running time while it does.

mod presence;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fanfare_consensus::{Group, Role};
use fanfare_core::id::{ReplicaId, ShardId, Term};
use fanfare_core::leader::Standing;
use fanfare_core::link::Redirect;
use fanfare_core::message::Draft;
use fanfare_core::receipt::Receipt;
use fanfare_core::view::View;
use fanfare_host::Clock;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::at_once::AtOnce;
use crate::ledger::Ledger;
use crate::machine::{Replica, ShardMachine};
use crate::options::BrokerDeps;
use presence::Presence;

/// A leadership, from the moment the replica has applied an entry of its term.
pub(crate) struct Leadership {
    pub(crate) shard: ShardId,
    pub(crate) term: Term,
    pub(crate) group: Group<ShardMachine>,
    pub(crate) replica: Arc<Replica>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) deps: Arc<BrokerDeps>,
    /// Cancelled when the leadership ends: what waits for its sake waits no longer.
    pub(crate) over: CancellationToken,
    /// How its ephemeral streams stand.
    pub(crate) ledger: Arc<Ledger>,
    /// Those of them that are in use.
    pub(crate) at_once: AtOnce,
    /// Who is in the topics whose `$members` are of this shard.
    pub(crate) presence: Presence,
    role: watch::Receiver<Role>,
    running: Mutex<RunningTime>,
    handing_over: AtomicBool,
    /// True while the shard's replicas differ and no majority agrees: then nobody may answer for it.
    halted: AtomicBool,
    /// Replicas whose state is another than that of the majority.
    unlike: Mutex<Vec<ReplicaId>>,
    /// When it may next log that a position is ahead.
    complain_at: Mutex<Duration>,
}

impl Leadership {
    pub(crate) fn new(
        shard: ShardId,
        term: Term,
        group: Group<ShardMachine>,
        replica: Arc<Replica>,
        deps: Arc<BrokerDeps>,
    ) -> Self {
        let role = group.role();
        let applied_ms = replica.read().running_ms();
        let running = Mutex::new(RunningTime::new(applied_ms, deps.now()));
        Self {
            presence: Presence::new(term, &deps, applied_ms),
            shard,
            term,
            group,
            replica,
            clock: Arc::clone(&deps.groups.clock),
            deps,
            over: CancellationToken::new(),
            ledger: Arc::default(),
            at_once: AtOnce::default(),
            role,
            running,
            handing_over: AtomicBool::new(false),
            halted: AtomicBool::new(false),
            unlike: Mutex::default(),
            complain_at: Mutex::default(),
        }
    }

    /// The shard's running time now, in ms.
    pub(crate) fn running_ms(&self) -> u64 {
        let (now, hears) = (self.clock.now(), self.hears_majority());
        self.running.lock().at(now, hears)
    }

    /// True while this replica leads in the term of the leadership. Asked again after every wait.
    pub(crate) fn holds(&self) -> bool {
        let role = self.role.borrow();
        role.serves && role.term == self.term
    }

    /// True while it also hears a majority: only then it takes drafts and tells heads.
    pub(crate) fn serves(&self) -> bool {
        self.holds() && self.hears_majority()
    }

    /// Places a message of an ephemeral topic at once. `None`: it has to go through the shard's actor.
    pub(crate) fn place(&self, draft: &Draft) -> Option<Receipt> {
        // What such a draft is to find takes more than a look.
        let may = draft.expect.is_none() && self.serves() && !self.is_handing_over();
        may.then(|| self.at_once.place(draft)).flatten()
    }

    /// True while a majority answers, and has one state.
    pub(crate) fn hears_majority(&self) -> bool {
        self.group.hears_majority() && !self.halted.load(Ordering::Acquire)
    }

    /// Notes how the replicas compare; whether the shard has to halt.
    pub(crate) fn compared(&self, unlike: Vec<ReplicaId>, halts: bool) {
        *self.unlike.lock() = unlike;
        self.halted.store(halts, Ordering::Release);
    }

    pub(crate) fn unlike(&self) -> Vec<ReplicaId> {
        self.unlike.lock().clone()
    }

    pub(crate) fn is_halted(&self) -> bool {
        self.halted.load(Ordering::Acquire)
    }

    /// True once a minute: for a line in the log that a client can cause.
    pub(crate) fn may_complain(&self) -> bool {
        let now = self.clock.now();
        let mut at = self.complain_at.lock();
        let may = *at <= now;
        if may {
            *at = now + Duration::from_secs(60);
        }
        may
    }

    /// True from the beginning of a handover until the leadership is over, or goes on.
    pub(crate) fn is_handing_over(&self) -> bool {
        self.handing_over.load(Ordering::Acquire)
    }

    pub(crate) fn set_handing_over(&self, now: bool) {
        self.handing_over.store(now, Ordering::Release);
    }

    /// False if no more entries are to be proposed: the disk here is full, or those of so many
    /// replicas that a majority would not take them.
    pub(crate) fn has_room(&self) -> bool {
        if !self.group.has_room() {
            return false;
        }
        let full = self.deps.full.borrow();
        let view = self.deps.view.borrow();
        let Some(row) = view.shard(self.shard).filter(|_| !full.is_empty()) else {
            return true;
        };
        let roomy = row.replicas.iter().filter(|r| !full.contains(&r.node));
        roomy.count() > row.replicas.len() / 2
    }

    /// Whether it may act for its shard now.
    pub(crate) fn standing(&self) -> Standing {
        Standing {
            leads: self.holds(),
            has_majority: self.hears_majority(),
            replicas_differ: self.is_halted(),
            has_room: self.has_room(),
        }
    }

    /// Where to ask instead.
    pub(crate) fn redirect(&self) -> Redirect {
        redirect(&self.role.borrow(), &self.deps.view.borrow())
    }
}

/// Whom a replica with this role follows.
pub(crate) fn redirect(role: &Role, view: &View) -> Redirect {
    Redirect {
        leader: role.leader.and_then(|leader| view.node_of(leader)),
        term: role.term,
    }
}

/// The shard's running time at its leader: what the state had when the leadership began, and the
/// monotonic time since, at rest while no majority is heard.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RunningTime {
    passed: Duration,
    seen: Duration,
}

impl RunningTime {
    /// Longest stretch that counts at once: the clock is looked at several times a second, so a
    /// longer one is a pause of the process, in which the shard may have had another leader.
    const MAX_STEP: Duration = Duration::from_secs(2);

    /// Begins at the time of the last entry applied.
    pub(crate) fn new(applied_ms: u64, now: Duration) -> Self {
        Self {
            passed: Duration::from_millis(applied_ms),
            seen: now,
        }
    }

    /// The time at `now`, in ms.
    pub(crate) fn at(&mut self, now: Duration, hears_majority: bool) -> u64 {
        let step = now.saturating_sub(self.seen).min(Self::MAX_STEP);
        // Of those who look at the clock at the same time the later one may come first.
        self.seen = self.seen.max(now);
        if hears_majority {
            self.passed += step;
        }
        u64::try_from(self.passed.as_millis()).unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn running_time_rests_without_a_majority_and_over_pauses() {
        let secs = Duration::from_secs;
        let mut time = RunningTime::new(5_000, secs(100));
        assert_eq!(time.at(secs(101), true), 6_000);
        assert_eq!(time.at(secs(102), false), 6_000);
        assert_eq!(time.at(secs(103), true), 7_000);
        assert_eq!(time.at(secs(1_000), true), 9_000);
        assert_eq!(time.at(secs(999), true), 9_000, "who comes late");
        assert_eq!(time.at(secs(1_000), true), 9_000, "no second counts twice");
    }
}
