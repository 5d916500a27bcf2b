//! Tracks the members of the topics whose `$members` topic belongs to a shard led by this node.
//!
//! `core::presence::Rooms` makes the decisions. It is behind a lock instead of in the shard's
//! actor, so that a publish waits for at most one batch of claims, however many clients are
//! joining.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use fanfare_core::attach::{LinkId, Listener, Notice, Pushed};
use fanfare_core::erasure::Occupancy;
use fanfare_core::fair::Crowded;
use fanfare_core::gap::{Resumed, Since};
use fanfare_core::id::{NodeId, Term};
use fanfare_core::level::PRESENCE;
use fanfare_core::link::{AttachId, Ended};
use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_core::position::Epoch;
use fanfare_core::presence::link::{Claimant, Claims};
use fanfare_core::presence::{EventBudget, MemberList, MemberQuery, NoStream, RoomPools, Rooms};
use fanfare_core::quota::TenantName;
use fanfare_core::shard::Announcement;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::Leadership;
use crate::deliver::DeliveryLink;
use crate::injected;
use crate::metrics::Metrics;
use crate::options::BrokerDeps;
use crate::pending::Pending;

/// The maximum number of rooms that write a message per lock acquisition.
const MAX_ROOMS_PER_TICK: usize = 32;
/// The interval between checks for a majority. The running time is paused until there is one.
const MAJORITY_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The rooms of one leadership.
pub(crate) struct Presence {
    state: Mutex<State>,
    /// Signals that the next deadline has moved earlier.
    deadline_changed: Notify,
    /// Signals that there may be presence events to propose.
    pub(super) has_events: Notify,
    /// Cancelled once the member lists are ready to be served.
    pub(crate) opened: CancellationToken,
    metrics: Arc<Metrics>,
}

struct State {
    rooms: Rooms,
    /// The delivery links of the listeners.
    links: BTreeMap<LinkId, Weak<DeliveryLink>>,
}

impl Presence {
    pub(crate) fn new(term: Term, deps: &BrokerDeps, pools: RoomPools, running_ms: u64) -> Self {
        let mut nodes = (deps.edge_nodes)();
        nodes.extend(deps.view().member_nodes().map(|node| node.id));
        let state = State {
            rooms: Rooms::new(term, nodes, pools, running_ms),
            links: BTreeMap::new(),
        };
        Self {
            state: Mutex::new(state),
            deadline_changed: Notify::new(),
            has_events: Notify::new(),
            opened: CancellationToken::new(),
            metrics: Arc::clone(&deps.metrics),
        }
    }

    /// Returns the current round. See [`Rooms::round`].
    pub(crate) fn round(&self) -> u64 {
        self.state.lock().rooms.round()
    }

    pub(crate) fn list(&self, query: &MemberQuery) -> MemberList {
        self.state.lock().rooms.list(query)
    }
}

impl Drop for Presence {
    fn drop(&mut self) {
        let rooms = &self.state.get_mut().rooms;
        self.metrics.members.sub(rooms.members());
        self.metrics.member_bytes.sub(rooms.memory().members);
        self.metrics.member_list_bytes.sub(rooms.memory().streams);
    }
}

impl Leadership {
    /// Modifies the rooms at the shard's running time.
    fn with_rooms<T>(&self, change: impl FnOnce(&mut State, u64) -> T) -> T {
        let (metrics, now) = (&self.deps.metrics, self.running_ms());
        let mut state = self.presence.state.lock();
        let rooms = &state.rooms;
        let (had, members, due) = (rooms.memory(), rooms.members(), rooms.due_ms());
        let result = change(&mut state, now);
        let rooms = &state.rooms;
        for (gauge, before, after) in [
            (&metrics.members, members, rooms.members()),
            (&metrics.member_bytes, had.members, rooms.memory().members),
            (
                &metrics.member_list_bytes,
                had.streams,
                rooms.memory().streams,
            ),
        ] {
            gauge.add(after.saturating_sub(before));
            gauge.sub(before.saturating_sub(after));
        }
        if rooms
            .due_ms()
            .is_some_and(|next| due.is_none_or(|due| next < due))
        {
            self.presence.deadline_changed.notify_one();
        }
        if rooms.has_events() {
            self.presence.has_events.notify_one();
        }
        result
    }

    /// See [`Rooms::next_events`].
    pub(super) fn next_events(&self, budget: EventBudget) -> Vec<Announcement> {
        self.with_rooms(|state, _| state.rooms.next_events(&self.replica.read(), budget))
    }

    /// See [`Rooms::occupancy`].
    pub(crate) fn occupancy(&self, tenant: &TenantName) -> Occupancy {
        self.with_rooms(|state, _| state.rooms.occupancy(tenant, &self.replica.read()))
    }

    /// See [`Rooms::take_guest_counts`].
    pub(crate) fn take_guest_counts(&self, patterns: &[TopicPattern]) -> Vec<(TopicName, u64)> {
        self.with_rooms(|state, now| state.rooms.take_guest_counts(patterns, now))
    }

    pub(crate) fn claim(&self, node: NodeId, claims: Claims) {
        injected::remember(&claims);
        let left_out = self.with_rooms(|state, now| state.rooms.claim(node, claims, now));
        if left_out == 0 {
            return;
        }
        self.deps.metrics.members_left_out.add(left_out);
        if self.may_log() {
            tracing::warn!(shard = %self.shard, "members are omitted from lists because memory is exhausted: raise \
                 `presence.bytes`");
        }
    }

    pub(crate) fn lose(&self, claimant: Claimant) {
        if !self.over.is_cancelled() {
            self.with_rooms(|state, now| state.rooms.lose(claimant, now));
        }
    }

    /// Expires grace periods and writes messages when they are due, until the leadership ends.
    pub(crate) async fn run_presence_timers(self: Arc<Self>) {
        if let Some(claims) = injected::inherited_claims(self.shard) {
            self.claim(self.deps.node, claims);
        }
        loop {
            let wait = match self.serves() {
                true => self.with_rooms(|state, now| self.tick_rooms(state, now)),
                false => Some(MAJORITY_POLL_INTERVAL),
            };
            let due = async {
                match wait {
                    Some(Duration::ZERO) => tokio::task::yield_now().await,
                    Some(wait) => self.clock.sleep(wait).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! { biased;
                () = self.over.cancelled() => break,
                () = due => {}
                () = self.presence.deadline_changed.notified() => {}
            }
        }
        self.end_member_attachments(&Ended::NotLeader(self.redirect()));
    }

    /// Does the work that is due, and returns the time until the next deadline.
    fn tick_rooms(&self, state: &mut State, now: u64) -> Option<Duration> {
        for (topic, notices) in state
            .rooms
            .tick(now, self.clock.wall_ms(), MAX_ROOMS_PER_TICK)
        {
            for gone in state.dispatch(notices, self.clock.now()) {
                state.rooms.detach(&topic, gone, now);
            }
        }
        if state.rooms.is_open() {
            self.presence.opened.cancel();
        }
        let due = state.rooms.due_ms()?;
        Some(Duration::from_millis(due.saturating_sub(now)))
    }

    /// Serves a request for the `$members` topic of `joined`, or returns it with the reason why it
    /// cannot be served.
    pub(crate) fn serve_members(
        &self,
        joined: &TopicName,
        request: Pending,
        next_epoch: impl FnOnce() -> Option<Epoch>,
    ) -> Option<(Pending, NoStream)> {
        // The request may come from an older node that could not decode the response.
        if self.deps.view.borrow().level < PRESENCE {
            return Some((request, NoStream::NoRoom(Crowded::default())));
        }
        self.with_rooms(|State { rooms, links }, now| {
            let mut request = Some(request);
            let at = (now, self.clock.wall_ms());
            let served = rooms.with_stream(joined, at, next_epoch, |stream| match request.take() {
                Some(Pending::Attach(link, request)) => {
                    let attach = request.attach;
                    let listener = Listener {
                        link: link.id,
                        id: attach.id,
                    };
                    let attached = stream.attach(listener, attach.after);
                    links.retain(|_, link| link.strong_count() > 0);
                    links.insert(link.id, Arc::downgrade(&link));
                    link.put(|queue| queue.attached(self.shard, attach.topic.hash64(), attached));
                }
                Some(Pending::Resume(request, reply)) => {
                    drop(reply.send(Ok(stream.resume_from(request.since))));
                }
                Some(Pending::Page(page, reply)) => {
                    drop(reply.send(Ok(stream.page(page.after, page.limit, page.bytes))));
                }
                // Edges never publish to a system topic.
                Some(Pending::Publish(_)) | None => {}
            });
            request.zip(served.err())
        })
    }

    /// Resolves a resume in the `$members` topic of `joined`, if its stream exists. Only the shard's actor
    /// can start a stream, because the actor has the epochs.
    pub(crate) fn resume_members(&self, joined: &TopicName, since: Since) -> Option<Resumed> {
        self.with_rooms(|State { rooms, .. }, now| {
            let at = (now, self.clock.wall_ms());
            rooms
                .with_stream(joined, at, || None, |stream| stream.resume_from(since))
                .ok()
        })
    }

    /// Ends an attachment to the `$members` topic of `joined`.
    pub(crate) fn detach_follower(&self, joined: &TopicName, link: LinkId, id: AttachId) {
        self.with_rooms(|state, now| {
            state.rooms.detach(joined, Listener { link, id }, now);
            // The edge may have detached before its attach request was answered.
            if let Some(link) = state.link(link) {
                link.put(|queue| queue.detach(id));
            }
        });
    }

    /// Ends all attachments to `$members` topics.
    pub(crate) fn end_member_attachments(&self, why: &Ended) {
        self.with_rooms(|state, now| {
            let notices = state.rooms.end_all(why, now);
            state.dispatch(notices, self.clock.now());
        });
    }
}

impl State {
    fn link(&self, id: LinkId) -> Option<Arc<DeliveryLink>> {
        self.links.get(&id)?.upgrade()
    }

    /// Queues the notices on their links, and returns the listeners that are gone.
    fn dispatch(&self, notices: Vec<Notice>, now: Duration) -> Vec<Listener> {
        let mut gone = Vec::new();
        for notice in notices {
            match notice {
                Notice::Run(listener, run) => {
                    let link = self.link(listener.link);
                    let pushed =
                        link.map(|link| link.put(|queue| queue.queue_run(listener.id, run, now)));
                    gone.extend((pushed != Some(Pushed::Queued)).then_some(listener));
                }
                Notice::Ended(listener, why) => {
                    if let Some(link) = self.link(listener.link) {
                        link.put(|queue| queue.end(listener.id, why));
                    }
                }
            }
        }
        gone
    }
}
