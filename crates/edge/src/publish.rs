//! Publishing as every endpoint uses it: streams of drafts go in, each ends in an ack or a refusal.
//! What is checked before a draft goes its way is here; the way itself is the dispatcher's.

mod budget;
mod dispatcher;
pub(crate) mod publishers;
mod under_way;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::grant::{Act, Rights};
use fanfare_core::holds::{Holds, Turn};
use fanfare_core::id::{NodeId, ShardId};
use fanfare_core::message::{Ack, Draft};
use fanfare_core::name::TopicName;
use fanfare_core::pace::Pace;
use fanfare_core::pause::Backlog;
use fanfare_core::receipt::{Reached, Receipt, Refusal};
use fanfare_core::rule::RuleLayer;
use fanfare_core::view::View;
use fanfare_host::Clock;
use futures_util::FutureExt as _;
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use crate::auth::Access;
use crate::auth::client::Client;
use crate::config::{EdgeDeps, PublishLimits};
use crate::directory::{Directory, no_shards};
use crate::limits::{Pressure, Subjects};
use crate::metrics::Metrics;
use budget::ByteBudget;
pub use budget::BytePermit;
use dispatcher::{Inbox, Input};
use publishers::{PublisherId, Publishers, Sent};
use under_way::UnderWay;

/// Bytes of the largest payload while no view says another.
const USUAL_PAYLOAD: u64 = 64 << 10;

/// Where drafts go. Cheap to clone.
#[derive(Clone)]
pub struct Publisher {
    shared: Arc<Shared>,
}

struct Shared {
    node: NodeId,
    clock: Arc<dyn Clock>,
    view: watch::Receiver<Arc<View>>,
    directory: Arc<Directory>,
    draining: watch::Receiver<Option<Duration>>,
    limits: PublishLimits,
    budget: ByteBudget,
    inbox: Arc<Inbox>,
    streams: AtomicU64,
    metrics: Arc<Metrics>,
    publishers: Publishers,
    subjects: Subjects,
    access: Arc<Access>,
    backlog: Arc<Backlog>,
    pressure: Arc<Pressure>,
}

impl Publisher {
    /// Starts the dispatcher on the node's tracker.
    pub(crate) fn start(
        deps: &EdgeDeps,
        limits: PublishLimits,
        directory: Arc<Directory>,
        draining: watch::Receiver<Option<Duration>>,
        access: Arc<Access>,
    ) -> Self {
        let inbox = Arc::new(Inbox::default());
        let dispatcher = dispatcher::run(deps.clone(), directory.clone(), inbox.clone());
        deps.tracker.spawn(dispatcher);
        let shared = Shared {
            node: deps.node,
            clock: deps.clock.clone(),
            view: deps.view.clone(),
            directory,
            draining,
            subjects: Subjects::new(limits.per_subject, limits.bytes_per_subject),
            budget: ByteBudget::new(limits.bytes),
            limits,
            inbox,
            streams: AtomicU64::new(1),
            metrics: deps.metrics.clone(),
            publishers: Publishers::default(),
            access,
            backlog: deps.backlog.clone(),
            pressure: deps.pressure.clone(),
        };
        Self {
            shared: Arc::new(shared),
        }
    }

    /// Opens a publish stream (C3): one HTTP request, one WebSocket, one gRPC call.
    pub fn stream(&self) -> PublishStream {
        PublishStream {
            opened: Arc::new(Opened {
                id: self.shared.streams.fetch_add(1, Ordering::Relaxed),
                inbox: self.shared.inbox.clone(),
                used: AtomicBool::new(false),
                turns: AtomicU64::new(0),
                holds: Mutex::default(),
                under_way: Arc::default(),
            }),
            shared: self.shared.clone(),
            client: Client::default(),
            sent: None,
        }
    }

    /// Largest payload the cluster takes, in bytes; the default while this node has no view.
    pub fn payload_limit(&self) -> u64 {
        self.shared.payload_limit()
    }

    /// Who published here lately, and how much.
    pub(crate) fn loud(&self) -> Vec<(PublisherId, Pace)> {
        self.shared.publishers.loud(self.shared.clock.now())
    }

    /// Bytes of drafts that are in flight here.
    pub fn bytes_in_flight(&self) -> usize {
        self.shared.budget.taken()
    }

    /// Completes once nothing is in flight. Meant for a node that takes nothing any more.
    pub async fn idle(&self) {
        self.shared.budget.empty().await;
    }
}

impl Shared {
    fn payload_limit(&self) -> u64 {
        let view = self.view.borrow();
        if view.is_bootstrapped() {
            view.payload_limit
        } else {
            USUAL_PAYLOAD
        }
    }
}

/// One publish stream. Dropping it leaves what was submitted to its end.
pub struct PublishStream {
    opened: Arc<Opened>,
    shared: Arc<Shared>,
    client: Client,
    /// Where its drafts are counted; `None`: the node's own are not.
    sent: Option<Sent>,
}

/// What the dispatcher knows of a stream. Gone with the last who publishes to it.
struct Opened {
    id: u64,
    inbox: Arc<Inbox>,
    /// The dispatcher has heard of it.
    used: AtomicBool,
    /// Drafts that had their turn.
    turns: AtomicU64,
    /// Topics whose next drafts stay behind one that was refused here.
    holds: Mutex<Holds<TopicName>>,
    under_way: Arc<UnderWay>,
}

impl Opened {
    /// Of the draft that came last.
    fn turn(&self, draft: &Draft, in_order: bool) -> Turn {
        Turn {
            number: self.turns.load(Ordering::Relaxed),
            in_order,
            answered: draft.ack == Ack::Committed,
        }
    }

    /// A draft was refused here. Those that come have higher numbers.
    fn hold(&self, topic: &TopicName, turn: Turn, refusal: &Refusal) {
        let mut holds = self.holds.lock();
        holds.note(topic, turn, refusal);
        holds.settle(topic, turn.number + 1);
    }
}

impl PublishStream {
    /// The same stream, whose next drafts are counted as this publisher's.
    #[must_use]
    pub(crate) fn again(&self, who: PublisherId) -> Self {
        let again = Self {
            opened: self.opened.clone(),
            shared: self.shared.clone(),
            client: Client::default(),
            sent: None,
        };
        again.of(who)
    }

    /// The same, whose drafts are counted as this publisher's.
    #[must_use]
    pub(crate) fn of(mut self, who: PublisherId) -> Self {
        let now = self.shared.clock.now();
        self.client = who.client.clone();
        self.sent = Some(self.shared.publishers.sent_by(now, who));
        self
    }

    /// Waits for room for a draft that takes so many bytes ([`Draft::cost`]): at most
    /// `room_wait`, then `overloaded`. Await one before the next, so that the order is yours.
    pub async fn room(&self, cost: u64) -> Result<BytePermit, Refusal> {
        let why = "this node has too many bytes of unacknowledged messages";
        let room = self.waited(self.shared.budget.take(cost), why).await?;
        room.ok_or_else(|| Refusal::for_publish(Code::Draining, "this node is stopping"))
    }

    /// The same among the drafts of the topic's shard, for what is about to be submitted.
    pub async fn enter(&self, topic: &TopicName, room: &mut BytePermit) -> Result<(), Refusal> {
        let Some(shard) = self.shared.directory.shard_of(topic) else {
            return Ok(());
        };
        let why = "too many bytes of unacknowledged messages for this topic's shard on this node";
        let budget = &self.shared.budget;
        let refusal = match self.waited(budget.enter(shard, room), why).await {
            Ok(true) => return Ok(()),
            Ok(false) => self.overloaded(why),
            Err(refusal) => {
                budget.stands(shard);
                refusal
            }
        };
        Err(refusal.topic(topic.clone()))
    }

    /// The same for one of many drafts. `in_order`: it is refused if the one before it of its topic was,
    /// for something that may pass. [`submit`](Self::submit) then submits it.
    pub async fn turn(&self, draft: &Draft, in_order: bool) -> Result<BytePermit, Refusal> {
        let topic = &draft.topic;
        self.opened.turns.fetch_add(1, Ordering::Relaxed);
        let turn = self.opened.turn(draft, in_order);
        let admitted = self.opened.holds.lock().admit(topic, turn);
        admitted.map_err(|refusal| refusal.topic(topic.clone()))?;
        let room = async {
            let mut room = self.room(draft.cost()).await?;
            self.enter(topic, &mut room).await.map(|()| room)
        };
        room.await.map_err(|refusal| {
            let refusal = refusal.topic(topic.clone());
            self.opened.hold(topic, turn, &refusal);
            refusal
        })
    }

    /// Waits, as long, for more room for the same draft.
    pub async fn more(&self, room: &mut BytePermit, bytes: u64) -> Result<(), Refusal> {
        room.merge(self.room(bytes).await?);
        Ok(())
    }

    /// Waits at most `room_wait` for room.
    async fn waited<T>(&self, room: impl Future<Output = T>, why: &str) -> Result<T, Refusal> {
        let mut room = std::pin::pin!(room);
        // Mostly there is room, and no need for a timer.
        if let Some(found) = room.as_mut().now_or_never() {
            return Ok(found);
        }
        let found = tokio::select! {
            biased;
            found = room => Some(found),
            () = self.shared.clock.sleep(self.shared.limits.room_wait) => None,
        };
        found.ok_or_else(|| self.overloaded(why))
    }

    fn overloaded(&self, why: &str) -> Refusal {
        self.shared.metrics.overloaded.inc();
        Refusal::for_publish(Code::Overloaded, why).retry_after(1_000)
    }

    /// Takes the draft; the order of these calls is the order of placing (C3), whether or not the
    /// answers are awaited. Checks the rights, the topic and the payload's size. A draft with ack
    /// `none` is answered at once. `timeout` is the publisher's deadline from now on. `in_order`: see
    /// [`turn`](Self::turn).
    pub fn submit(
        &self,
        rights: &Rights,
        room: BytePermit,
        mut draft: Draft,
        timeout: Duration,
        in_order: bool,
    ) -> Published {
        let now = self.shared.clock.now();
        // While this process stood still, its publisher may have gone elsewhere with the same key.
        let lain = self.shared.backlog.age(now);
        let late = draft.key.is_some() && !lain.is_zero();
        if late {
            let lain = u64::try_from(lain.as_millis()).unwrap_or(u64::MAX);
            draft.key_age_ms = draft.key_age_ms.saturating_add(lain);
        }
        if let Some(sent) = &self.sent {
            sent.lock().note(now, draft.cost());
        }
        let shard = match self.check(rights, &draft, now) {
            Ok(shard) => shard,
            Err(refusal) => {
                let turn = self.opened.turn(&draft, in_order);
                self.opened.hold(&draft.topic, turn, &refusal);
                return Published::refused(refusal);
            }
        };
        // Whatever the draft says: nobody writes in another's name.
        draft.content.sign(self.shared.access.author(rights));
        if let Some(receipt) = self.place(shard, &draft, now) {
            return Published(State::Ready(Some(Ok(receipt))));
        }
        let (reply, published) = match draft.ack {
            Ack::Committed => {
                let (reply, answer) = oneshot::channel();
                (Some(reply), State::Waiting(answer, late))
            }
            Ack::None => (None, State::Ready(Some(Ok(self.taken(&draft))))),
        };
        self.opened.used.store(true, Ordering::Relaxed);
        let under_way = &self.opened.under_way;
        self.shared.inbox.put(Input::Submit {
            stream: self.opened.id,
            among: (under_way.clone(), under_way.sent(&draft.topic)),
            shard,
            draft: Box::new(draft.detached()),
            deadline: now.saturating_add(timeout),
            room,
            reply,
            in_order,
        });
        Published(published)
    }

    /// Places a message without the dispatcher, if this node can do so at once and nothing is overtaken. `since`: when it
    /// came.
    fn place(&self, shard: ShardId, draft: &Draft, since: Duration) -> Option<Receipt> {
        let shared = &self.shared;
        if !self.opened.under_way.is_clear(&draft.topic) {
            return None;
        }
        let receipt = shared.directory.peer(shared.node)?.place(shard, draft)?;
        let took = shared.clock.now().saturating_sub(since);
        shared.metrics.acked.inc();
        shared.metrics.acks.add(took);
        Some(match draft.ack {
            Ack::Committed => receipt,
            Ack::None => self.taken(draft),
        })
    }

    /// Waits for room, submits, and waits for the end.
    pub async fn publish(
        &self,
        rights: &Rights,
        draft: Draft,
        timeout: Duration,
    ) -> Result<Receipt, Refusal> {
        let mut room = self.room(draft.cost()).await?;
        self.enter(&draft.topic, &mut room).await?;
        self.submit(rights, room, draft, timeout, false).await
    }

    fn check(&self, rights: &Rights, draft: &Draft, now: Duration) -> Result<ShardId, Refusal> {
        let topic = &draft.topic;
        let refuse = |code, why: &str| Refusal::for_publish(code, why).topic(topic.clone());
        let access = &self.shared.access;
        let allowed = access.check(rights, &self.client, Act::Publish, topic);
        allowed.map_err(Refusal::as_publish)?;
        let limit = self.shared.payload_limit();
        if draft.content.payload.len() as u64 > limit {
            let why = format!("a payload can have at most {limit} bytes");
            return Err(refuse(Code::PayloadTooLarge, &why));
        }
        if self.shared.draining.borrow().is_some() {
            return Err(refuse(Code::Draining, "this node is leaving"));
        }
        let subjects = &self.shared.subjects;
        let within = subjects.publish(now, rights.subject.as_ref(), draft.cost());
        within.map_err(|refusal| refusal.topic(topic.clone()))?;
        if !self.shared.pressure.admit(draft.cost()) {
            let refusal = self.overloaded("this node is low on memory");
            return Err(refusal.topic(topic.clone()));
        }
        self.shared.directory.shard_of(topic).ok_or_else(|| {
            let refusal = no_shards().as_publish();
            refusal.topic(topic.clone())
        })
    }

    /// The answer for ack `none`: the class is what the rules say, which no leader was asked for.
    fn taken(&self, draft: &Draft) -> Receipt {
        let view = self.shared.view.borrow();
        let rules = view.rules.resolve(&draft.topic, &RuleLayer::default());
        Receipt {
            topic: draft.topic.clone(),
            position: None,
            class: rules.class,
            reached: Reached::None,
            duplicate: false,
            dedup_remaining_ms: None,
        }
    }
}

impl Drop for Opened {
    fn drop(&mut self) {
        if *self.used.get_mut() {
            self.inbox.put(Input::Close(self.id));
        }
    }
}

/// The end of one draft. Dropping it does not take the draft back.
#[must_use = "the draft goes its way, but nobody learns its end"]
pub struct Published(State);

enum State {
    Ready(Option<Result<Receipt, Refusal>>),
    /// True: it may have lain here unread, so its key is taken for older than its publisher says.
    Waiting(oneshot::Receiver<Result<Receipt, Refusal>>, bool),
}

impl Published {
    /// The end, if it is known already.
    pub fn known(&mut self) -> Option<Result<Receipt, Refusal>> {
        match &mut self.0 {
            State::Ready(result) => result.take(),
            State::Waiting(..) => None,
        }
    }

    /// An end that was refused before it began.
    pub fn refused(refusal: Refusal) -> Self {
        Self(State::Ready(Some(Err(refusal))))
    }
}

impl Future for Published {
    type Output = Result<Receipt, Refusal>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let lost = || Refusal::for_publish(Code::OutcomeUnknown, "the node stopped");
        Poll::Ready(match &mut self.0 {
            State::Ready(result) => result.take().unwrap_or_else(|| Err(lost())),
            State::Waiting(answer, late) => match ready!(Pin::new(answer).poll(cx)) {
                // Who is still there sends it again, and is then as young as it says.
                Ok(Err(refusal)) if *late && refusal.code == Code::IdempotencyExpired => {
                    let why = "this node was paused while the message waited: send it again";
                    Err(Refusal::for_publish(Code::NotReady, why).retry_after(1_000))
                }
                Ok(result) => result,
                // The dispatcher answers all it has taken before it ends.
                Err(_) => Err(lost()),
            },
        })
    }
}

#[cfg(test)]
mod tests;
