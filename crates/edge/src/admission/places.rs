//! Waits for places in the windows, and returns them when they are dropped.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use fanfare_core::admission::{
    self, Class, Entry, Flow, Load, Overloaded, ReadKind, Request, Response, Saturation, Stage,
    Ticket, Wait,
};
use fanfare_core::code::Code;
use fanfare_core::id::NodeId;
use fanfare_core::receipt::Refusal;
use futures_util::future::BoxFuture;
use tokio::sync::oneshot;

use super::{AdmissionQueue, current};

const DETAIL: &str = "this node has more work than it can do in time: try again after the delay";
/// A read needs a few turns, so this wait for each of them uses up its timeout.
const LONG_PARKED: Duration = Duration::from_millis(500);

/// Completes when a session may open, or has been refused.
pub type SessionWait = BoxFuture<'static, Result<(), Refusal>>;

pub(super) type Notifier = oneshot::Sender<Result<Place, Overloaded>>;
type Windows = admission::Windows<Notifier>;

/// Returns true if the admission queue has refused the work, so that no other node has been asked.
pub fn is_refusal(refusal: &Refusal) -> bool {
    refusal.code == Code::Overloaded && refusal.detail == DETAIL
}

/// A place in a window. Dropping it frees the place.
pub struct Place {
    queue: AdmissionQueue,
    held: Option<admission::Place>,
    since: Duration,
}

impl Place {
    /// Frees the place of a read that has its response. `read` is the kind and the size of the result,
    /// if the read has succeeded.
    pub(crate) fn finish_read(mut self, read: Option<(ReadKind, u64)>) {
        // The wait for a turn is not the fault of the node that has responded.
        let now = current::arrival(self.queue.0.clock.now());
        self.finish(now, read.is_some(), read);
    }

    /// Frees the place of a publish that got its response at `now`.
    pub(crate) fn finish_at(mut self, now: Duration, has_succeeded: bool) {
        self.finish(now, has_succeeded, None);
    }

    fn finish(&mut self, now: Duration, has_succeeded: bool, read: Option<(ReadKind, u64)>) {
        if let Some(held) = self.held.take() {
            let sent = self.since;
            let response = Some(Response {
                sent,
                has_succeeded,
                read,
            });
            self.queue
                .change(|windows| windows.leave(now, held, response));
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        if let Some(held) = self.held.take() {
            let now = self.queue.0.clock.now();
            self.queue.change(|windows| windows.leave(now, held, None));
        }
    }
}

/// A request that has not been refused at once.
pub(crate) enum Entering {
    Admitted(Place),
    Waiting(Waiting),
}

impl Entering {
    pub(crate) async fn place(self) -> Result<Place, Refusal> {
        match self {
            Self::Admitted(place) => Ok(place),
            // Boxed, so that the futures of requests that never wait stay small.
            Self::Waiting(waiting) => Box::pin(waiting.place()).await,
        }
    }
}

/// A request in a queue. Dropping it withdraws the request.
pub(crate) struct Waiting {
    queue: AdmissionQueue,
    stage: Stage,
    ticket: Ticket,
    /// The part of a granted place that a publish keeps.
    load: Option<Load>,
    decision: oneshot::Receiver<Result<Place, Overloaded>>,
}

impl Waiting {
    pub(crate) async fn place(mut self) -> Result<Place, Refusal> {
        current::make_urgent();
        let shared = &self.queue.0;
        let decision = shared.stop.run_until_cancelled(&mut self.decision).await;
        let Some(Ok(decision)) = decision else {
            return Err(Refusal::new(Code::Draining, "this node is stopping"));
        };
        let mut place = decision.map_err(|why| self.queue.refusal(why))?;
        place.since = shared.clock.now();
        if let (Some(held), Some(load)) = (&mut place.held, self.load) {
            shared.windows.lock().reduce(held, load);
        }
        Ok(place)
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        if !self.decision.is_terminated() {
            self.queue.0.windows.lock().cancel(self.stage, self.ticket);
        }
    }
}

impl AdmissionQueue {
    /// Waits for a place for a request to a node: for any replica if the class is [`Class::CatchUp`].
    pub async fn read(&self, class: Class, kind: ReadKind, node: NodeId) -> Result<Place, Refusal> {
        let stage = match class == Class::CatchUp {
            true => Stage::Page(node),
            false => Stage::Read(node),
        };
        let (now, flow) = (self.0.clock.now(), current::flow());
        let request = Request {
            read: Some(kind),
            ..Request::new(stage, &flow, Wait::Read, now)
        };
        let place = self.enter(now, &request)?.place().await?;
        current::make_urgent();
        Ok(place)
    }

    /// Returns the error for a read that has timed out, if this node's load explains that.
    pub(crate) fn refuse_if_queued(&self) -> Option<Refusal> {
        let now = self.0.clock.now();
        let why = self.0.windows.lock().refuse_if_queued(now);
        let was_parked = current::arrival(now) + LONG_PARKED <= now;
        let why = why.or(was_parked.then_some(Overloaded::BRIEFLY))?;
        Some(self.refusal(why))
    }

    /// Returns the wait of a new session, or `None` if it may open at once.
    pub(crate) fn session_wait(&self, flow: &Flow) -> Option<SessionWait> {
        let now = self.0.clock.now();
        let since = current::arrival(now);
        current::replace_unpaced(Some(since));
        self.pace_session(
            now,
            &Request::new(Stage::Session, flow, Wait::Session, since),
        )
    }

    /// Returns the wait of a session's request, if that is the first of a new session. A whole storm
    /// may complete its handshakes before any of its requests shows that the node is busy.
    pub fn first_request_wait(&self) -> Option<SessionWait> {
        let since = current::take_opening(|| self.0.clock.now())?;
        let (now, flow) = (self.0.clock.now(), current::flow());
        self.pace_session(now, &Request::first_of_session(&flow, since, now))
    }

    fn pace_session(&self, now: Duration, request: &Request<'_>) -> Option<SessionWait> {
        let must_wait = {
            let windows = self.0.windows.lock();
            windows.must_session_wait(now, &self.0.scheduler.turns(), request.flow)
        };
        let entering = must_wait.then(|| self.enter(now, request))?;
        // The turn in which a session is refused must not wait behind the reads of the others.
        current::set_class(Class::Handshake);
        Some(Box::pin(async move {
            drop(entering?.place().await?);
            current::set_class(Class::Read);
            Ok(())
        }))
    }

    pub(crate) fn enter(&self, now: Duration, request: &Request<'_>) -> Result<Entering, Refusal> {
        let mut receiver = None;
        let notifier = || {
            let (sender, decision) = oneshot::channel();
            receiver = Some(decision);
            sender
        };
        match self.change(|windows| windows.enter(now, request, notifier)) {
            Entry::Admitted(held) => Ok(Entering::Admitted(self.guard(held, now))),
            Entry::Refused(why) => Err(self.refusal(why)),
            Entry::Waiting(ticket) => {
                self.0.has_waiters.notify_one();
                Ok(Entering::Waiting(Waiting {
                    queue: self.clone(),
                    stage: request.stage,
                    ticket,
                    load: request.read.is_none().then_some(request.load),
                    decision: receiver.expect("a request that waits has a notifier"),
                }))
            }
        }
    }

    pub(crate) fn must_small_requests_queue(&self) -> bool {
        self.0.must_small_requests_queue.load(Relaxed)
    }

    /// Waits for nodes whose saturation the windows need. Call [`on_saturation`](Self::on_saturation)
    /// once for each.
    pub(crate) async fn nodes_to_ask(&self) -> Vec<NodeId> {
        self.0.has_nodes_to_ask.notified().await;
        self.0.windows.lock().take_nodes_to_ask()
    }

    pub(crate) fn on_saturation(
        &self,
        node: NodeId,
        answer: Option<Saturation>,
        own_cpu: Duration,
    ) {
        let now = self.0.clock.now();
        self.change(|windows| windows.on_saturation(now, node, answer, own_cpu));
    }

    pub(super) async fn run_ticks(&self) {
        let shared = &self.0;
        loop {
            shared.has_waiters.notified().await;
            while !shared.windows.lock().is_idle() {
                shared.clock.sleep(Windows::TICK).await;
                let now = shared.clock.now();
                let must_queue = self.change(|windows| {
                    windows.tick(now, &shared.scheduler.turns());
                    windows.must_small_requests_queue()
                });
                shared.must_small_requests_queue.store(must_queue, Relaxed);
            }
            shared.must_small_requests_queue.store(false, Relaxed);
        }
    }

    /// Changes the windows, and delivers the decisions that follow.
    fn change<T>(&self, act: impl FnOnce(&mut Windows) -> T) -> T {
        let mut windows = self.0.windows.lock();
        let result = act(&mut windows);
        let decisions = windows.take_decisions();
        if windows.has_nodes_to_ask() {
            self.0.has_nodes_to_ask.notify_one();
        }
        // A place that nobody receives is dropped, which takes the lock again.
        drop(windows);
        for (notifier, decision) in decisions {
            let decision = decision.map(|held| self.guard(held, Duration::ZERO));
            drop(notifier.send(decision));
        }
        result
    }

    fn guard(&self, held: admission::Place, since: Duration) -> Place {
        Place {
            queue: self.clone(),
            held: Some(held),
            since,
        }
    }

    fn refusal(&self, why: Overloaded) -> Refusal {
        let delay = why.retry_after_ms(self.0.rng.next_u64());
        Refusal::new(Code::Overloaded, DETAIL).retry_after(delay)
    }
}
