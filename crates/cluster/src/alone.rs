//! What a node says of itself that is not as it should be: which other nodes do not answer, above all.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::readiness::Store;
use fanfare_rpc::members::{CallError, Stage};

use crate::Cluster;
use crate::registration::Registration;
use crate::shared::{Missed, Shared};

/// Names and addresses that are listed; of the others only how many there are.
const NAMED: usize = 8;
/// How long nobody must answer before the log has it, and before it has it again.
const PATIENCE: Duration = Duration::from_secs(3);
const AGAIN: Duration = Duration::from_secs(60);

/// Names, in words.
pub(crate) fn list(names: &[&str]) -> String {
    match names.split_at_checked(NAMED) {
        Some((named, more)) if !more.is_empty() => {
            format!("{} and {} more", named.join(", "), more.len())
        }
        Some(_) | None => names.join(", "),
    }
}

impl Cluster {
    /// What a node waits for that is no member yet, or was not let in: whom it cannot reach. Empty if it
    /// reaches all.
    #[must_use]
    pub fn waits_for(&self) -> String {
        self.shared.waits_for()
    }

    /// What seems to be wrong with the address that it tells the others; `None` if it meets itself there.
    #[must_use]
    pub fn not_met(&self) -> Option<String> {
        self.shared.not_met.borrow().clone()
    }

    /// What an operator should look at, though the node may be ready.
    #[must_use]
    pub fn remarks(&self) -> Vec<String> {
        let shared = &self.shared;
        let waits = *shared.registration.borrow() == Registration::Pending;
        let full = waits && shared.deps.groups.store.log().store() == Store::Full;
        let full = full.then(|| {
            "its disk has less free space than `log.reserve`, which may be too little to join"
                .to_owned()
        });
        let put_off = shared.put_off.borrow().clone().filter(|_| waits);
        let strangers = shared.strangers.borrow().clone();
        let (access, views) = (shared.unlike_access(), shared.differing_views());
        let all = [full, put_off, strangers, access, views];
        all.into_iter().flatten().collect()
    }

    /// Addresses of the other nodes, as this one knows them or is told of them.
    #[must_use]
    pub fn others(&self) -> BTreeSet<String> {
        self.shared.others()
    }

    /// True if this node runs and belongs to no cluster, nor does anybody whom it reaches; whom it does not
    /// reach, [`Cluster::waits_for`] says.
    #[must_use]
    pub fn has_no_cluster(&self) -> bool {
        *self.shared.stage.borrow() == Some(Stage::Empty) && *self.shared.no_cluster.borrow()
    }
}

impl Shared {
    /// Notes what became of a call to another node.
    pub(crate) fn note_call<T>(&self, address: &str, answer: &Result<T, CallError>) {
        let why = match answer {
            Err(CallError::Unreachable(why)) => why.clone(),
            Err(CallError::NoAnswer) => "no answer".to_owned(),
            Err(CallError::NotForMe { .. } | CallError::OldGeneration { .. }) | Ok(_) => {
                self.missed.lock().remove(address);
                return;
            }
        };
        self.missed.lock().insert(address.to_owned(), why);
    }

    /// The other nodes that do not answer, and how many others there are.
    fn unreached(&self) -> (Missed, usize) {
        let known = self.deps.routes.nodes().into_iter();
        let registered = matches!(*self.registration.borrow(), Registration::Done);
        let mut others: BTreeSet<String> = match registered {
            // Seeds are asked only until then.
            true => known.map(|target| target.address).collect(),
            false => self.others(),
        };
        others.remove(&self.config.addresses.peer);
        let mut missed = self.missed.lock();
        missed.retain(|address, _| others.contains(address));
        (missed.clone(), others.len())
    }

    /// What a node that was not let in yet waits for, in words; empty: for its turn.
    pub(crate) fn waits_for(&self) -> String {
        let (missed, _) = self.unreached();
        let addresses: Vec<&str> = missed.keys().map(String::as_str).collect();
        match addresses.is_empty() {
            true => String::new(),
            false => format!("cannot reach {}", list(&addresses)),
        }
    }
}

/// Says in the log whom a node cannot reach that hears no other, or waits to be let in.
pub(crate) async fn tell(shared: Arc<Shared>) {
    let clock = Arc::clone(shared.deps.clock());
    let mut since: Option<Duration> = None;
    let mut told: Option<(BTreeSet<String>, Duration)> = None;
    loop {
        clock.sleep(shared.config.times.round).await;
        let now = clock.now();
        let (missed, others) = shared.unreached();
        let waits = *shared.registration.borrow() == Registration::Pending;
        let alone = others > 0 && missed.len() == others;
        if missed.is_empty() || !(alone || waits) {
            since = None;
            if told.take().is_some() {
                tracing::info!("other nodes respond again");
            }
            continue;
        }
        let lasted = now.saturating_sub(*since.get_or_insert(now)) >= PATIENCE;
        let whom: BTreeSet<String> = missed.keys().cloned().collect();
        let known = told
            .as_ref()
            .is_some_and(|(before, at)| *before == whom && now.saturating_sub(*at) < AGAIN);
        if !lasted || known {
            continue;
        }
        let why = missed.values().next().cloned().unwrap_or_default();
        let whom_text = shared.waits_for();
        match waits {
            true => tracing::warn!(
                why,
                "waiting for the other nodes to accept this one: {whom_text}"
            ),
            false => tracing::warn!(why, "no other node responds: {whom_text}"),
        }
        told = Some((whom, now));
    }
}
