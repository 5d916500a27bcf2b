//! Registers this start of the node with the metadata group, retrying until it succeeds.

use std::sync::Arc;

use fanfare_consensus::Identity;
use fanfare_core::view::{Command, Outcome, Refusal};

use crate::ProposeFailed;
use crate::registration::{Registration, Verdict};
use crate::shared::Shared;

/// Proposes `NodeStarted` until it is applied locally or permanently refused. A cold copy is
/// registered only once it has its hold too.
///
/// `verified` is true if other nodes have confirmed that they know no later start than the previous
/// one, and the new generation is already on disk.
pub(crate) async fn register(shared: Arc<Shared>, me: Identity, mut verified: bool) {
    let started = shared.started(me);
    let mut counted = verified;
    loop {
        // No node can know this generation before it is proposed. If one does, it learned it from
        // another copy of this node.
        if !verified {
            match shared.verify_latest_start(me.before()).await {
                Ok(Verdict::Current) => verified = true,
                Ok(Verdict::NoResponse) => {}
                Ok(copied) => {
                    return shared.refuse(me, Registration::Copied(copied)).await;
                }
                // The node is stopping.
                Err(_) => return,
            }
        }
        // Only store the new generation after verification, or as the leader. Otherwise an isolated
        // copy could catch up with the original's generation by restarting, or be accepted by the
        // first leader that it reaches.
        if !counted && (verified || shared.leads()) {
            let written = shared.count(me.before()).await;
            let written =
                written.inspect_err(|why| tracing::error!(%why, "failed to record this start"));
            counted = written.is_ok();
        }
        let proposed = match counted {
            true => shared.propose(&started, shared.config.times.propose).await,
            false => Err(ProposeFailed::NoLeader),
        };
        match proposed {
            Ok(Outcome::Refused(Refusal::NotBootstrapped)) => {}
            Ok(Outcome::Refused(refusal)) => {
                tracing::error!(%refusal, "the cluster refuses this node");
                return shared
                    .refuse(me, shared.classify_refusal(me, refusal))
                    .await;
            }
            Ok(Outcome::Done { .. } | Outcome::Added { .. }) => break,
            Err(error @ (ProposeFailed::NoLeader | ProposeFailed::Unknown)) => {
                // The proposal may have been committed, so peers that know this generation no
                // longer prove that the directory is a copy.
                verified |= error == ProposeFailed::Unknown;
                // Other nodes may have changed their addresses while this one was down.
                shared.find_members().await;
            }
            Err(ProposeFailed::Stopped) => return,
        }
        shared.deps.clock().sleep(shared.config.times.retry).await;
    }
    shared.record_hold().await;
    let mut views = shared.views.subscribe();
    let applied = views.wait_for(|view| {
        let row = view.nodes.get(&me.node);
        row.is_some_and(|row| row.generation >= me.generation)
    });
    if applied.await.is_ok() {
        shared.registration.send_if_modified(|run| {
            let waits = *run == Registration::Pending;
            if waits {
                *run = Registration::Done;
            }
            waits
        });
    }
}

impl Shared {
    /// Returns the command that registers this start.
    pub(crate) fn started(&self, me: Identity) -> Command {
        Command::NodeStarted {
            node: me.node,
            generation: me.generation,
            disk: me.disk,
            level: self.config.level,
            addresses: self.config.addresses.clone(),
        }
    }

    /// Fails the registration. For a copied directory, also restores the previous generation, so
    /// that its next start is refused too.
    async fn refuse(&self, me: Identity, refused: Registration) {
        let copied = matches!(refused, Registration::Copied(_));
        if copied && let Err(error) = self.revert_generation(me.before()).await {
            tracing::warn!(%error, "failed to roll back the start counter");
        }
        self.registration.send_replace(refused);
    }

    /// Interprets a refusal of this start, which may reveal that the directory is a copy.
    fn classify_refusal(&self, me: Identity, refusal: Refusal) -> Registration {
        if let Refusal::OldGeneration { recorded, .. } = refusal {
            return Registration::Copied(Verdict::LaterStart(recorded));
        }
        // The same generation is already registered at another address.
        if refusal == (Refusal::NameTaken { node: me.node }) {
            let runs = self.deps.routes.node(me.node);
            let runs = runs.map(|target| target.address);
            return Registration::Copied(Verdict::RunningAt(runs.unwrap_or_default()));
        }
        Registration::Refused(refusal)
    }
}
