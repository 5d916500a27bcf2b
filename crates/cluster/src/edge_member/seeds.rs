//! Finds the cluster through the seeds: at the start, and whenever no majority can be reached at the
//! addresses in the view.

use std::sync::Arc;
use std::time::Duration;

use fanfare_core::id::{DiskId, Generation, NodeId};
use fanfare_core::view::View;
use fanfare_rpc::identity::Identity;
use fanfare_rpc::members::{Dial as _, Envelope, Stage};
use futures_util::stream::{FuturesUnordered, StreamExt as _};

use super::{EdgeError, Inner};

/// How long no link leads to a majority before the node asks its seeds again.
const LOST_AFTER: Duration = Duration::from_secs(2);

/// The result of asking one seed.
enum Found {
    View(Arc<View>),
    /// The seed is of no use now, for this reason.
    Nothing(String),
    /// The seed belongs to a cluster with another name.
    OtherName(EdgeError),
    /// The seed belongs to another cluster with the same name.
    OtherId,
}

impl Inner {
    /// Gets a view from the seeds whenever that is needed. Returns only if the node has to exit.
    pub(super) async fn follow_seeds(&self) -> EdgeError {
        while !self.view().is_bootstrapped() {
            match self.ask_seeds().await {
                Ok(None) => {}
                Ok(Some(why)) => {
                    self.wait_because(why);
                    self.pause_joining().await;
                }
                Err(error) => return error,
            }
        }
        let mut links = self.links.subscribe();
        loop {
            drop(links.wait_for(|links| !links.reaches_cluster()).await);
            self.deps.clock.sleep(LOST_AFTER).await;
            let is_lost = !links.borrow().reaches_cluster();
            // A running node ignores a seed that temporarily belongs to another cluster.
            if is_lost && let Err(error @ EdgeError::ClusterReplaced) = self.ask_seeds().await {
                return error;
            }
        }
    }

    /// Adopts the first later view that a seed returns, so that a seed that hangs delays nothing.
    /// Otherwise returns why there is none.
    async fn ask_seeds(&self) -> Result<Option<String>, EdgeError> {
        let seeds = &self.settings.seeds;
        let mut requests: FuturesUnordered<_> = seeds.iter().map(|s| self.ask_seed(s)).collect();
        let (mut reasons, mut other_name, mut replaced) = (Vec::new(), None, 0);
        let result = loop {
            match requests.next().await {
                Some(Found::View(view)) => {
                    self.enter(view);
                    break Ok(None);
                }
                Some(Found::Nothing(why)) => reasons.push(why),
                Some(Found::OtherName(error)) => other_name = Some(error),
                Some(Found::OtherId) => replaced += 1,
                None if replaced == seeds.len() => break Err(EdgeError::ClusterReplaced),
                None => {
                    reasons.sort();
                    break other_name.map_or_else(|| Ok(Some(reasons.join("; "))), Err);
                }
            }
        };
        // Each open connection costs the seed a descriptor and pings.
        self.deps.clients.close_member_connections();
        result
    }

    fn enter(&self, view: Arc<View>) {
        self.deps.identity.send_replace(Some(Identity {
            cluster: view.cluster,
            node: self.settings.node.id,
            generation: Generation(1),
            disk: DiskId(0),
        }));
        self.adopt(view);
    }

    async fn ask_seed(&self, seed: &str) -> Found {
        let member = self.deps.clients.members(seed);
        let info = match member.identify(String::new()).await {
            Ok(info) => info,
            Err(why) => return Found::Nothing(format!("seed {seed}: {why}")),
        };
        let name = &self.settings.cluster;
        if !info.cluster_name.is_empty() && info.cluster_name != *name {
            return Found::OtherName(EdgeError::OtherCluster {
                seed: seed.to_owned(),
                found: info.cluster_name,
                name: name.clone(),
            });
        }
        let Stage::Member {
            cluster,
            node,
            view,
            ..
        } = info.stage
        else {
            return Found::Nothing(format!(
                "seed {seed} does not belong to a cluster yet: `fanfare cluster init` on a storage node creates one"
            ));
        };
        let known = self.view();
        if known.is_bootstrapped() && known.cluster != cluster {
            return Found::OtherId;
        }
        if view <= known.version {
            return Found::Nothing(format!("seed {seed} is starting, or waits for a majority"));
        }
        let envelope = Envelope {
            cluster,
            to: node,
            from: NodeId(0),
            generation: Generation(0),
        };
        match member.view(envelope).await {
            Ok(view) if view.is_bootstrapped() => Found::View(view),
            Ok(_) => Found::Nothing(format!("seed {seed} is starting")),
            Err(why) => Found::Nothing(format!("seed {seed}: {why}")),
        }
    }
}
