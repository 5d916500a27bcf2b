//! The broker's implementation of [`Peer`]. It routes requests from the local edge and from other
//! nodes to their shards.

mod deletion;
mod describe;
mod erasure;
mod outbound;
mod pages;
mod patterns;
mod resume;
mod state;
mod topics;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fanfare_consensus::{ConfirmError, ProposeError};
use fanfare_core::admission::Saturation;
use fanfare_core::attach::LinkId;
use fanfare_core::code::Code;
use fanfare_core::erasure::{EraseRequest, EraseStep};
use fanfare_core::gap::{Gap, GapReason, Page, Resumed};
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::leader::refusals::REPLICAS_DIFFER;
use fanfare_core::link::{
    EdgeMessage, LeaderMessage, PageRequest, PublishReply, PublishRequest, ReadError, Redirect,
    ResumeRequest,
};
use fanfare_core::message::Draft;
use fanfare_core::name::TopicName;
use fanfare_core::outbound::call::Call;
use fanfare_core::pattern_link::{FollowUpdate, Followed, MatchRequest, Matches, ShardPlace};
use fanfare_core::presence::link::{ClaimRequest, Report};
use fanfare_core::presence::{MemberList, MemberQuery};
use fanfare_core::receipt::{Receipt, Refusal};
use fanfare_core::shard::{Command, Entry, Outcome, Reading, RuleReport, Shard, Unreadable};
use fanfare_core::state::{State, StateRequest};
use fanfare_core::usage::{UsageRequest, UsageStep};
use fanfare_host::{Cancelled, cpu_delay};
use fanfare_rpc::batch::Batches;
use fanfare_rpc::peer::{Peer, Read, Replies};
use fanfare_rpc::topics::{Deletion, Preview, TopicCommand, TopicRow};
use futures_util::StreamExt as _;
use futures_util::future::{BoxFuture, join_all};
use tokio::sync::{mpsc, oneshot};

use crate::archive::{Fault, Reader};
use crate::deliver::{DeliveryLink, Shards};
use crate::directory::Directory;
use crate::gauge_guard::GaugeGuard;
use crate::leader_handle::LeaderHandle;
use crate::leadership::Leadership;
use crate::pattern_link::PatternLink;
use crate::pending::{Pending, Reply};
use crate::presence_link::PresenceLink;
use crate::publish::PublishLink;
use crate::replica::Replica;
use crate::shared::Shared;
use pages::page;
use resume::resume_in_time;

/// The timeout for a change to a topic.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for a read of an ephemeral topic, which may first have to reserve epochs.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// This node's broker as a peer.
pub(crate) struct Service {
    shared: Arc<Shared>,
    links: AtomicU64,
}

impl Service {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self {
            shared,
            links: AtomicU64::new(1),
        }
    }
}

impl Peer for Service {
    fn publish(&self, drafts: Batches<PublishRequest>) -> Batches<PublishReply> {
        let Shared {
            deps,
            directory,
            stop,
            ..
        } = &*self.shared;
        let (clock, directory) = (Arc::clone(&deps.groups.clock), Arc::clone(directory));
        PublishLink::new(Arc::clone(&deps.metrics)).serve(
            drafts.take_until(Cancelled::new(stop)).boxed(),
            move || clock.now(),
            move |shard, works| directory.publish(shard, works),
        )
    }

    fn deliver(
        &self,
        edge: NodeId,
        messages: mpsc::Receiver<EdgeMessage>,
    ) -> Batches<LeaderMessage> {
        let id = LinkId(self.links.fetch_add(1, Ordering::Relaxed));
        let link = Arc::new(DeliveryLink::new(id, edge, self.shared.links.child_token()));
        self.shared.delivery_links.add(&link);
        let shards: Arc<dyn Shards> = Arc::clone(&self.shared.directory) as Arc<dyn Shards>;
        let shared = Arc::clone(&self.shared);
        let reading = Arc::clone(&link);
        self.shared.deps.tasks().spawn(async move {
            let _open = GaugeGuard::new(&shared.deps.metrics.delivery_links, 1);
            let tenants = || shared.quotas.tenants();
            reading.read(messages, shards, tenants).await;
        });
        link.outgoing(Arc::clone(&self.shared.deps.groups.clock))
    }

    fn presence(
        &self,
        edge: NodeId,
        reports: mpsc::Receiver<Report>,
    ) -> mpsc::Receiver<ClaimRequest> {
        PresenceLink::open(&self.shared, edge, reports)
    }

    fn members(&self, shard: ShardId, query: MemberQuery) -> Read<MemberList> {
        let shared = Arc::clone(&self.shared);
        Box::pin(async move {
            let lead = confirmed_leader(&shared.directory, shard).await?.lead;
            tokio::select! { biased;
                () = lead.over.cancelled() => Err(ReadError::Reroute(lead.redirect())),
                () = lead.presence.opened.cancelled() => Ok(lead.presence.list(&query)),
                () = lead.clock.sleep(READ_TIMEOUT) => Err(read_timed_out()),
            }
        })
    }

    fn resume_from(
        &self,
        shard: ShardId,
        requests: Vec<ResumeRequest>,
        wait_ms: u32,
    ) -> BoxFuture<'static, Vec<Result<Resumed, ReadError>>> {
        let shared = Arc::clone(&self.shared);
        Box::pin(async move {
            let leader = match confirmed_leader(&shared.directory, shard).await {
                Ok(leader) => leader,
                Err(no) => return vec![Err(no); requests.len()],
            };
            let wait = Duration::from_millis(u64::from(wait_ms));
            let until = shared.deps.now() + wait;
            let responses = requests.into_iter().map(|request| {
                let is_shared = wait_ms > 0 && request.min_position.is_none();
                resume_in_time(&leader, request, until, is_shared)
            });
            join_all(responses).await
        })
    }

    fn try_resume(&self, shard: ShardId, request: &ResumeRequest) -> Option<Resumed> {
        let lead = self.shared.directory.lead(shard)?;
        if !lead.group.is_alone() || !lead.holds() || lead.is_halted() {
            return None;
        }
        let (topic, since, poll) = (&request.topic, request.since, request.poll);
        if let Some(joined) = topic.joined() {
            return lead.resume_members(&joined, since);
        }
        let stored = lead
            .replica
            .read()
            .resume_from(topic, since, poll, lead.term);
        match stored {
            // A poll has no attachment, so only its requests to the actor keep the topic active.
            Err(Unreadable::Ephemeral) if !poll => lead.fast_path.resume_from(topic, since),
            stored => stored.ok(),
        }
    }

    fn place(&self, shard: ShardId, draft: &Draft) -> Option<Receipt> {
        self.shared.directory.lead(shard)?.place(draft)
    }

    fn page(&self, request: PageRequest) -> Read<Page> {
        let shared = Arc::clone(&self.shared);
        Box::pin(async move {
            let redirect = shared.directory.redirect(request.shard);
            let Some(local) = shared.directory.get(request.shard) else {
                return Err(ReadError::Reroute(redirect));
            };
            let serving = local.leader.clone().filter(|leader| leader.lead.serves());
            let needs_leader = request.leader || local.replica.is_quarantined();
            if needs_leader && serving.is_none() {
                return Err(ReadError::Reroute(redirect));
            }
            page(&local, serving, request, redirect).await
        })
    }

    fn state(&self, shard: ShardId, request: StateRequest) -> Read<State> {
        Box::pin(state::read(Arc::clone(&self.shared), shard, request))
    }

    fn follow(&self, updates: mpsc::Receiver<FollowUpdate>) -> mpsc::Receiver<Followed> {
        PatternLink::open(&self.shared, updates)
    }

    fn matching(&self, request: MatchRequest) -> Read<Matches> {
        let shared = Arc::clone(&self.shared);
        Box::pin(async move { patterns::matching(&shared, request).await })
    }

    fn heads(
        &self,
        shards: Vec<ShardId>,
    ) -> BoxFuture<'static, Vec<Result<ShardPlace, ReadError>>> {
        let shared = Arc::clone(&self.shared);
        Box::pin(async move {
            let heads = shards
                .into_iter()
                .map(|shard| patterns::head(&shared, shard));
            join_all(heads).await
        })
    }

    fn outbound_calls(&self, calls: Vec<(ShardId, Call)>) -> Replies {
        let shared = Arc::clone(&self.shared);
        Box::pin(async move {
            let execute = |(shard, call)| outbound::execute(&shared, shard, call);
            join_all(calls.into_iter().map(execute)).await
        })
    }

    fn saturation(&self) -> BoxFuture<'static, Option<Saturation>> {
        let shared = Arc::clone(&self.shared);
        Box::pin(async move {
            let groups = &shared.deps.groups;
            let cpu = cpu_delay(&*groups.clock).await;
            let leads = shared.directory.leads().into_values();
            let since = leads.filter_map(|lead| *lead.backlog_since.lock()).min();
            let now = shared.deps.now();
            let in_shards = now.saturating_sub(since.unwrap_or(now));
            Some(Saturation {
                cpu,
                disk_writes: in_shards.max(groups.store.log().backlog()),
                disk_reads: shared.storage.waiting_reads.longest_wait(now),
            })
        })
    }

    fn leader(&self, shard: ShardId) -> BoxFuture<'static, Redirect> {
        let redirect = self.shared.directory.leader(shard);
        Box::pin(async move { redirect })
    }

    fn topics(&self, shard: ShardId, command: TopicCommand) -> Read<Vec<TopicRow>> {
        let shared = Arc::clone(&self.shared);
        Box::pin(async move {
            let leader = local_leader(&shared.directory, shard)?;
            let view = Arc::clone(&shared.deps.view.borrow());
            let mut rows = topics::execute(&leader, &view, command).await?;
            topics::add_pattern_rules(&mut rows, &view);
            Ok(rows)
        })
    }

    fn delete_messages(&self, shard: ShardId, deletion: Deletion) -> Read<u64> {
        let shared = Arc::clone(&self.shared);
        Box::pin(async move {
            let leader = local_leader(&shared.directory, shard)?;
            deletion::execute(&leader, deletion).await
        })
    }

    fn erase(&self, shard: ShardId, request: EraseRequest) -> Read<EraseStep> {
        Box::pin(erasure::step(Arc::clone(&self.shared), shard, request))
    }

    fn preview(&self, shard: ShardId, change: Preview) -> Read<RuleReport> {
        let shared = Arc::clone(&self.shared);
        Box::pin(async move {
            let leader = confirmed_leader(&shared.directory, shard).await?;
            describe::preview(&leader.lead, &change).await
        })
    }

    fn usage(&self, shard: ShardId, request: UsageRequest) -> Read<UsageStep> {
        let shared = Arc::clone(&self.shared);
        Box::pin(async move {
            let lead = confirmed_leader(&shared.directory, shard).await?.lead;
            let step = crate::usage::read_step(&lead.replica, request, lead.running_ms()).await;
            step.map_err(|fault| unreadable(&lead, &fault))
        })
    }
}

/// Returns the shard's leader if it is local, and a redirect otherwise.
fn local_leader(directory: &Directory, shard: ShardId) -> Result<LeaderHandle, ReadError> {
    let leader = directory.leader_handle(shard);
    leader.ok_or_else(|| ReadError::Reroute(directory.redirect(shard)))
}

/// Like [`local_leader`], but also confirms the leadership with a majority.
async fn confirmed_leader(
    directory: &Directory,
    shard: ShardId,
) -> Result<LeaderHandle, ReadError> {
    let leader = local_leader(directory, shard)?;
    confirm(&leader).await?;
    Ok(leader)
}

/// Confirms the leadership with a majority, then checks the term again.
async fn confirm(leader: &LeaderHandle) -> Result<(), ReadError> {
    if leader.lead.is_halted() {
        return Err(refused(Code::NotReady, REPLICAS_DIFFER));
    }
    match leader.confirmer.confirm().await {
        Ok(()) if leader.lead.holds() => Ok(()),
        Ok(()) | Err(ConfirmError::NotLeader { .. } | ConfirmError::Stopped) => {
            Err(ReadError::Reroute(leader.lead.redirect()))
        }
        Err(ConfirmError::NoQuorum) => Err(refused(
            Code::NotReady,
            "no majority confirmed the shard's leader",
        )),
    }
}

/// Sends a read through the shard's actor to an ephemeral topic, and waits for the response.
async fn read_through_actor<T>(
    leader: &LeaderHandle,
    request: impl FnOnce(Reply<T>) -> Pending,
) -> Result<T, ReadError> {
    let lead = &leader.lead;
    let (reply, response) = oneshot::channel();
    leader.submit(request(reply));
    tokio::select! { biased;
        response = response => response.unwrap_or_else(|_| Err(ReadError::Reroute(lead.redirect()))),
        () = lead.clock.sleep(READ_TIMEOUT) => Err(read_timed_out()),
    }
}

fn refused(code: Code, why: &str) -> ReadError {
    ReadError::Refused(Refusal::new(code, why))
}

fn read_timed_out() -> ReadError {
    refused(Code::NotReady, "the topic did not respond in time")
}

/// Returns the error for a read that the leader's files could not serve.
fn unreadable(lead: &Leadership, fault: &Fault) -> ReadError {
    fault.to_reader(!lead.group.is_alone())
}

/// Like [`Replica::query`], but treats `$members` topics as ephemeral. The shard's state does not
/// contain them, and would report them as not created yet.
async fn query<T: Send + 'static>(
    replica: &Replica,
    topic: &TopicName,
    in_memory: impl FnOnce(&Shard) -> Result<T, Unreadable>,
    on_disk: impl Fn(&Reading, &Reader<'_>) -> Result<T, Fault> + Send + 'static,
) -> Result<Result<T, Unreadable>, Fault> {
    match topic.is_members() {
        true => Ok(Err(Unreadable::Ephemeral)),
        false => replica.query(topic, in_memory, on_disk).await,
    }
}

/// Records a request for a position beyond the head of a confirmed leader (C17). Each one is
/// counted, but at most one a minute is logged, because any client can invent such a position.
fn record_position_ahead(leader: &LeaderHandle, topic: &TopicName, gap: Gap) {
    if gap.reason == GapReason::PositionAhead {
        leader.lead.deps.metrics.positions_ahead.inc();
        if !leader.lead.may_log() {
            return;
        }
        let (shard, term) = (leader.lead.shard, leader.lead.term);
        tracing::error!(
            %shard, %term, %topic, position = %gap.from, head = %gap.to,
            "a position is beyond the confirmed head: acknowledged messages may be lost, or a client uses the \
             position of another topic"
        );
    }
}

/// Proposes a change to a topic and waits for the outcome.
async fn change(leader: &LeaderHandle, command: Command) -> Result<Outcome, ReadError> {
    let lead = &leader.lead;
    if !lead.holds() {
        return Err(ReadError::Reroute(lead.redirect()));
    }
    // Deletions and lower limits are how an operator makes room.
    let may_use_reserve = !matches!(command, Command::Create { .. }) && lead.group.has_reserve();
    if !(lead.has_room() || may_use_reserve) {
        let code = Code::StorageFull;
        return Err(refused(code, code.title()));
    }
    // A replica that cannot read the row of an entry stalls, so such an entry is not proposed.
    let loaded = lead.replica.load(command.topics(), false).await.map(drop);
    loaded.map_err(|fault| unreadable(lead, &fault))?;
    let entry = Entry {
        running_ms: lead.running_ms(),
        command,
    };
    match lead.group.propose(lead.term, entry, CHANGE_TIMEOUT).await {
        Ok((at, outcome)) if at.term == lead.term => Ok(outcome),
        Ok(_) | Err(ProposeError::Unknown) => {
            let why = "the outcome is unknown: check the topic";
            let unknown = Refusal::new(Code::OutcomeUnknown, why).as_publish();
            Err(ReadError::Refused(unknown))
        }
        Err(ProposeError::NoQuorum) => Err(refused(
            Code::NoQuorum,
            "the shard's leader has no majority",
        )),
        Err(ProposeError::NotLeader { .. } | ProposeError::Stopped) => {
            Err(ReadError::Reroute(lead.redirect()))
        }
    }
}

fn not_found(topic: &TopicName) -> ReadError {
    let code = Code::TopicNotFound;
    ReadError::Refused(Refusal::new(code, code.title()).topic(topic.clone()))
}

fn head_too_low(topic: &TopicName) -> ReadError {
    let why = "the topic's head has not reached the requested position yet";
    ReadError::Refused(Refusal::new(Code::NotReady, why).topic(topic.clone()))
}
