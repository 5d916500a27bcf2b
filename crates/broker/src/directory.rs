//! The replicas that run on this node, by shard: written by the supervisor, read by the service and
//! by the links, which find the way to a leader here.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fanfare_consensus::{Group, Role};
use fanfare_core::attach::LinkId;
use fanfare_core::id::{ReplicaId, ShardId};
use fanfare_core::link::{AttachId, Redirect};
use fanfare_core::name::TopicName;
use parking_lot::RwLock;
use tokio::sync::watch;

use crate::deliver::{AttachRequest, DeliveryLink, Shards};
use crate::early::EarlyRequests;
use crate::leader_handle::LeaderHandle;
use crate::leadership::{Leadership, redirect};
use crate::machine::{Replica, ShardMachine};
use crate::messages::Msg;
use crate::options::BrokerDeps;
use crate::pending::Pending;
use crate::publish::Work;

/// A replica that runs here.
#[derive(Clone)]
pub(crate) struct Local {
    pub(crate) id: ReplicaId,
    pub(crate) group: Group<ShardMachine>,
    pub(crate) replica: Arc<Replica>,
    pub(crate) role: watch::Receiver<Role>,
    /// While it leads and may answer for the shard.
    pub(crate) leader: Option<LeaderHandle>,
    /// Who came after it was elected and before it may answer.
    pub(crate) early: Arc<EarlyRequests>,
}

/// All of them.
pub(crate) struct Directory {
    rows: RwLock<BTreeMap<ShardId, Local>>,
    /// Says that a leadership has begun or ended.
    leaders_changed: watch::Sender<()>,
    deps: Arc<BrokerDeps>,
}

/// How long somebody waits with the early requests: an elected leader that has no majority never leads.
const EARLY_WITHIN: Duration = Duration::from_secs(1);

impl Directory {
    pub(crate) fn new(deps: Arc<BrokerDeps>) -> Self {
        Self {
            rows: RwLock::default(),
            leaders_changed: watch::Sender::new(()),
            deps,
        }
    }

    pub(crate) fn get(&self, shard: ShardId) -> Option<Local> {
        self.rows.read().get(&shard).cloned()
    }

    pub(crate) fn leader_handle(&self, shard: ShardId) -> Option<LeaderHandle> {
        self.rows.read().get(&shard)?.leader.clone()
    }

    /// The leadership of a shard that is led here.
    pub(crate) fn lead(&self, shard: ShardId) -> Option<Arc<Leadership>> {
        let rows = self.rows.read();
        let leader = rows.get(&shard)?.leader.as_ref()?;
        Some(Arc::clone(&leader.lead))
    }

    /// All leaderships here.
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

    pub(crate) fn all(&self) -> Vec<(ShardId, Local)> {
        let rows = self.rows.read();
        rows.iter()
            .map(|(shard, local)| (*shard, local.clone()))
            .collect()
    }

    pub(crate) fn put(&self, shard: ShardId, local: Local) {
        self.rows.write().insert(shard, local);
    }

    /// A leadership begins: who came early goes in before anybody who comes later, since the
    /// lock is held until they have.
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

    /// Sends back who waits for a leadership that does not come: the replica leads no more, or too long
    /// without a majority. Under the lock: who saw it lead has come in.
    pub(crate) fn expire_early(&self) {
        let (rows, now) = (self.rows.write(), self.deps.now());
        for local in rows.values() {
            let Some(since) = local.early.since() else {
                continue;
            };
            let is_late = now.saturating_sub(since) >= EARLY_WITHIN;
            if is_late || !local.role.borrow().leads {
                local.early.clear(self.follows(local));
            }
        }
    }

    /// Brings a draft to the shard's leader, if it is here; else it is sent back.
    pub(crate) fn publish(&self, work: Work) {
        let rows = self.rows.read();
        let Some(local) = work.ticket.shard().and_then(|shard| rows.get(&shard)) else {
            return work.ticket.reroute(Redirect::default());
        };
        if let Some(leader) = &local.leader {
            return leader.ask(Pending::Publish(Box::new(work)));
        }
        let sent_back = match local.role.borrow().leads {
            true => local.early.draft(work),
            false => Some(work),
        };
        if let Some(work) = sent_back {
            work.ticket.reroute(self.follows(local));
        }
    }

    pub(crate) fn remove(&self, shard: ShardId) -> Option<Local> {
        self.rows.write().remove(&shard)
    }

    fn follows(&self, local: &Local) -> Redirect {
        redirect(&local.role.borrow(), &self.deps.view.borrow())
    }

    /// Whom this node's replica of the shard follows, if it has one.
    pub(crate) fn redirect(&self, shard: ShardId) -> Redirect {
        let rows = self.rows.read();
        let follows = rows.get(&shard).map(|local| self.follows(local));
        follows.unwrap_or_default()
    }

    /// The name of the node that leads a shard, for people.
    pub(crate) fn leader_name(&self, shard: ShardId) -> String {
        let leader = self.redirect(shard).leader;
        let view = self.deps.view.borrow();
        let node = leader.and_then(|id| view.nodes.get(&id));
        node.map_or_else(|| "nobody yet".to_owned(), |node| node.name.clone())
    }

    /// The same for those who seek a leader: one that leads and hears no majority does not know
    /// whether it still leads, and names nobody.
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
            Some(leader) => leader.ask(request),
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
            // An actor that has stopped has ended its attachments.
            Some(leader) => {
                leader.tell(Msg::Detach(link, gone));
            }
            None => gone
                .iter()
                .for_each(|(_, id)| local.early.detach(link, *id)),
        }
    }
}
