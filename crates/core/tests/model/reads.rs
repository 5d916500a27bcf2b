//! Resume and page requests, with redirects. The edge retries until it gets a response or times
//! out. A leader confirms its leadership before it reports a head.

use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::ephemeral::Ephemeral;
use fanfare_core::gap::{Answer, Gap, GapReason, Page, Resumed, Since};
use fanfare_core::id::{NodeId, ShardId, Term};
use fanfare_core::leader::{Blocked, Use};
use fanfare_core::link::{ReadError, Run};
use fanfare_core::name::TopicName;
use fanfare_core::position::Position;
use fanfare_core::receipt::Refusal;
use fanfare_core::shard::Unreadable;

use crate::sabotage::Sabotage;
use crate::session::PAGE;
use crate::world::World;

/// A read in flight.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) edge: NodeId,
    topic: TopicName,
    shard: ShardId,
    what: ReadKind,
    requester: Requester,
    deadline: Duration,
    pub(crate) not_before: Duration,
    /// The node that it was sent to, and when.
    pub(crate) target: Option<(NodeId, Duration)>,
    attempt: u32,
    /// The term and index that the leader must have applied, set once a majority has confirmed it.
    confirmed: Option<(Term, usize)>,
    /// The read waits until more than this many entries are applied.
    pub(crate) stuck_at: Option<usize>,
    pub(crate) back: Option<Result<Reply, ReadError>>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum ReadKind {
    Resume(Since),
    Page { after: Position, leader: bool },
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Requester {
    Session(u64),
    /// Fills a hole in a relay's tail, after this many pages.
    Relay(u32),
}

#[derive(Clone, Debug)]
pub(crate) enum Reply {
    Resumed(Resumed),
    Page(Page),
}

/// A node's response to a read, or `None` while it has to wait.
type Served<T = Reply> = Option<Result<T, ReadError>>;

const READY_TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(25);

impl World {
    pub(crate) fn start_read(
        &mut self,
        edge: NodeId,
        topic: &TopicName,
        what: ReadKind,
        requester: Requester,
    ) {
        let id = self.fresh();
        let call = Call {
            edge,
            topic: topic.clone(),
            shard: self.shard_of(topic),
            what,
            requester,
            deadline: self.now + READY_TIMEOUT,
            not_before: self.now,
            target: None,
            attempt: 0,
            confirmed: None,
            stuck_at: None,
            back: None,
        };
        self.calls.insert(id, call);
    }

    /// Sends a read to the node that the edge expects to have the data.
    pub(crate) fn route(&mut self, id: u64) {
        let Some(call) = self.calls.get(&id).cloned() else {
            return;
        };
        if call.target.is_some() || self.now < call.not_before {
            return;
        }
        if self.now >= call.deadline {
            self.calls.remove(&id);
            let refusal = Refusal::new(Code::NotReady, "nobody answered");
            return self.deliver_read(&call, Err(refusal));
        }
        let leader = match call.what {
            ReadKind::Resume(_) => true,
            ReadKind::Page { leader, .. } => leader,
        };
        let target = if !leader {
            let voters = &self.groups[&call.shard].voters;
            match voters.contains(&call.edge) && call.attempt == 0 {
                true => Some(call.edge),
                false => self.rng.pick(voters),
            }
        } else if call.attempt <= 1 {
            Some(self.assumed_leader(call.edge, call.shard).0)
        } else {
            self.seek(call.edge, call.shard)
                .and_then(|found| found.leader)
        };
        let reached = target.filter(|node| self.is_up(*node));
        let now = self.now;
        if let Some(call) = self.calls.get_mut(&id) {
            call.target = reached.map(|node| (node, now));
            call.confirmed = None;
            call.stuck_at = None;
            if reached.is_none() {
                call.attempt += 1;
                call.not_before = now + PAUSE;
            }
        }
    }

    /// Returns true if the target node can work on the call.
    pub(crate) fn may_serve(&self, call: &Call) -> bool {
        let Some((target, _)) = call.target.filter(|_| call.back.is_none()) else {
            return false;
        };
        let replica = self.groups[&call.shard].replicas.get(&target);
        let moved = replica.is_none_or(|replica| call.stuck_at != Some(replica.applied));
        moved && self.is_up(target) && !self.is_held(call.edge, target)
    }

    /// Lets the target node respond, or wait until it can.
    pub(crate) fn serve_read(&mut self, id: u64) {
        let Some(call) = self.calls.get(&id).cloned() else {
            return;
        };
        let Some((node, _)) = call.target else { return };
        let replica = self.groups[&call.shard].replicas.get(&node);
        let applied = replica.map(|replica| replica.applied);
        let served = match call.what {
            _ if applied.is_none() => self.reroute_read(&call, node),
            ReadKind::Resume(since) => self.serve_resume(id, &call, node, since),
            ReadKind::Page { after, leader } => self.serve_page(id, &call, node, after, leader),
        };
        if let Some(call) = self.calls.get_mut(&id) {
            match served {
                Some(_) => call.back = served,
                None => call.stuck_at = applied,
            }
        }
    }

    /// Confirms the leadership with a majority, and then waits until everything committed by then
    /// is applied. Returns `None` while waiting, and `Some(false)` if the leadership is not
    /// confirmed.
    fn confirm(&mut self, id: u64, call: &Call, node: NodeId) -> Option<bool> {
        if self.sabotage == Some(Sabotage::RespondUnconfirmed) {
            return Some(true);
        }
        let group = &self.groups[&call.shard];
        let term = group.term;
        let replica = &group.replicas[&node];
        if replica.lead.is_none() || !self.truly_leads(call.shard, node) {
            return Some(false);
        }
        let (index, applied) = (group.log.len(), replica.applied);
        let waits = applied < index;
        let wanted = match call.confirmed {
            Some((of, wanted)) if of == term => wanted,
            Some(_) | None => index,
        };
        if let Some(call) = self.calls.get_mut(&id) {
            call.confirmed = Some((term, wanted));
        }
        if waits {
            self.oracle.reach("read: waits for apply");
        }
        (applied >= wanted).then_some(true)
    }

    fn serve_resume(&mut self, id: u64, call: &Call, node: NodeId, since: Since) -> Served {
        if !self.confirm(id, call, node)? {
            return self.reroute_read(call, node);
        }
        let (replica, term) = ((call.shard, node), self.groups[&call.shard].term);
        let Some(read) = self.query(
            replica,
            &call.topic,
            |rows| rows.resume_from(&call.topic, since, false, term),
            |reading, files| reading.resume_from(files, since, term),
        ) else {
            return Some(Err(unreadable()));
        };
        let mut read = match read {
            Ok(resumed) => {
                self.check_resumed(replica, &call.topic, &resumed);
                Ok(resumed)
            }
            Err(Unreadable::TopicNotFound) => Err(not_found()),
            Err(Unreadable::NotLoaded | Unreadable::OnDisk) => {
                unreachable!("a query reads the files")
            }
            Err(Unreadable::NotBegun) => return None,
            Err(Unreadable::Ephemeral) => {
                self.read_stream(call, node, |stream| stream.resume_from(since, term))?
            }
        };
        if self.sabotage == Some(Sabotage::RecoverBelowStart)
            && let Ok(resumed) = &mut read
            && let Answer::Gap(gap) = resumed.answer
            && matches!(gap.reason, GapReason::Trimmed(_))
        {
            resumed.answer = Answer::Recovered(gap.to);
        }
        Some(read.map(Reply::Resumed))
    }

    fn serve_page(
        &mut self,
        id: u64,
        call: &Call,
        node: NodeId,
        after: Position,
        leader: bool,
    ) -> Served {
        let replica = &self.groups[&call.shard].replicas[&node];
        let serves = replica.lead.is_some() && self.has_lease(call.shard, node);
        if leader && !serves {
            return self.reroute_read(call, node);
        }
        let limit = 1 + u32::try_from(self.rng.below(PAGE as usize)).unwrap_or(0);
        let Some(read) = self.query(
            (call.shard, node),
            &call.topic,
            |rows| rows.page(&call.topic, after, limit, Run::MAX_BYTES),
            |reading, files| reading.page(files, after, limit, Run::MAX_BYTES),
        ) else {
            return Some(Err(unreadable()));
        };
        let mut read = match read {
            Ok(page) => {
                self.check_page((call.shard, node), &call.topic, &page);
                Ok(page)
            }
            Err(Unreadable::TopicNotFound) => Err(not_found()),
            Err(Unreadable::NotLoaded | Unreadable::OnDisk) => {
                unreachable!("a query reads the files")
            }
            Err(Unreadable::NotBegun) => return self.reroute_read(call, node),
            Err(Unreadable::Ephemeral) => self.read_stream(call, node, |stream| {
                stream.page(after, limit, Run::MAX_BYTES)
            })?,
        };
        if let Ok(page) = &mut read
            && after > page.head
        {
            if !serves || !self.confirm(id, call, node)? {
                return self.reroute_read(call, node);
            }
            let gap = Gap::new(GapReason::PositionAhead, after, page.head);
            page.gap.get_or_insert(gap);
        }
        Some(read.map(Reply::Page))
    }

    fn reroute_read<T>(&self, call: &Call, node: NodeId) -> Served<T> {
        Some(Err(ReadError::Reroute(self.redirect(call.shard, node))))
    }

    /// Reads an ephemeral stream, creating it if needed. Returns `None` until it has an epoch.
    fn read_stream<T>(
        &mut self,
        call: &Call,
        node: NodeId,
        read: impl FnOnce(&Ephemeral) -> T,
    ) -> Served<T> {
        let (shard, topic) = (call.shard, &call.topic);
        let served = self.with_leadership(shard, node, |world, lead| {
            match world.open_topic(shard, node, lead, topic, Use::Read) {
                Ok(()) => {}
                Err(Blocked::Waits) => return None,
                Err(Blocked::Refused(why)) => {
                    let refusal = why.to_reader(topic.clone());
                    return Some(Err(ReadError::Refused(refusal)));
                }
            }
            let running_ms = world.running_ms(lead, shard, node);
            let stream = lead.topics.get_mut(topic)?.feed.stream(running_ms)?;
            world.oracle.trimmed(topic, stream.history().start());
            Some(Ok(read(stream)))
        });
        served.unwrap_or_else(|| self.reroute_read(call, node))
    }

    /// Delivers the response to the edge.
    pub(crate) fn deliver_read_reply(&mut self, id: u64) {
        let Some(mut call) = self.calls.remove(&id) else {
            return;
        };
        let now = self.now;
        match call.back.take() {
            Some(Ok(reply)) => self.deliver_read(&call, Ok(reply)),
            Some(Err(ReadError::Refused(refusal))) => self.deliver_read(&call, Err(refusal)),
            Some(Err(ReadError::Reroute(redirect))) => {
                let news = self.learn(call.edge, call.shard, redirect);
                let at_once = news && redirect.leader.is_some() && call.attempt == 0;
                call.attempt += 1;
                call.not_before = if at_once { now } else { now + PAUSE };
                call.target = None;
                self.calls.insert(id, call);
            }
            None => drop(self.calls.insert(id, call)),
        }
    }

    fn deliver_read(&mut self, call: &Call, result: Result<Reply, Refusal>) {
        let (edge, topic) = (call.edge, call.topic.clone());
        match (call.requester, call.what) {
            (Requester::Session(id), ReadKind::Resume(_)) => {
                let resumed = result.map(|reply| match reply {
                    Reply::Resumed(resumed) => resumed,
                    Reply::Page(_) => unreachable!("a standing was asked for"),
                });
                self.begin(edge, id, resumed);
            }
            (Requester::Session(id), ReadKind::Page { after, leader }) => {
                self.on_session_page(edge, id, after, leader, page_of(result));
            }
            (Requester::Relay(pages), _) => {
                self.on_relay_page(edge, &topic, pages, page_of(result));
            }
        }
    }

    /// Retries or fails the reads that have no response.
    pub(crate) fn tick_reads(&mut self) {
        let now = self.now;
        for call in self.calls.values_mut() {
            call.stuck_at = None;
            let late = call
                .target
                .is_some_and(|(_, then)| now.saturating_sub(then) >= RESPONSE_TIMEOUT);
            if late || (call.target.is_some() && now >= call.deadline) {
                call.target = None;
                call.back = None;
                call.attempt += 1;
                call.not_before = now;
            }
        }
    }
}

fn page_of(result: Result<Reply, Refusal>) -> Result<Page, Refusal> {
    result.map(|reply| match reply {
        Reply::Page(page) => page,
        Reply::Resumed(_) => unreachable!("a page was asked for"),
    })
}

fn unreadable() -> ReadError {
    ReadError::Refused(Refusal::new(
        Code::NotReady,
        "the history cannot be read now",
    ))
}

fn not_found() -> ReadError {
    ReadError::Refused(Refusal::new(Code::TopicNotFound, "no such topic"))
}
