//! The requests that an edge node passes on to storage nodes: proposals, and the cluster's status.

use std::time::Duration;

use fanfare_core::id::{Generation, NodeId};
use fanfare_core::view::{Command, Outcome};
use fanfare_rpc::members::{Dial as _, Envelope, ProposeError};
use fanfare_rpc::public::{ClusterStatus, Metadata, ShardStatus};

use super::EdgeMember;
use crate::{ProposeFailed, Times};

impl EdgeMember {
    /// Proposes `command` to the metadata leader. It is retried only while it was definitely not
    /// proposed. The outcome may be a refusal.
    pub async fn propose(&self, command: &Command) -> Result<Outcome, ProposeFailed> {
        let (clock, times) = (&self.0.deps.clock, Times::default());
        let deadline = clock.now() + times.propose;
        while clock.now() < deadline {
            let leaders = self.0.links.borrow().metadata_leaders();
            for leader in leaders {
                match self.propose_at(leader, command, times.propose).await {
                    Ok(outcome) => return Ok(outcome),
                    Err(why) if why.is_safe_to_retry() => {}
                    Err(_) => return Err(ProposeFailed::Unknown),
                }
            }
            clock.sleep(times.retry).await;
        }
        Err(ProposeFailed::NoLeader)
    }

    async fn propose_at(
        &self,
        leader: NodeId,
        command: &Command,
        within: Duration,
    ) -> Result<Outcome, ProposeError> {
        let clients = &self.0.deps.clients;
        let at = clients.at(leader).ok_or(ProposeError::NotForMe)?;
        let envelope = Envelope {
            cluster: self.0.view().cluster,
            to: leader,
            from: self.id(),
            generation: Generation(1),
        };
        let member = clients.members(&at.address);
        member.propose(envelope, command.clone(), within).await
    }

    /// Returns the cluster's status from a storage node, or else [`own_status`](Self::own_status).
    /// The readiness and remarks are left for the caller to fill in.
    pub async fn cluster_status(&self) -> ClusterStatus {
        let mut nodes: Vec<(bool, NodeId)> = {
            let links = self.0.links.borrow();
            let open = links.open();
            open.map(|(node, status)| (status.metadata_leader.is_none(), node))
                .collect()
        };
        // The nodes that reach the metadata leader come first.
        nodes.sort_unstable();
        for (_, node) in nodes.into_iter().take(2) {
            if let Ok(mut status) = self.0.deps.clients.cluster_status(node, self.id()).await {
                let own = self.status();
                match status
                    .edges
                    .iter_mut()
                    .find(|edge| edge.node.id == own.node.id)
                {
                    Some(listed) => *listed = own,
                    None => status.edges.push(own),
                }
                return status;
            }
        }
        self.own_status()
    }

    /// Returns the cluster's status as far as this node's links show it.
    #[must_use]
    pub fn own_status(&self) -> ClusterStatus {
        let (view, links) = (self.0.view(), self.0.links.borrow().clone());
        let leaders = links.leaders();
        let shard = |id| match leaders.get(id) {
            Some(&(term, leader)) => ShardStatus {
                leader: Some(leader),
                term,
                ..ShardStatus::default()
            },
            None => ShardStatus::default(),
        };
        let versions = links.open().map(|(node, s)| (node, s.version.clone()));
        ClusterStatus {
            storage: None,
            shards: view.shards.iter().map(|row| shard(&row.id)).collect(),
            alive: links.open().map(|(node, _)| node).collect(),
            full: [].into(),
            slow: [].into(),
            node: self.id(),
            not_ready: None,
            data_gone: [].into(),
            versions: versions.collect(),
            ahead: [].into(),
            metadata: Metadata {
                leader: links.metadata_leaders().pop_first(),
                voters: Vec::new(),
            },
            remarks: Vec::new(),
            faults: Vec::new(),
            conditions: Vec::new(),
            edges: vec![self.status()],
            view,
        }
    }
}
