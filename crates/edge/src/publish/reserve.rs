//! Takes the requests and messages of a publish stream through the admission queue.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::admission::{Flow, Load, Request, Stage, Wait};
use fanfare_core::id::ShardId;
use fanfare_core::message::Draft;
use fanfare_core::name::TopicName;
use fanfare_core::receipt::Refusal;
use fanfare_host::{Clock, within};

use super::PublishStream;
use crate::admission::{self, Entering, Place};

/// A request within both of these sizes costs too little to wait before it is parsed.
const SMALL_MESSAGES: u64 = 16;
pub const SMALL_BODY: u64 = 16 << 10;
/// Reading a request and writing its response costs about as much as this many messages.
const REQUEST_WEIGHT: u64 = 3;
/// A request gives up its place once it has waited this long for its body, so that a slow link does
/// not keep other requests waiting.
const UPLOAD_TIME: Duration = Duration::from_millis(150);

/// The permission to submit one message.
#[derive(Default)]
pub struct Reservation {
    /// This is `None` while the node knows no replica of the shard.
    pub(super) place: Option<Place>,
    /// The time since the message arrived.
    pub(super) waited: Duration,
}

/// A publish request that has been admitted. Drop it once its messages have been submitted.
pub struct Begun {
    place: Option<(Place, Arc<dyn Clock>)>,
    upload_time: Duration,
}

impl Begun {
    /// Waits for the next piece of the request's body.
    pub async fn receive<T>(&mut self, piece: impl Future<Output = T>) -> T {
        let mut piece = pin!(piece);
        if let Some((_, clock)) = &self.place {
            admission::make_urgent();
            let start = clock.now();
            if let Some(piece) = within(&**clock, self.upload_time, &mut piece).await {
                let took = admission::arrival(clock.now()).saturating_sub(start);
                self.upload_time = self.upload_time.saturating_sub(took);
                return piece;
            }
            self.leave();
        }
        piece.await
    }

    fn leave(&mut self) {
        if let Some((place, clock)) = self.place.take() {
            place.finish_at(clock.now(), true);
        }
    }
}

impl Drop for Begun {
    fn drop(&mut self) {
        self.leave();
    }
}

/// How a stream's next message asks for its place.
#[derive(Default)]
pub(super) struct Progress {
    /// The flow of the previous message.
    flow: Option<Flow>,
    /// When the request arrived, if the stream is a single request.
    request_since: Option<Duration>,
    /// True if the stream is a request of which nothing has been admitted.
    is_new_request: bool,
    /// When the next message arrived, if it has waited in its transport.
    message_since: Option<Duration>,
    /// The timeout that the client has chosen for its request.
    timeout: Option<Duration>,
    /// How long the request has waited before it was parsed.
    waited_unparsed: Duration,
    /// Set if the request has only one message: the time from which its timeout counts.
    only_since: Option<Duration>,
    /// The number of messages that are ready behind the next one.
    backlog: u64,
    /// The weight that the stream may still submit before other waiting streams.
    quantum: u64,
    /// The number of messages that were behind a refused one. They have waited as long, so they do
    /// not wait again.
    overdue: u64,
    /// Set if the first message of a request was refused, which refuses the whole request.
    refusal: Option<Box<Refusal>>,
}

impl Progress {
    fn request<'a>(&self, now: Duration, stage: Stage, flow: &'a Flow, load: Load) -> Request<'a> {
        let since = self.since(now);
        let limit = self.timeout.map_or(Wait::Request.limit(), Wait::within);
        let deadline = self.only_since.unwrap_or(since).saturating_add(limit);
        let (wait, deadline) = match (self.request_since, self.is_new_request) {
            (Some(_), true) => (Wait::Request, deadline),
            // A lone message can still be refused safely. It gets some more time, so that the work of
            // reading it is not wasted.
            (Some(_), false) if self.only_since.is_some() => {
                (Wait::Stream, deadline.max(now + limit / 5))
            }
            (Some(_), false) => (Wait::Admitted, deadline),
            (None, _) if self.overdue > 0 => (Wait::Stream, now),
            (None, _) => (Wait::Stream, deadline),
        };
        Request {
            load,
            backlog: self.backlog,
            has_quantum: self.quantum >= load.weight,
            deadline,
            ..Request::new(stage, flow, wait, since)
        }
    }

    fn since(&self, now: Duration) -> Duration {
        self.request_since.or(self.message_since).unwrap_or(now)
    }

    fn on_admitted(&mut self, weight: u64) {
        self.is_new_request = false;
        self.overdue = self.overdue.saturating_sub(1);
        self.quantum = self.quantum.saturating_sub(weight);
    }

    /// Records a message that was refused without asking for a place.
    pub(super) fn on_skipped(&mut self) {
        self.overdue = self.overdue.saturating_sub(1);
    }

    fn on_refused(&mut self, refusal: &Refusal) {
        self.overdue = self.overdue.checked_sub(1).unwrap_or(self.backlog);
        self.refusal = self.is_new_request.then(|| Box::new(refusal.clone()));
    }
}

impl PublishStream {
    /// Declares that the stream is one request, with about this many messages and bytes. A large
    /// request waits here, before it is parsed, and a small one with its first message. The other messages
    /// are then not refused for waiting. `topic` is one of the request's topics, if any is known.
    pub async fn begin(
        &self,
        messages: u64,
        bytes: u64,
        topic: Option<&TopicName>,
    ) -> Result<Begun, Refusal> {
        self.on_request();
        self.opened.progress.lock().backlog = messages.saturating_sub(1);
        let mut begun = Begun {
            place: None,
            upload_time: UPLOAD_TIME,
        };
        if messages > SMALL_MESSAGES || bytes > SMALL_BODY {
            let weight = messages.max(Load::of(bytes).weight).min(Load::MAX_BULK);
            let place = self.admit_request(weight, topic).await;
            let place = place.map_err(|why| self.count_refusal(why, topic))?;
            begun.place = Some((place, Arc::clone(&self.shared.deps.clock)));
        }
        Ok(begun)
    }

    /// Waits until the stream's request is admitted as a whole.
    async fn admit_request(
        &self,
        weight: u64,
        topic: Option<&TopicName>,
    ) -> Result<Place, Refusal> {
        let deps = &self.shared.deps;
        let entering = {
            let mut progress = self.opened.progress.lock();
            let (now, flow) = (deps.clock.now(), self.flow_of(&mut progress, topic));
            let request = Request {
                backlog: 0,
                ..progress.request(now, Stage::Bulk, &flow, Load { weight, bytes: 0 })
            };
            deps.admission.enter(now, &request)
        };
        let place = entering?.place().await?;
        let mut progress = self.opened.progress.lock();
        let now = deps.clock.now();
        progress.waited_unparsed = now.saturating_sub(progress.since(now));
        progress.is_new_request = false;
        Ok(place)
    }

    /// Lets a small request wait among the large ones, unless it has been admitted or refused already.
    async fn queue_small_request(&self, topic: &TopicName) -> Result<(), Refusal> {
        let messages = {
            let progress = self.opened.progress.lock();
            if !progress.is_new_request || progress.refusal.is_some() {
                return Ok(());
            }
            1 + progress.backlog
        };
        let admitted = self.admit_request(REQUEST_WEIGHT + messages, Some(topic));
        admitted.await.map(drop)
    }

    /// Records that the stream's request has arrived now, unless it has been admitted already.
    fn on_request(&self) {
        let since = admission::arrival(self.shared.deps.clock.now());
        let mut progress = self.opened.progress.lock();
        if progress.is_new_request || progress.request_since.is_none() {
            (progress.request_since, progress.is_new_request) = (Some(since), true);
        }
    }

    /// Records that the only message of a request has been read. Returns the time from which `timeout`
    /// counts, which leaves out the upload.
    pub(super) fn on_only_message(&self, timeout: Duration) -> Duration {
        self.on_request();
        let arrival = admission::arrival(self.limit_wait(timeout));
        let mut progress = self.opened.progress.lock();
        let since = arrival.saturating_sub(progress.waited_unparsed);
        *progress.only_since.insert(since)
    }

    /// Lets a stream's next messages wait for most of `timeout`, if that is longer than usual.
    pub fn extend_wait(&self, timeout: Duration) {
        let is_longer = Wait::within(timeout) > Wait::Stream.limit();
        self.opened.progress.lock().timeout = is_longer.then_some(timeout);
    }

    /// Lets the stream's request wait for most of `timeout`, instead of the default timeout. Returns the
    /// current time.
    pub fn limit_wait(&self, timeout: Duration) -> Duration {
        self.opened.progress.lock().timeout = Some(timeout);
        self.shared.deps.clock.now()
    }

    /// Says how many messages are ready behind the next one, and when that one arrived.
    pub fn set_backlog(&self, messages: usize, since: Option<Duration>) {
        let mut progress = self.opened.progress.lock();
        (progress.backlog, progress.message_since) = (messages as u64, since);
        progress.overdue = progress.overdue.min(progress.backlog + 1);
    }

    /// Waits for a place in the window of the message's leader.
    pub(super) async fn reserve(&self, draft: &Draft) -> Result<Reservation, Refusal> {
        let deps = &self.shared.deps;
        let load = Load::of(draft.cost());
        let shard = self.shared.directory.shard_of(&draft.topic);
        let start = deps.clock.now();
        let mut now = start;
        let mut queued = Ok(());
        if deps.admission.must_small_requests_queue() {
            queued = Box::pin(self.queue_small_request(&draft.topic)).await;
            now = deps.clock.now();
        }
        let place = loop {
            if let Err(refusal) = queued {
                break Err(refusal);
            }
            let stage = self.stage_of(shard);
            match self.enter(now, stage, &draft.topic, load) {
                Ok(Some(Entering::Admitted(place))) => break Ok(Some(place)),
                Ok(Some(waiting)) => {
                    // Boxed, so that the futures of messages that never wait stay small.
                    let decided = Box::pin(self.wait_while_led(waiting, shard, stage)).await;
                    now = deps.clock.now();
                    if let Some(place) = decided {
                        break place.map(Some);
                    }
                }
                Ok(None) => break Ok(None),
                Err(refusal) => break Err(refusal),
            }
        };
        let mut progress = self.opened.progress.lock();
        let place = place.map_err(|refusal| {
            progress.on_refused(&refusal);
            self.count_refusal(refusal, Some(&draft.topic))
        })?;
        progress.on_admitted(load.weight);
        let waited = now.saturating_sub(progress.since(start));
        Ok(Reservation { place, waited })
    }

    fn enter(
        &self,
        now: Duration,
        stage: Option<Stage>,
        topic: &TopicName,
        load: Load,
    ) -> Result<Option<Entering>, Refusal> {
        let mut progress = self.opened.progress.lock();
        if let Some(refusal) = &progress.refusal {
            return Err(Refusal::clone(refusal));
        }
        let flow = self.flow_of(&mut progress, Some(topic));
        let Some(stage) = stage else { return Ok(None) };
        let request = progress.request(now, stage, &flow, load);
        let entering = self.shared.deps.admission.enter(now, &request)?;
        if matches!(entering, Entering::Waiting(_)) {
            progress.quantum = request.quantum();
        }
        Ok(Some(entering))
    }

    /// Waits for a decision. Returns `None` if the shard changes or loses its leader first.
    async fn wait_while_led(
        &self,
        waiting: Entering,
        shard: Option<ShardId>,
        stage: Option<Stage>,
    ) -> Option<Result<Place, Refusal>> {
        let mut place = pin!(waiting.place());
        loop {
            let changed = self.shared.inbox.leaders_changed.notified();
            if self.stage_of(shard) != stage {
                return None;
            }
            tokio::select! {
                biased;
                place = &mut place => return Some(place),
                () = changed => {}
            }
        }
    }

    fn stage_of(&self, shard: Option<ShardId>) -> Option<Stage> {
        match self.shared.inbox.is_leaderless(shard?) {
            true => Some(Stage::Leaderless),
            false => self.shared.directory.leader(shard?).map(Stage::Publish),
        }
    }

    /// Returns the flow of a message, which also becomes that of the current task.
    fn flow_of(&self, progress: &mut Progress, topic: Option<&TopicName>) -> Flow {
        let mut traffic = self.shared.traffic.lock();
        let prefix = topic.and_then(|topic| traffic.prefix(topic));
        progress.flow.take_if(|flow| flow.prefix() != prefix);
        let flow = progress.flow.get_or_insert_with(|| match prefix {
            Some(prefix) => self.flow.under(prefix, traffic.tenants().tenant_of(prefix)),
            None => self.flow.clone(),
        });
        drop(traffic);
        admission::set_publisher(flow);
        flow.clone()
    }
}
