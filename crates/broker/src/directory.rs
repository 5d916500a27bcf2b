//! The replicas running on this node, indexed by shard. The supervisor updates the directory, and
//! the service and the links use it to find a local leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fanfare_consensus::{Group, Role};
use fanfare_core::attach::LinkId;
use fanfare_core::id::{ReplicaId, ShardId};
use fanfare_core::link::{AttachId, Redirect};
use fanfare_core::name::TopicName;
use fanfare_core::shard::Shard;
use parking_lot::RwLock;
use tokio::sync::watch;

use crate::deliver::{AttachRequest, DeliveryLink, Shards};
use crate::early::EarlyRequests;
use crate::leader_handle::LeaderHandle;
use crate::leadership::{Leadership, redirect};
use crate::machine::ShardMachine;
use crate::messages::Msg;
use crate::options::BrokerDeps;
use crate::pending::Pending;
use crate::publish::Work;
use crate::replica::Replica;

/// A replica running on this node.
#[derive(Clone)]
pub(crate) struct LocalReplica {
    pub(crate) id: ReplicaId,
    pub(crate) group: Group<ShardMachine>,
    pub(crate) replica: Arc<Replica>,
    pub(crate) role: watch::Receiver<Role>,
    /// Set while the replica leads and may serve requests for the shard.
    pub(crate) leader: Option<LeaderHandle>,
    /// Requests that arrived after the replica was elected but before it could serve.
    pub(crate) early: Arc<EarlyRequests>,
}

/// All replicas running on this node.
pub(crate) struct Directory {
    rows: RwLock<BTreeMap<ShardId, LocalReplica>>,
    /// Signals that a leadership has started or ended.
    leaders_changed: watch::Sender<()>,
    deps: Arc<BrokerDeps>,
}

/// The maximum wait for early requests. An elected leader without a majority never starts serving.
const EARLY_REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

impl Directory {
    pub(crate) fn new(deps: Arc<BrokerDeps>) -> Self {
        Self {
            rows: RwLock::default(),
            leaders_changed: watch::Sender::new(()),
            deps,
        }
    }

    pub(crate) fn get(&self, shard: ShardId) -> Option<LocalReplica> {
        self.rows.read().get(&shard).cloned()
    }

    pub(crate) fn leader_handle(&self, shard: ShardId) -> Option<LeaderHandle> {
        self.rows.read().get(&shard)?.leader.clone()
    }

    /// Returns the leadership of a shard, if this node leads it.
    pub(crate) fn lead(&self, shard: ShardId) -> Option<Arc<Leadership>> {
        let rows = self.rows.read();
        let leader = rows.get(&shard)?.leader.as_ref()?;
        Some(Arc::clone(&leader.lead))
    }

    /// Returns all leaderships on this node.
    pub(crate) fn leads(&self) -> BTreeMap<ShardId, Arc<Leadership>> {
        let rows = self.rows.read();
        let leaders = rows.values().filter_map(|local| local.leader.as_ref());
        leaders
            .map(|leader| (leader.lead.shard, Arc::clone(&leader.lead)))
            .collect()
    }

    pub(crate) fn leaders_changed(&self) -> watch::Receiver<()> {
        self.leaders_changed.subscribe()
    }

    pub(crate) fn all(&self) -> Vec<(ShardId, LocalReplica)> {
        let rows = self.rows.read();
        rows.iter()
            .map(|(shard, local)| (*shard, local.clone()))
            .collect()
    }

    /// Returns the size of the devices in all replicas.
    pub(crate) fn device_bytes(&self) -> u64 {
        self.sum(Shard::device_bytes)
    }

    /// Returns the size of one subject's devices in all replicas.
    pub(crate) fn device_bytes_of(&self, subject: &str) -> u64 {
        self.sum(|shard| shard.device_bytes_of(subject))
    }

    fn sum(&self, value: impl Fn(&Shard) -> u64) -> u64 {
        let replica = |local: &LocalReplica| Arc::clone(&local.replica);
        let replicas: Vec<_> = self.rows.read().values().map(replica).collect();
        replicas.iter().map(|one| value(&one.read())).sum()
    }

    pub(crate) fn put(&self, shard: ShardId, local: LocalReplica) {
        self.rows.write().insert(shard, local);
    }

    /// Registers a new leader and forwards the early requests to it. The lock is held meanwhile, so
    /// later requests cannot overtake them.
    pub(crate) fn set_leader(&self, shard: ShardId, leader: LeaderHandle) {
        if let Some(local) = self.rows.write().get_mut(&shard) {
            local.early.open(&leader);
            local.leader = Some(leader);
        }
        self.leaders_changed.send_replace(());
    }

    pub(crate) fn clear_leader(&self, shard: ShardId) {
        if let Some(local) = self.rows.write().get_mut(&shard) {
            local.leader = None;
        }
        self.leaders_changed.send_replace(());
    }

    /// Redirects the early requests of replicas that no longer lead or have gone too long without a
    /// majority.
    ///
    /// The write lock ensures that every caller that saw the replica leading has already queued its
    /// request.
    pub(crate) fn expire_early(&self) {
        let (rows, now) = (self.rows.write(), self.deps.now());
        for local in rows.values() {
            let Some(since) = local.early.since() else {
                continue;
            };
            let is_late = now.saturating_sub(since) >= EARLY_REQUEST_TIMEOUT;
            if is_late || !local.role.borrow().leads {
                local.early.clear(self.follows(local));
            }
        }
    }

    /// Passes drafts to the shard's leader if that is local, and redirects them otherwise.
    pub(crate) fn publish(&self, shard: ShardId, works: Vec<Work>) {
        let rows = self.rows.read();
        let Some(local) = rows.get(&shard) else {
            let reroute = |work: Work| work.ticket.reroute(Redirect::default());
            return works.into_iter().for_each(reroute);
        };
        if let Some(leader) = &local.leader {
            return leader.publish(works);
        }
        for work in works {
            let sent_back = match local.role.borrow().leads {
                true => local.early.draft(work),
                false => Some(work),
            };
            if let Some(work) = sent_back {
                work.ticket.reroute(self.follows(local));
            }
        }
    }

    pub(crate) fn remove(&self, shard: ShardId) -> Option<LocalReplica> {
        self.rows.write().remove(&shard)
    }

    fn follows(&self, local: &LocalReplica) -> Redirect {
        redirect(&local.role.borrow(), &self.deps.view.borrow())
    }

    /// Returns a redirect to the leader that the local replica follows, if there is a local
    /// replica.
    pub(crate) fn redirect(&self, shard: ShardId) -> Redirect {
        let rows = self.rows.read();
        let follows = rows.get(&shard).map(|local| self.follows(local));
        follows.unwrap_or_default()
    }

    /// Returns the name of the node that leads a shard, for log messages.
    pub(crate) fn leader_name(&self, shard: ShardId) -> String {
        let leader = self.redirect(shard).leader;
        let view = self.deps.view.borrow();
        let node = leader.and_then(|id| view.nodes.get(&id));
        node.map_or_else(|| "nobody yet".to_owned(), |node| node.name.clone())
    }

    /// Like [`Self::redirect`], for leader discovery. A leader without contact with a majority
    /// cannot know whether it still leads, so it reports no leader.
    pub(crate) fn leader(&self, shard: ShardId) -> Redirect {
        let mut redirect = self.redirect(shard);
        let leader = self.leader_handle(shard);
        if leader.is_some_and(|leader| leader.lead.holds() && !leader.lead.serves()) {
            redirect.leader = None;
        }
        redirect
    }
}

impl Shards for Directory {
    fn attach(&self, link: &Arc<DeliveryLink>, request: AttachRequest) {
        let rows = self.rows.read();
        let local = rows.get(&request.attach.shard);
        let request = Pending::Attach(Arc::clone(link), request);
        let Some(local) = local else {
            return request.reroute(Redirect::default());
        };
        match &local.leader {
            Some(leader) => leader.submit(request),
            None if local.role.borrow().leads => local.early.attach(request, self.deps.now()),
            None => request.reroute(self.follows(local)),
        }
    }

    fn detach(&self, link: LinkId, shard: ShardId, gone: Vec<(TopicName, AttachId)>) {
        let rows = self.rows.read();
        let Some(local) = rows.get(&shard) else {
            return;
        };
        match &local.leader {
            // A stopped actor has already ended its attachments.
            Some(leader) => {
                leader.tell(Msg::Detach(link, gone));
            }
            None => gone
                .iter()
                .for_each(|(_, id)| local.early.detach(link, *id)),
        }
    }
}
