//! Startup of a node without a marker.
//!
//! Its seeds know whether it is new or has lost its data. A new node asks to join their cluster, or
//! waits until there is one. It never creates a cluster by itself.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::id::{ClusterId, Generation, NodeId};
use fanfare_core::view::{Command, Outcome, StoreState};
use fanfare_rpc::members::{Envelope, JoinError, Known, ProposeError, Stage};

use crate::StartError;
use crate::shared::{Shared, publish_if_changed};

/// The number of rounds in which no seed has a cluster before the node reports that there is none.
const NO_CLUSTER_ROUNDS: u32 = 2;

/// The result of querying the seeds once.
enum Round {
    /// No seed that responded knows this node. This lists the seeds that could admit it.
    New(Vec<String>),
    /// A node with this name is alive.
    Alive(NodeId),
    /// The cluster knows this node, but its data loss could not be recorded yet.
    NotRecorded,
}

/// Waits until the node is adopted.
pub(crate) async fn wait(shared: &Arc<Shared>) -> Result<(), StartError> {
    let mut stage = shared.stage.subscribe();
    tokio::select! {
        biased;
        () = shared.deps.stop.cancelled() => Err(StartError::Stopped),
        // Watch the stage, because the response to the join request may be lost or arrive after the
        // adoption.
        _ = stage.wait_for(|s| matches!(s, Some(Stage::Member { .. }))) => Ok(()),
        refused = shared.ask_to_be_adopted() => refused,
    }
}

impl Shared {
    /// Queries the seeds and asks to join, repeatedly. Only returns on a permanent refusal.
    async fn ask_to_be_adopted(&self) -> Result<(), StartError> {
        let mut alive_since: Option<Duration> = None;
        let mut alone = 0;
        loop {
            let found = self.query_seeds().await;
            // The node may only present itself as empty after it has queried the seeds once.
            self.stage.send_if_modified(|stage| {
                let first = stage.is_none();
                stage.get_or_insert(Stage::Empty);
                first
            });
            let found = found?;
            let now = self.deps.clock().now();
            let none = matches!(&found, Round::New(seeds) if seeds.is_empty());
            // Wait a few rounds, because an `init` that includes this node may be in progress.
            alone = if none { alone + 1 } else { 0 };
            self.note_no_cluster(alone > NO_CLUSTER_ROUNDS);
            match found {
                // A node that was just killed still counts as alive for a while.
                Round::Alive(node) => {
                    let since = *alive_since.get_or_insert(now);
                    if now.saturating_sub(since) > 2 * self.config.times.suspect {
                        let name = self.config.name.clone();
                        return Err(StartError::NameInUse { name, node });
                    }
                }
                Round::New(seeds) => {
                    alive_since = None;
                    self.ask_to_join(&seeds).await?;
                }
                Round::NotRecorded => alive_since = None,
            }
            self.deps.clock().sleep(self.config.times.round).await;
        }
    }

    /// Records whether no seed belongs to a cluster, and logs when that becomes true.
    fn note_no_cluster(&self, none: bool) {
        if publish_if_changed(&self.no_cluster, none) && none {
            tracing::info!(
                "this node does not belong to a cluster yet: it waits until one is created (`fanfare cluster \
                 init`), or until it reaches its own"
            );
        }
    }

    async fn query_seeds(&self) -> Result<Round, StartError> {
        let mut members: Vec<(String, NodeId)> = Vec::new();
        let mut running: Vec<String> = Vec::new();
        let mut found: Option<(ClusterId, Known)> = None;
        let mut alive = false;
        let responses = self.ask_seeds().await;
        self.check_seeds(&responses).await?;
        for response in responses {
            let Ok(info) = response.info else { continue };
            let Stage::Member {
                cluster,
                node,
                view,
                ..
            } = info.stage
            else {
                continue;
            };
            // A cluster without a view is still being created, and adopts its seeds by itself.
            if view > 0 {
                running.push(response.seed.clone());
            }
            members.push((response.seed, node));
            // A node that has never started has no data to lose. It is being adopted right now.
            let Some(you) = info.you.filter(|you| you.generation > Generation(0)) else {
                continue;
            };
            alive |= you.alive;
            // Keep the most advanced state that any seed reports.
            let worse = found.is_none_or(|(_, known)| {
                (known.store, known.generation) < (you.store, you.generation)
            });
            if worse {
                found = Some((cluster, you));
            }
        }
        let Some((cluster, known)) = found else {
            return Ok(Round::New(running));
        };
        let lost = StartError::DataLoss {
            name: self.config.name.clone(),
            cluster,
            node: known.node,
        };
        if known.store == StoreState::DataLoss {
            return Err(lost);
        }
        if alive {
            return Ok(Round::Alive(known.node));
        }
        if self.record_loss(cluster, known.node, &members).await {
            return Err(lost);
        }
        tracing::warn!(
            %cluster, node = %known.node,
            "this node has lost its data; this will be recorded once the metadata has a leader"
        );
        let lost = "this node has lost its data, and the other nodes cannot record that without a majority";
        self.join_error.send_replace(Some(lost.to_owned()));
        Ok(Round::NotRecorded)
    }

    /// Asks each seed in turn to admit this node. Success shows up as an adoption, and an error is
    /// a permanent refusal.
    async fn ask_to_join(&self, seeds: &[String]) -> Result<(), StartError> {
        for seed in seeds {
            match self.dial(seed).join(self.empty_info()).await {
                Ok(node) => {
                    tracing::info!(%node, by = %seed, "joined");
                    self.join_error.send_replace(None);
                    return Ok(());
                }
                Err(JoinError::Refused(refusal)) => return Err(StartError::Refused(refusal)),
                Err(JoinError::Closed) => {
                    tracing::warn!(by = %seed, "the cluster does not accept new nodes by itself; waiting");
                }
                Err(why @ (JoinError::Later(_) | JoinError::Call(_))) => {
                    tracing::info!(%why, by = %seed, "not accepted yet");
                    let why = format!("{seed} did not accept it yet: {why}");
                    self.join_error.send_replace(Some(why));
                }
            }
        }
        Ok(())
    }

    /// Asks the metadata leader to record that this node's disk is missing.
    ///
    /// Returns true if there is no need to retry. That includes a cluster that refuses because it
    /// cannot do without the node, and one whose feature level lacks the command.
    async fn record_loss(
        &self,
        cluster: ClusterId,
        me: NodeId,
        members: &[(String, NodeId)],
    ) -> bool {
        let time = self.config.times.call;
        let missed = || Command::MissDisk { node: me };
        let envelope = |to| Envelope {
            cluster,
            to,
            from: me,
            generation: Generation(0),
        };
        for (seed, node) in members {
            let member = self.dial(seed);
            let Ok(view) = self.await_response(member.view(envelope(*node))).await else {
                continue;
            };
            if view.is_bootstrapped() && view.level < missed().level() {
                return true;
            }
            let mut response = self
                .propose_at(&*member, envelope(*node), missed(), time)
                .await;
            if let Err(ProposeError::NotLeader {
                leader: Some(leader),
            }) = response
                && let Some(row) = view.nodes.get(&leader)
            {
                let leading = self.dial(&row.addresses.peer);
                response = self
                    .propose_at(&*leading, envelope(leader), missed(), time)
                    .await;
            }
            match response {
                Ok(Outcome::Refused(refusal)) => {
                    tracing::warn!(%refusal, "the loss of this node's disk was not recorded");
                    return true;
                }
                Ok(_) => return true,
                Err(_) => {}
            }
        }
        false
    }
}
