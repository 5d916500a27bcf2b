//! Who is in the topics whose `$members` are of a shard that is led here. What is decided is `core::presence::Rooms`; it is
//! behind a lock, and not in the shard's actor, so that a publish waits for one batch of claims at most, not for a crowd.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use fanfare_core::attach::{LinkId, Listener, Notice, Pushed};
use fanfare_core::id::{NodeId, Term};
use fanfare_core::level::PRESENCE;
use fanfare_core::link::{AttachId, Ended};
use fanfare_core::name::TopicName;
use fanfare_core::position::Epoch;
use fanfare_core::presence::link::{Claimant, Claims};
use fanfare_core::presence::{MemberList, MemberQuery, Memory, NoStream, Rooms};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::Leadership;
use crate::deliver::DeliveryLink;
use crate::injected;
use crate::metrics::Metrics;
use crate::options::BrokerDeps;
use crate::pending::Pending;

/// Rooms that write a message under one lock.
const ROOMS_AT_ONCE: usize = 32;
/// Between two looks whether a majority is heard again. Until then time rests.
const LOOK: Duration = Duration::from_millis(250);

/// The rooms of one leadership.
pub(crate) struct Presence {
    state: Mutex<State>,
    /// Something is due sooner than was known.
    sooner: Notify,
    /// Cancelled once there are lists and answers.
    pub(crate) opened: CancellationToken,
    metrics: Arc<Metrics>,
}

struct State {
    rooms: Rooms,
    /// On which listeners came.
    links: BTreeMap<LinkId, Weak<DeliveryLink>>,
}

impl Presence {
    pub(crate) fn new(term: Term, deps: &BrokerDeps, running_ms: u64) -> Self {
        let nodes = deps.view().living().map(|node| node.id).collect();
        let state = State {
            rooms: Rooms::new(term, nodes, running_ms),
            links: BTreeMap::new(),
        };
        Self {
            state: Mutex::new(state),
            sooner: Notify::new(),
            opened: CancellationToken::new(),
            metrics: Arc::clone(&deps.metrics),
        }
    }

    /// See [`Rooms::round`].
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
    /// Changes the rooms at the shard's running time, within what the node's other shards leave of its memory.
    fn in_rooms<T>(&self, change: impl FnOnce(&mut State, u64) -> T) -> T {
        let (metrics, most) = (&self.deps.metrics, self.deps.options.presence_bytes);
        let now = self.running_ms();
        let mut state = self.presence.state.lock();
        let rooms = &mut state.rooms;
        let (had, members, due) = (rooms.memory(), rooms.members(), rooms.due_ms());
        rooms.allow(Memory {
            members: (most + had.members).saturating_sub(metrics.member_bytes.get()),
            streams: (most + had.streams).saturating_sub(metrics.member_list_bytes.get()),
        });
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
            self.presence.sooner.notify_one();
        }
        result
    }

    pub(crate) fn claim(&self, node: NodeId, claims: Claims) {
        injected::remember(&claims);
        let left_out = self.in_rooms(|state, now| state.rooms.claim(node, claims, now));
        if left_out == 0 {
            return;
        }
        self.deps.metrics.members_left_out.add(left_out);
        if self.may_complain() {
            tracing::warn!(shard = %self.shard, "members are left out of lists for want of memory: raise `presence.bytes`");
        }
    }

    pub(crate) fn lose(&self, claimant: Claimant) {
        if !self.over.is_cancelled() {
            self.in_rooms(|state, now| state.rooms.lose(claimant, now));
        }
    }

    /// Ends graces and writes messages when they are due, until the leadership is over.
    pub(crate) async fn keep_rooms(self: Arc<Self>) {
        if let Some(claims) = injected::hearsay(self.shard) {
            self.claim(self.deps.node, claims);
        }
        loop {
            let wait = match self.serves() {
                true => self.in_rooms(|state, now| self.tick_rooms(state, now)),
                false => Some(LOOK),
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
                () = self.presence.sooner.notified() => {}
            }
        }
        self.send_followers_away(&Ended::NotLeader(self.redirect()));
    }

    /// Returns the time until more is due.
    fn tick_rooms(&self, state: &mut State, now: u64) -> Option<Duration> {
        for (topic, notices) in state.rooms.tick(now, self.clock.wall_ms(), ROOMS_AT_ONCE) {
            for gone in state.tell(notices, self.clock.now()) {
                state.rooms.detach(&topic, gone, now);
            }
        }
        if state.rooms.is_open() {
            self.presence.opened.cancel();
        }
        let due = state.rooms.due_ms()?;
        Some(Duration::from_millis(due.saturating_sub(now)))
    }

    /// Answers a request for the `$members` of `joined`, or gives it back.
    pub(crate) fn serve_members(
        &self,
        joined: &TopicName,
        request: Pending,
        next_epoch: impl FnOnce() -> Option<Epoch>,
    ) -> Option<(Pending, NoStream)> {
        // An older node may ask, and could not read the answer.
        if self.deps.view.borrow().level < PRESENCE {
            return Some((request, NoStream::NoRoom));
        }
        self.in_rooms(|State { rooms, links }, now| {
            let mut request = Some(request);
            let at = (now, self.clock.wall_ms());
            let served = rooms.with_stream(joined, at, next_epoch, |stream| match request.take() {
                Some(Pending::Attach(link, request)) => {
                    let attach = request.attach;
                    let who = Listener {
                        link: link.id,
                        id: attach.id,
                    };
                    let attached = stream.attach(who, attach.after);
                    links.retain(|_, link| link.strong_count() > 0);
                    links.insert(link.id, Arc::downgrade(&link));
                    link.put(|outbox| outbox.attached(self.shard, attach.topic.hash64(), attached));
                }
                Some(Pending::Resume(request, reply)) => {
                    drop(reply.send(Ok(stream.resume_from(request.since))));
                }
                Some(Pending::Page(page, reply)) => {
                    drop(reply.send(Ok(stream.page(page.after, page.limit, page.bytes))));
                }
                // No edge sends a draft for a topic of the system.
                Some(Pending::Publish(_)) | None => {}
            });
            request.zip(served.err())
        })
    }

    /// An attachment to the `$members` of `joined` is over.
    pub(crate) fn detach_follower(&self, joined: &TopicName, link: LinkId, id: AttachId) {
        self.in_rooms(|state, now| {
            state.rooms.detach(joined, Listener { link, id }, now);
            // The edge may have said so before its request was answered.
            if let Some(link) = state.link(link) {
                link.put(|outbox| outbox.detach(id));
            }
        });
    }

    /// Ends all attachments to `$members` topics.
    pub(crate) fn send_followers_away(&self, why: &Ended) {
        self.in_rooms(|state, now| {
            let notices = state.rooms.end_all(why, now);
            state.tell(notices, self.clock.now());
        });
    }
}

impl State {
    fn link(&self, id: LinkId) -> Option<Arc<DeliveryLink>> {
        self.links.get(&id)?.upgrade()
    }

    /// Returns those who listen no more.
    fn tell(&self, notices: Vec<Notice>, now: Duration) -> Vec<Listener> {
        let mut gone = Vec::new();
        for notice in notices {
            match notice {
                Notice::Run(who, run) => {
                    let link = self.link(who.link);
                    let pushed = link.map(|link| link.put(|outbox| outbox.run(who.id, run, now)));
                    gone.extend((pushed != Some(Pushed::Queued)).then_some(who));
                }
                Notice::Ended(who, why) => {
                    if let Some(link) = self.link(who.link) {
                        link.put(|outbox| outbox.end(who.id, why));
                    }
                }
            }
        }
        gone
    }
}
