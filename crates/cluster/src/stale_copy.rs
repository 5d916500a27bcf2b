//! Detects a stale copy of a data directory by asking what the other nodes know about this one.
//!
//! If they know a later generation or a higher renewal count (see `renewals`), the directory is an
//! old backup or a duplicate of the original. It lacks what the node has acknowledged since, so it
//! must not run. Nor must a directory that is newer than the cold copies that the others run on.

use std::collections::BTreeSet;
use std::sync::Arc;

use fanfare_consensus::Identity;
use fanfare_core::id::{Generation, NodeId};
use fanfare_rpc::members::{NodeInfo, Stage};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;

use crate::StartError;
use crate::registration::Verdict;
use crate::shared::Shared;

impl Shared {
    /// Asks the other nodes whether `marker` is this node's latest start. Only fails with
    /// [`StartError::Stopped`].
    ///
    /// If none responds, this retries briefly, because nodes often start together. It does not wait
    /// long, because a sole survivor must be able to start in order to be repaired.
    pub(crate) async fn verify_latest_start(
        self: &Arc<Self>,
        marker: Identity,
    ) -> Result<Verdict, StartError> {
        let others = self.others();
        if marker.generation == Generation(0) || others.is_empty() {
            return Ok(Verdict::Current);
        }
        let clock = self.deps.clock();
        let deadline = clock.now().saturating_add(self.config.times.call);
        loop {
            let verdict = self.ask_others(&others, marker).await;
            if verdict != Verdict::NoResponse || clock.now() >= deadline {
                return Ok(verdict);
            }
            tokio::select! {
                biased;
                () = self.deps.stop.cancelled() => return Err(StartError::Stopped),
                () = clock.sleep(self.config.times.retry) => {}
            }
        }
    }

    /// Returns the startup error for a directory that is not the one that the node last used.
    pub(crate) fn copied(&self, marker: Identity, verdict: Verdict) -> StartError {
        let (name, dir) = (self.config.name.clone(), self.deps.dir.clone());
        match verdict {
            Verdict::RunningAt(address) => StartError::Copied { dir, name, address },
            Verdict::NewerThanCopies => StartError::NewerThanCopies { dir, name },
            Verdict::LaterStart(_) | Verdict::OriginalRanAfterCopy
                if self.cold_copy.get().is_some() =>
            {
                StartError::CopiesDiffer { dir, name }
            }
            Verdict::LaterStart(known) => StartError::OldCopy {
                dir,
                name,
                found: marker.generation,
                known,
            },
            Verdict::OriginalRanAfterCopy | Verdict::Current | Verdict::NoResponse => {
                StartError::OriginalRanAfterCopy { dir, name }
            }
        }
    }

    /// Returns the seeds and the known node addresses, except this node's current one. Its previous
    /// address is included, in case the original still runs there.
    pub(crate) fn others(&self) -> BTreeSet<String> {
        let known = self.deps.routes.nodes().into_iter();
        let known = known.map(|target| target.address);
        let mut all: BTreeSet<String> = known.chain(self.config.seeds.iter().cloned()).collect();
        all.remove(&self.config.addresses.peer);
        all
    }

    /// Queries all other nodes once. After the first useful response, the rest get only a short
    /// time, since they rarely add anything.
    async fn ask_others(&self, others: &BTreeSet<String>, marker: Identity) -> Verdict {
        let clock = self.deps.clock();
        let mut calls: FuturesUnordered<_> = (others.iter())
            .map(|address| self.ask(address, marker))
            .collect();
        let mut until = clock.now().saturating_add(self.config.times.call);
        let mut result = Verdict::NoResponse;
        loop {
            let verdict = tokio::select! {
                biased;
                verdict = calls.next() => verdict,
                () = clock.sleep_until(until) => None,
            };
            match verdict {
                None => return result,
                Some(Verdict::NoResponse) => {}
                Some(verdict @ Verdict::RunningAt(_)) => return verdict,
                Some(verdict) => {
                    result = result.max(verdict);
                    until = until.min(clock.now().saturating_add(self.config.times.heartbeat));
                }
            }
        }
    }

    async fn ask(&self, address: &str, marker: Identity) -> Verdict {
        let Ok(info) = self.identify(address).await else {
            return Verdict::NoResponse;
        };
        let verdict = self.evaluate(address, &info, marker);
        let known = info.you.as_ref().filter(|you| you.node == marker.node);
        let known = known.map(|you| you.generation);
        if verdict == Verdict::Current
            && let (Stage::Member { node, .. }, Some(known)) = (info.stage, known)
            && self
                .is_newer_than_copies(address, node, known, marker)
                .await
        {
            return Verdict::NewerThanCopies;
        }
        verdict
    }

    /// Returns true if this directory has a later start than the `known` one, and `peer` has a hold
    /// that it has never seen. Its logs could then replace what the copies have committed since.
    async fn is_newer_than_copies(
        &self,
        address: &str,
        peer: NodeId,
        known: Generation,
        marker: Identity,
    ) -> bool {
        let (generation, held_at) = match self.cold_copy.get() {
            Some(copy) => (copy.generation, Some(copy.held_at)),
            None => (marker.generation, None),
        };
        if generation <= known {
            return false;
        }
        let held_at = held_at.or_else(|| Some(self.hint()?.view.held_at));
        let (Some(held_at), Some(envelope)) = (held_at, self.envelope(peer)) else {
            return false;
        };
        let view = self.await_response(self.dial(address).view(envelope)).await;
        view.is_ok_and(|view| view.held_at > held_at)
    }

    fn evaluate(&self, address: &str, info: &NodeInfo, marker: Identity) -> Verdict {
        let Stage::Member {
            cluster,
            node,
            view,
            ..
        } = info.stage
        else {
            return Verdict::NoResponse;
        };
        if cluster != marker.cluster || self.is_this_node(info) {
            return Verdict::NoResponse;
        }
        if node == marker.node {
            return Verdict::RunningAt(address.to_owned());
        }
        // Without the renewal file the count cannot be compared, and a genuine node must still be
        // able to start.
        let renewed = self.renewed.get().copied().flatten();
        let renewed = renewed.and_then(|renewed| renewed.in_start(marker.generation));
        match info.you.as_ref().filter(|you| you.node == marker.node) {
            Some(known) if known.generation > marker.generation => {
                Verdict::LaterStart(known.generation)
            }
            Some(known)
                if known.generation == marker.generation
                    && renewed.is_some_and(|renewed| renewed < known.renewals) =>
            {
                Verdict::OriginalRanAfterCopy
            }
            Some(_) => Verdict::Current,
            // The peer knows the cluster but not this node. The metadata leader will explain why at
            // registration.
            None if view > 0 => Verdict::Current,
            None => Verdict::NoResponse,
        }
    }
}
