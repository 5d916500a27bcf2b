//! Sends a leader's appends to one replica, and returns the responses in order.
//!
//! An append is sent in one of two ways. A small one is a call that the transport batches with those of
//! other groups, and the next append waits for its response. The others use a stream of their own,
//! on which several can be in flight. So do small ones that would otherwise wait while the CPU is
//! free (`core::overlap`). The two ways are never in use at the same time, so appends
//! arrive in order. An append to a follower that the majority does not need may be delayed.

use std::collections::VecDeque;
use std::future::pending;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use fanfare_core::overlap::Overlap;
use futures_util::future::{BoxFuture, FutureExt as _};
use futures_util::stream::{Stream, StreamExt as _};
use openraft::EntryPayload;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use tokio::sync::futures::Notified;
use tokio::sync::mpsc;

use super::{Peer, Rpc, unreachable};
use crate::raft_types::{LogId, Types};
use crate::{GroupId, StateMachine, TransportError, format};

/// The maximum number of appends in flight to one replica, which is that of a shard's batches.
pub(super) const WINDOW: usize = 32;
/// The window while the CPU is busy, or while the appends in flight are large. Each is at most about
/// 4 MiB, so this also bounds the bytes.
const LARGE_WINDOW: usize = 8;
/// Appends of this total size keep a follower's disk busy, so more of them in flight would gain nothing.
const SMALL_WINDOW_BYTES: usize = 1 << 20;
/// The maximum size of a batched append. A larger one would delay those of other groups.
pub(super) const MAX_BATCHED_BYTES: usize = 32 << 10;
/// The maximum size of the entries that start a delay.
pub(super) const MAX_DELAYED_BYTES: usize = 64 << 10;
/// How long a commit notification waits for an append to carry it. With default timeouts, a
/// heartbeat carries it sooner. Until a follower has applied an entry, reads of it go to the leader.
const COMMIT_NOTICE_DELAY: Duration = Duration::from_millis(500);

type Response = Result<Bytes, TransportError>;

/// An append that is waiting for its response.
pub(super) struct InFlight {
    /// The leader's term.
    pub(super) term: u64,
    pub(super) previous: Option<LogId>,
    pub(super) last: Option<LogId>,
    until: Duration,
    bytes: usize,
}

impl InFlight {
    pub(super) fn new<M: StateMachine>(
        request: &AppendEntriesRequest<Types<M>>,
        until: Duration,
    ) -> Self {
        let last = request.entries.last().map(|entry| entry.log_id);
        Self {
            term: request.vote.leader_id.term,
            previous: request.prev_log_id,
            last: last.or(request.prev_log_id),
            until,
            bytes: 0,
        }
    }
}

/// An append that is delayed because its replica is spare. No further request is read meanwhile.
struct Delayed<'p, M: StateMachine> {
    request: AppendEntriesRequest<Types<M>>,
    until: Duration,
    released: Pin<Box<Notified<'p>>>,
}

/// The appends to one replica.
pub(super) struct Pipeline<'p, M: StateMachine, S> {
    peer: &'p Peer,
    /// openraft's requests, or `None` once that stream has ended.
    input: Option<S>,
    bodies: Option<mpsc::Sender<Bytes>>,
    /// This is `None` until the first append.
    responses: Option<mpsc::Receiver<Response>>,
    /// The response to the batched append, if one is in flight.
    batched: Option<BoxFuture<'static, Response>>,
    in_flight: VecDeque<InFlight>,
    overlap: Overlap,
    /// What openraft had ready when the batched append got its response.
    peeked: Option<Event<AppendEntriesRequest<Types<M>>>>,
    /// A delayed commit notification, which is a request without entries, and its send deadline. A
    /// later request supersedes it, and the response to that request counts for both.
    commit_notice: Option<(AppendEntriesRequest<Types<M>>, Duration)>,
    /// Whether the last entries were committed before this replica acknowledged them.
    is_spare: bool,
    delayed: Option<Delayed<'p, M>>,
    /// A timer that expires no later than any deadline. It is not moved when deadlines move away,
    /// because setting a timer for each append costs more than waking up early.
    timer: Option<(Duration, BoxFuture<'static, ()>)>,
}

/// An event that wakes the pipeline.
enum Event<R> {
    Response(Option<Response>),
    Timer,
    /// The delayed append must be sent early.
    Released,
    Request(Option<R>),
}

impl<'p, M: StateMachine, S> Pipeline<'p, M, S>
where
    S: Stream<Item = AppendEntriesRequest<Types<M>>> + Send + Unpin,
{
    pub(super) fn new(peer: &'p Peer, input: S) -> Self {
        Self {
            peer,
            input: Some(input),
            bodies: None,
            responses: None,
            batched: None,
            in_flight: VecDeque::new(),
            overlap: Overlap::default(),
            peeked: None,
            commit_notice: None,
            is_spare: false,
            delayed: None,
            timer: None,
        }
    }

    /// Returns the next response and whether more may follow, or `None` once every request has a
    /// response.
    pub(super) async fn next(&mut self) -> Rpc<M, Option<(AppendResult<Types<M>>, bool)>> {
        loop {
            if self.in_flight.is_empty() && self.input.is_none() {
                return Ok(None);
            }
            if let Some(oldest) = self.in_flight.front()
                && !self.peer.network.kept.serves(oldest.previous)
            {
                let why = "the log has no room for a replica that is so far behind";
                return Err(unreachable::<M>(why));
            }
            match self.next_event().await {
                Event::Request(None) => {
                    self.send_commit_notice()?;
                    self.close();
                }
                Event::Request(Some(request)) => self.on_request(request)?,
                Event::Timer => self.on_timer()?,
                Event::Released => self.send_delayed()?,
                Event::Response(None) => {
                    let ended =
                        TransportError::Unreachable("the stream of appends ended".to_owned());
                    return Err(unreachable::<M>(ended));
                }
                Event::Response(Some(Err(error))) => return Err(unreachable::<M>(error)),
                Event::Response(Some(Ok(body))) => {
                    if self.batched.take().is_some() {
                        self.peek();
                    }
                    return self.handle_response(body).map(Some);
                }
            }
        }
    }

    async fn next_event(&mut self) -> Event<AppendEntriesRequest<Types<M>>> {
        if let Some(event) = self.peeked.take() {
            return event;
        }
        self.set_timer();
        let has_room = self.has_room();
        tokio::select! { biased;
            response = async {
                match (&mut self.batched, &mut self.responses) {
                    (Some(batched), _) => Some(batched.await),
                    (None, Some(responses)) => responses.recv().await,
                    (None, None) => pending().await,
                }
            } => Event::Response(response),
            () = async {
                match &mut self.timer {
                    Some((_, timer)) => timer.await,
                    None => pending().await,
                }
            } => Event::Timer,
            () = async {
                match &mut self.delayed {
                    Some(delayed) => delayed.released.as_mut().await,
                    None => pending().await,
                }
            } => Event::Released,
            request = async {
                match &mut self.input {
                    Some(input) => input.next().await,
                    None => pending().await,
                }
            }, if has_room => Event::Request(request),
        }
    }

    fn has_room(&self) -> bool {
        let bytes = || self.in_flight.iter().map(|sent| sent.bytes).sum::<usize>();
        let is_cheap = || bytes() < SMALL_WINDOW_BYTES && !self.peer.network.clock.is_cpu_busy();
        let count = self.in_flight.len();
        let has_room = count < LARGE_WINDOW || (count < WINDOW && is_cheap());
        self.batched.is_none() && self.delayed.is_none() && has_room
    }

    /// Finds out whether entries have waited for the batched append, which only matters while the CPU is
    /// free and the majority needs this replica.
    fn peek(&mut self) {
        if self.is_spare || self.peer.network.clock.is_cpu_busy() {
            return;
        }
        let next = self
            .input
            .as_mut()
            .and_then(|input| input.next().now_or_never());
        if matches!(&next, Some(Some(request)) if !request.entries.is_empty()) {
            self.overlap.on_overlap();
        }
        self.peeked = next.map(Event::Request);
    }

    fn set_timer(&mut self) {
        let notice = self.commit_notice.as_ref().map(|(_, at)| *at);
        let oldest = self.in_flight.front().map(|in_flight| in_flight.until);
        let delayed = self.delayed.as_ref().map(|delayed| delayed.until);
        if let Some(at) = [notice, oldest, delayed].into_iter().flatten().min()
            && self.timer.as_ref().is_none_or(|(set, _)| at < *set)
        {
            self.timer = Some((at, self.peer.network.clock.sleep_until(at)));
        }
    }

    fn on_timer(&mut self) -> Rpc<M, ()> {
        let Some((expired, _)) = self.timer.take() else {
            return Ok(());
        };
        if self
            .in_flight
            .front()
            .is_some_and(|oldest| oldest.until <= expired)
        {
            return Err(unreachable::<M>(TransportError::Timeout));
        }
        match (&self.commit_notice, &self.delayed) {
            (Some((_, at)), _) if *at <= expired => self.send_commit_notice(),
            (_, Some(delayed)) if delayed.until <= expired => self.send_delayed(),
            _ => Ok(()),
        }
    }

    fn on_request(&mut self, request: AppendEntriesRequest<Types<M>>) -> Rpc<M, ()> {
        if let Some(committed) = request.leader_commit {
            self.peer.network.spares.on_commit(committed.index);
        }
        let waiting = self.commit_notice.take();
        if let Some((until, released)) = self.delay_of(&request) {
            self.delayed = Some(Delayed {
                request,
                until,
                released: Box::pin(released),
            });
            return Ok(());
        }
        if !self.may_wait(&request) {
            return self.send(&request);
        }
        let now = self.peer.network.clock.now();
        let at = waiting.map_or(now.saturating_add(COMMIT_NOTICE_DELAY), |(_, at)| at);
        self.commit_notice = Some((request, at));
        Ok(())
    }

    /// Returns how long an append is delayed, if it is. A large one gains nothing from a shared
    /// sync, and every node waits for the entries of the metadata group.
    fn delay_of(
        &self,
        request: &AppendEntriesRequest<Types<M>>,
    ) -> Option<(Duration, Notified<'p>)> {
        let Peer { network, route, .. } = self.peer;
        if !self.is_spare || !self.in_flight.is_empty() || route.group == GroupId::Meta {
            return None;
        }
        let first = request.entries.first()?.log_id.index;
        let sizes = request.entries.iter().map(|entry| match &entry.payload {
            EntryPayload::Normal(command) => Some(command.bytes.len()),
            EntryPayload::Blank | EntryPayload::Membership(_) => None,
        });
        if sizes.sum::<Option<usize>>()? > MAX_DELAYED_BYTES {
            return None;
        }
        network.spares.delay(network.clock.now(), first)
    }

    /// Sends the delayed append, extended by the entries and the commit index that followed it.
    fn send_delayed(&mut self) -> Rpc<M, ()> {
        let Some(Delayed { mut request, .. }) = self.delayed.take() else {
            return Ok(());
        };
        let input = self.input.as_mut();
        match input.and_then(|input| input.next().now_or_never()) {
            Some(Some(later)) => {
                request.entries.extend(later.entries);
                request.leader_commit = later.leader_commit;
                self.send(&request)
            }
            Some(None) => self.send(&request).map(|()| self.close()),
            None => self.send(&request),
        }
    }

    /// Records that openraft sends no further requests.
    fn close(&mut self) {
        self.input = None;
        self.bodies = None;
    }

    /// Returns true if `request` is a commit notification that may be delayed. The first request of
    /// a stream is never delayed, because its response locates the peer's log. Nor are those of the
    /// metadata group, whose commits every node waits for.
    fn may_wait(&self, request: &AppendEntriesRequest<Types<M>>) -> bool {
        let of_shard = self.peer.route.group != GroupId::Meta;
        of_shard && request.entries.is_empty() && self.responses.is_some()
    }

    /// Sends the waiting commit notification. There is room for it, because there was when it
    /// arrived, and nothing has been sent since.
    fn send_commit_notice(&mut self) -> Rpc<M, ()> {
        match self.commit_notice.take() {
            Some((request, _)) => self.send(&request),
            None => Ok(()),
        }
    }

    fn send(&mut self, request: &AppendEntriesRequest<Types<M>>) -> Rpc<M, ()> {
        self.peer.check_silence::<M>()?;
        let (network, route) = (&self.peer.network, self.peer.route);
        let body = format::append_request(request);
        // The first append always opens the stream, because its end tells the follower that the
        // leader may be gone.
        let is_alone = self.in_flight.is_empty();
        if !is_alone && !request.entries.is_empty() {
            self.overlap.on_overlap();
        }
        let is_batched = self.responses.is_some()
            && is_alone
            && body.len() <= MAX_BATCHED_BYTES
            && !(self.overlap).should_stream(self.is_spare, network.clock.is_cpu_busy());
        let until = network.clock.now().saturating_add(network.append_timeout);
        self.in_flight.push_back(InFlight {
            bytes: body.len(),
            ..InFlight::new(request, until)
        });
        if is_batched {
            self.batched = Some(network.wire.append(route, body));
            return Ok(());
        }
        if self.responses.is_none() {
            let (bodies, from_here) = mpsc::channel(WINDOW);
            self.responses = Some(network.wire.appends(route, from_here));
            self.bodies = Some(bodies);
        }
        // The channel's capacity equals the window, so sending only fails if it is closed.
        let sent = self.bodies.as_ref().and_then(|to| to.try_send(body).ok());
        let closed = || TransportError::Unreachable("the stream of appends is closed".to_owned());
        sent.ok_or_else(closed).map_err(unreachable::<M>)
    }

    fn handle_response(&mut self, body: Bytes) -> Rpc<M, (AppendResult<Types<M>>, bool)> {
        let Some(in_flight) = self.in_flight.pop_front() else {
            return Err(unreachable::<M>("a response without a request"));
        };
        // A replica that keeps responding is only slow, and a timeout would send it everything again.
        if let Some(next) = self.in_flight.front_mut() {
            let network = &self.peer.network;
            next.until = network.clock.now().saturating_add(network.append_timeout);
        }
        let result = self.peer.read_response::<M>(&in_flight, body)?;
        if let Some(last) = in_flight
            .last
            .filter(|_| in_flight.last != in_flight.previous)
        {
            self.is_spare = self.peer.network.spares.is_spare(last.index);
        }
        let goes_on = matches!(result, Ok(last) if last == in_flight.last);
        Ok((result, goes_on))
    }
}
