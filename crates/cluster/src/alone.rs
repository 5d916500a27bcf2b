//! Records and logs which other nodes this one cannot reach.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use fanfare_rpc::members::CallError;

use crate::registration::Registration;
use crate::shared::{Shared, UnreachableAddresses};

/// The maximum number of names in a list. The rest are only counted.
const MAX_LISTED: usize = 8;
/// How long nodes must be unreachable before a warning is logged.
const WARN_AFTER: Duration = Duration::from_secs(3);
/// The interval at which that warning repeats.
const WARN_INTERVAL: Duration = Duration::from_secs(60);

/// Formats a list of names for a message.
pub(crate) fn list(names: &[&str]) -> String {
    match names.split_at_checked(MAX_LISTED) {
        Some((named, more)) if !more.is_empty() => {
            format!("{} and {} more", named.join(", "), more.len())
        }
        Some(_) | None => names.join(", "),
    }
}

impl Shared {
    /// Records whether a request to another node got a response.
    pub(crate) fn note_call<T>(&self, address: &str, response: &Result<T, CallError>) {
        let why = match response {
            Err(CallError::Unreachable(why)) => why.clone(),
            Err(CallError::NoAnswer) => "no answer".to_owned(),
            Err(CallError::NotForMe { .. } | CallError::OldGeneration { .. }) | Ok(_) => {
                self.missed.lock().remove(address);
                return;
            }
        };
        self.missed.lock().insert(address.to_owned(), why);
    }

    /// Returns the other nodes that do not respond, and the total number of other nodes.
    fn unreached(&self) -> (UnreachableAddresses, usize) {
        let known = self.deps.routes.nodes().into_iter();
        let registered = matches!(*self.registration.borrow(), Registration::Done);
        let mut others: BTreeSet<String> = match registered {
            // Seeds are no longer contacted once the node is registered.
            true => known.map(|target| target.address).collect(),
            false => self.others(),
        };
        others.remove(&self.config.addresses.peer);
        // The routes may still have this node at its previous address.
        if let Some(own) = self
            .member()
            .and_then(|own| self.deps.routes.node(own.node))
        {
            others.remove(&own.address);
        }
        let mut missed = self.missed.lock();
        missed.retain(|address, _| others.contains(address));
        (missed.clone(), others.len())
    }

    /// Describes the nodes that this one cannot reach. The result is empty if it reaches them all.
    pub(crate) fn waits_for(&self) -> String {
        let (missed, _) = self.unreached();
        let addresses: Vec<&str> = missed.keys().map(String::as_str).collect();
        match addresses.is_empty() {
            true => String::new(),
            false => format!("cannot reach {}", list(&addresses)),
        }
    }
}

/// Logs the unreachable nodes while this node is isolated or is waiting to be accepted.
pub(crate) async fn log_unreachable(shared: Arc<Shared>) {
    let clock = Arc::clone(shared.deps.clock());
    let mut since: Option<Duration> = None;
    let mut logged: Option<(BTreeSet<String>, Duration)> = None;
    loop {
        clock.tick(shared.config.times.round).await;
        let now = clock.now();
        let (missed, others) = shared.unreached();
        let waits = *shared.registration.borrow() == Registration::Pending;
        let alone = others > 0 && missed.len() == others;
        if missed.is_empty() || !(alone || waits) {
            since = None;
            if logged.take().is_some() {
                tracing::info!("other nodes respond again");
            }
            continue;
        }
        let lasted = now.saturating_sub(*since.get_or_insert(now)) >= WARN_AFTER;
        let whom: BTreeSet<String> = missed.keys().cloned().collect();
        let known = logged
            .as_ref()
            .is_some_and(|(before, at)| *before == whom && now.saturating_sub(*at) < WARN_INTERVAL);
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
        logged = Some((whom, now));
    }
}
