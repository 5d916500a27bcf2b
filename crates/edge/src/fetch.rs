//! Reads one page of messages, for HTTP polls and gRPC history.
//!
//! A fetch is a subscription that ends. A short one returns what is there, and a long one waits for
//! the first item.

mod backward;
mod snapshot;
mod values;
pub(crate) mod waits;
mod wire;

use std::convert::Infallible;
use std::future::poll_fn;
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::cursor::Cursor;
use fanfare_core::end::EndReason;
use fanfare_core::gap::{Answer, GapReason, Item, Resumed, Since};
use fanfare_core::grant::{Act, Rights};
use fanfare_core::millis;
use fanfare_core::name::{TopicName, TopicPattern};
use fanfare_core::outage::Interest;
use fanfare_core::presence::Join;
use fanfare_core::receipt::Refusal;
use fanfare_core::rule::Html;
use fanfare_host::Clock;
use tokio::sync::Notify;

use crate::auth::Principal;
use crate::memberships::Memberships;
use crate::pattern::{AttachedPattern, PatternStart};
pub use crate::relay::FetchedState;
use crate::relay::reading::READY_TIMEOUT;
use crate::session::attach::{
    AttachRequest, Attached, TopicStart, attach_all, in_batches, resume_from, resume_unless_refused,
};
use crate::session::delivery::{Delivery, SessionOutput as _, Taken};
use crate::session::registry::Sessions;
use crate::session::sink::Source;
use crate::state::{EdgeState, OnDrain};
use crate::trace::Tracer;
pub(crate) use backward::fetch_backward;
pub use backward::{BackwardRequest, BackwardResult};
pub use snapshot::PollSnapshot;
pub(crate) use values::fetch_state;
use waits::{Role, Wait, Waits};
use wire::PollWire;

/// The time that a fetch always has to read existing messages, even if its wait is over.
const MIN_READ_TIME: Duration = Duration::from_secs(1);

/// The parameters of a fetch.
#[derive(Default)]
pub struct FetchRequest<'a> {
    pub topics: Vec<TopicStart>,
    pub patterns: &'a [TopicPattern],
    /// The positions that the client has already processed. They override each topic's `from`.
    pub cursor: Option<&'a Cursor>,
    /// The maximum number of items.
    pub limit: usize,
    /// How long to wait for the first item.
    pub wait: Duration,
    /// Asks the leader for the topic's exact start, and makes a long fetch wait for all of `wait`.
    ///
    /// Otherwise the start is a lower bound, fetches at the same position share one wait, and the
    /// wait is shortened at random.
    pub exact: bool,
    /// Ends the page before any gap that would not be its first item.
    pub ends_at_gap: bool,
    /// The topics in which the client is a member during the fetch, and for `stay` afterwards.
    pub joins: &'a [Join],
    pub stay: Duration,
    /// Checks `joins` without joining.
    pub dry_run: bool,
    /// True if the client may follow other topics at this node, and so stays after one is refused.
    pub is_poll: bool,
}

impl FetchRequest<'_> {
    /// Returns the key under which a client's polls of the same topics are one event in the trace.
    fn trace_key(&self, tracer: &Tracer) -> u64 {
        let topics = self.topics.iter().map(|start| start.topic.hash64());
        tracer.key((topics.fold(0, u64::wrapping_add), self.patterns))
    }

    fn interest(&self, state: &EdgeState) -> Interest {
        let topics = self.topics.iter().map(|start| start.topic.clone());
        let topics = topics.chain(self.joins.iter().filter_map(|join| join.topic.members()));
        Interest {
            shards: Vec::from_iter(topics.filter_map(|topic| state.directory.shard_of(&topic))),
            has_patterns: !self.patterns.is_empty(),
            is_one_request: true,
        }
    }

    fn attach_requests(&self) -> impl ExactSizeIterator<Item = AttachRequest> {
        self.topics.iter().map(|start| AttachRequest {
            topic: start.topic.clone(),
            since: start.since(self.cursor),
            min_position: start.min_position,
            wait: self.wait,
            poll: true,
            ask_leader: self.exact,
        })
    }
}

/// An item, with its topic's rule for HTML.
pub type FetchedItem = (Item, Html);

/// One page of messages and gaps.
pub struct FetchResult {
    pub topics: Vec<FetchedTopic>,
    pub patterns: Vec<PatternStart>,
    /// The gaps of whole patterns, which precede `items`.
    pub pattern_gaps: Vec<(TopicPattern, GapReason)>,
    pub items: Vec<FetchedItem>,
    /// True if a limit has cut the page short.
    pub more: bool,
    /// The cursor after the last item.
    pub cursor: String,
}

/// A topic of a page, and where reading it began.
#[derive(Clone, PartialEq, Eq)]
pub struct FetchedTopic {
    pub topic: TopicName,
    pub resumed: Resumed,
    /// Set if the topic has ended, and the page's cursor is at its last position (E1).
    pub end: Option<EndReason>,
}

/// Everything that a fetch reads from.
struct Sources {
    topics: Vec<Attached>,
    patterns: Vec<AttachedPattern>,
}

impl Sources {
    /// Attaches the request's patterns, and records the fetch in the trace.
    async fn new(
        sessions: &Sessions,
        principal: &Principal,
        request: &FetchRequest<'_>,
        topics: Vec<Attached>,
        tracer: Option<&Tracer>,
    ) -> Result<Self, Refusal> {
        let mut patterns = Vec::new();
        if !request.patterns.is_empty() {
            let is_short = request.wait.is_zero();
            let on_drain = if is_short {
                OnDrain::Continue
            } else {
                OnDrain::Refuse
            };
            let (relays, rights) = (&sessions.common().patterns, &principal.rights);
            let attaching =
                relays.attach_all(principal, request.patterns, request.cursor, is_short);
            patterns = Box::pin(sessions.state.guarded(rights, on_drain, attaching)).await?;
        }
        if let Some(tracer) = tracer
            && let key = request.trace_key(tracer)
            && !tracer.repeat(key)
        {
            tracer.connected(Some(key));
            for Attached { topic, resumed, .. } in &topics {
                tracer.subscribed(topic, resumed);
            }
            for AttachedPattern { start, .. } in &patterns {
                tracer.subscribed_pattern(&start.pattern, start.recovered);
            }
        }
        Ok(Self { topics, patterns })
    }
}

fn tracer(state: &EdgeState, principal: &Principal) -> Option<Tracer> {
    let subject = principal.rights.subject.as_ref();
    state.trace.tracer(subject, &principal.client, "poll", None)
}

pub(crate) async fn fetch(
    sessions: &Sessions,
    waits: &Waits,
    principal: &Principal,
    request: &FetchRequest<'_>,
) -> Result<Arc<FetchResult>, Refusal> {
    let tracer = tracer(&sessions.state, principal);
    let result = authorize_and_read(sessions, waits, principal, request, tracer.as_ref()).await;
    if let (Some(tracer), Err(why)) = (&tracer, &result) {
        tracer.refused(why.topic.as_ref(), why);
    }
    let state = &sessions.state;
    result.map_err(|why| match request.is_poll {
        true => state.outages.refuse_whole(why, || request.interest(state)),
        false => why,
    })
}

async fn authorize_and_read(
    sessions: &Sessions,
    waits: &Waits,
    principal: &Principal,
    request: &FetchRequest<'_>,
    tracer: Option<&Tracer>,
) -> Result<Arc<FetchResult>, Refusal> {
    let (state, rights) = (&sessions.state, &principal.rights);
    for start in &request.topics {
        state.access.authorize(principal, Act::Read, &start.topic)?;
    }
    sessions.common().patterns.authorize(
        principal,
        Act::Read,
        request.patterns,
        &request.topics.iter().map(|start| &start.topic),
    )?;
    let stay = Some(request.stay);
    Memberships::check(state, principal, request.joins, stay)?;
    let is_long = !request.wait.is_zero();
    // Only a fetch that waits counts as a session.
    let admit = || sessions.admit_poll(&principal.client, rights.subject.as_ref());
    let _admission = is_long.then(admit).transpose()?;
    let join = || Memberships::of_request(state, principal, request.joins, stay);
    let _memberships = (!request.dry_run).then(join).transpose()?;
    if is_long {
        return fetch_long(sessions, waits, principal, request, tracer).await;
    }
    let requests = request.attach_requests();
    let resuming = in_batches(requests.map(|request| resume(sessions, request)));
    let mut attached = state.guarded(rights, OnDrain::Continue, resuming).await?;
    if request.exact {
        let refining = Box::pin(find_exact_starts(sessions, request, &mut attached));
        state.guarded(rights, OnDrain::Continue, refining).await?;
    }
    let sources = Sources::new(sessions, principal, request, attached, tracer).await?;
    let result = gather(sessions, rights, sources, request, None, tracer).await?;
    Ok(Arc::new(result))
}

/// Returns the existing items, or else the first ones that arrive.
async fn fetch_long(
    sessions: &Sessions,
    waits: &Waits,
    principal: &Principal,
    request: &FetchRequest<'_>,
    tracer: Option<&Tracer>,
) -> Result<Arc<FetchResult>, Refusal> {
    let (state, rights) = (&sessions.state, &principal.rights);
    // The deadline is set first, so that the time spent attaching counts towards the wait.
    let until = state.deps.clock.now() + wait_time(state, request);
    let attaching = attach_all(sessions.common(), request.attach_requests().collect());
    let mut attached = state.guarded(rights, OnDrain::Refuse, attaching).await?;
    if request.exact {
        let refining = Box::pin(find_exact_starts(sessions, request, &mut attached));
        state.guarded(rights, OnDrain::Refuse, refining).await?;
    }
    let mut sources = Sources::new(sessions, principal, request, attached, tracer).await?;
    let role = match request.exact || !sources.patterns.is_empty() {
        true => Role::Alone,
        false => waits.role(&sources.topics, request.limit),
    };
    let mut first = None;
    match role {
        Role::Alone => {}
        Role::First(role) => first = Some(role),
        Role::Joins(wait) => {
            if let Some(found) = join(sessions, rights, &wait, until).await? {
                return Ok(found);
            }
            waits::part(&mut sources.topics);
        }
    }
    // Boxed, so that the futures of fetches that share another's wait stay small.
    let gathered = gather(sessions, rights, sources, request, Some(until), tracer);
    let found = Arc::new(Box::pin(gathered).await?);
    if let Some(first) = first {
        first.share(&found);
    }
    Ok(found)
}

/// Waits for the result of another fetch at the same position. Returns `None` if this fetch must
/// read for itself, while it still has time to do so. A drain or a stop ends the other fetch, and
/// with it this wait.
async fn join(
    sessions: &Sessions,
    rights: &Rights,
    wait: &Wait,
    until: Duration,
) -> Result<Option<Arc<FetchResult>>, Refusal> {
    let EdgeState { access, deps, .. } = &*sessions.state;
    let found = tokio::select! {
        biased;
        found = wait.first_result() => found,
        over = access.ended(rights) => return Err(over),
        () = deps.clock.sleep_until(until.saturating_sub(MIN_READ_TIME)) => None,
    };
    if let Some(found) = &found {
        // The messages may have arrived after the credentials ended.
        access.check_still_valid(rights)?;
        deps.metrics.delivered.add(found.items.len() as u64);
        deps.metrics.resumes.add(found.topics.len() as u64);
    }
    Ok(found)
}

/// Asks the leader for the topic's head. A short fetch reads pages up to there, without a relay.
async fn resume(sessions: &Sessions, request: AttachRequest) -> Result<Attached, Refusal> {
    let resumed = resume_unless_refused(sessions.common(), &request).await?;
    Ok(Attached {
        topic: request.topic,
        source: Source::UpTo(resumed.head),
        resumed,
    })
}

/// Replaces the lower bounds of the topics' starts. This is a request of its own, because a leader
/// may have to read many files for it.
async fn find_exact_starts(
    sessions: &Sessions,
    request: &FetchRequest<'_>,
    attached: &mut [Attached],
) -> Result<(), Refusal> {
    for (request, Attached { resumed, .. }) in request.attach_requests().zip(attached) {
        let is_trimmed = match resumed.answer {
            Answer::Gap(gap) => matches!(gap.reason, GapReason::Trimmed(_)),
            Answer::Recovered(_) | Answer::Latest => false,
        };
        let since = Since::Earliest.into();
        if request.since == since || is_trimmed || resumed.start > resumed.head {
            continue;
        }
        let earliest = resume_from(sessions.common(), &AttachRequest { since, ..request }).await?;
        if earliest.head.epoch == resumed.head.epoch {
            resumed.start = earliest.start;
        }
    }
    Ok(())
}

/// Returns the wait, shortened by up to 10% so that polls that began together do not end together.
fn wait_time(state: &EdgeState, request: &FetchRequest<'_>) -> Duration {
    if request.exact {
        return request.wait;
    }
    let wait = millis(request.wait);
    Duration::from_millis(wait - state.deps.rng.below(wait / 10 + 1))
}

/// Rechecks stalled subscriptions every second, as the registry does for sessions.
async fn recheck_stalled(clock: &dyn Clock, delivery: &Delivery<PollWire>) -> Infallible {
    loop {
        clock.sleep(MIN_READ_TIME).await;
        let _pulse = delivery.pulse();
    }
}

/// Collects the items of a request. If there are none, it waits for the first one until `until`.
async fn gather(
    sessions: &Sessions,
    rights: &Rights,
    sources: Sources,
    request: &FetchRequest<'_>,
    until: Option<Duration>,
    tracer: Option<&Tracer>,
) -> Result<FetchResult, Refusal> {
    let deps = &sessions.state.deps;
    let lost = Arc::new((OnceLock::new(), Notify::new()));
    let sender = lost.clone();
    let on_lost = move |_: u64, why: &Refusal| {
        sender.0.get_or_init(|| why.clone());
        sender.1.notify_one();
    };
    let wire = PollWire::new(request.limit, request.ends_at_gap);
    let delivery = Delivery::new(wire, Cursor::default(), &sessions.state, on_lost);
    let mut topics = Vec::new();
    for Attached {
        topic,
        source,
        resumed,
    } in sources.topics
    {
        delivery
            .clone()
            .begin(None, &topic, source, &resumed, false);
        topics.push(FetchedTopic {
            topic,
            resumed,
            end: None,
        });
    }
    let mut patterns = Vec::new();
    for attached in sources.patterns {
        patterns.push(attached.start.clone());
        delivery.begin_pattern(None, attached);
    }
    // The subscriptions have been recorded already, so this records only gaps.
    if let Some(tracer) = tracer {
        delivery.set_tracer(tracer.clone());
    }
    let mut pager = sessions.pager();
    let long = until.is_some();
    let mut unreadable = None;
    let done = poll_fn(|cx| {
        delivery.poll_pump(cx, &mut pager);
        let (any, full) = delivery.with_wire(|wire| (wire.any(), wire.is_full()));
        let enough = full || (delivery.is_at_head() && (any || !long));
        unreadable = delivery.unreadable();
        if enough || unreadable.is_some() {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    });
    let mut draining = sessions.state.draining.clone();
    let now = deps.clock.now();
    let deadline = until.map_or(now + READY_TIMEOUT, |until| until.max(now + MIN_READ_TIME));
    let (state, mut moved) = (&sessions.state, None);
    let in_time = tokio::select! {
        biased;
        () = done => true,
        () = lost.1.notified() => true,
        over = sessions.state.access.ended(rights) => return Err(over),
        () = deps.clock.sleep_until(deadline) => long,
        never = recheck_stalled(&*deps.clock, &delivery) => match never {},
        () = deps.stop.cancelled() => long,
        _ = draining.wait_for(Option::is_some), if long => true,
        why = state.outages.until_moved(|| request.interest(state)), if long => {
            moved = Some(why);
            true
        }
    };
    if let Some(why) = lost.0.get() {
        return Err(why.clone());
    }
    // The messages may have arrived after the credentials ended.
    sessions.state.access.check_still_valid(rights)?;
    let Taken {
        wire: ((items, full), pattern_gaps),
        cursor,
        positions,
        at_head,
    } = delivery.take_all(|wire| (wire.take(), wire.take_pattern_gaps()));
    for topic in &mut topics {
        let Some(progress) = positions.iter().find(|one| one.topic == topic.topic) else {
            continue;
        };
        topic.end = progress.end;
        // For `latest`, the head must remain the position after which the items begin.
        if topic.resumed.answer != Answer::Latest {
            topic.resumed.head = topic.resumed.head.max(progress.at);
        }
    }
    let is_empty = items.is_empty() && pattern_gaps.is_empty();
    if let Some(why) = moved.filter(|_| is_empty) {
        return Err(why);
    }
    let is_overloaded = matches!(unreadable, Some((_, Code::Overloaded)));
    let has_failed = is_empty && (is_overloaded || (!in_time && patterns.is_empty()));
    if has_failed && let Some(refusal) = deps.admission.refuse_if_queued() {
        return Err(refusal);
    }
    if let Some((topic, code)) = unreadable.filter(|_| is_empty) {
        let detail = "no replica can read this part of the topic's history now: try again later, \
                      and run `fanfare cluster status` if the error persists";
        return Err(Refusal::new(code, detail).retry_after(1_000).topic(topic));
    }
    // A long search for matches moves the cursor without items, and the next poll continues it.
    if !in_time && is_empty && patterns.is_empty() {
        let detail = "the topic's history could not be read in time: try another node";
        return Err(Refusal::new(Code::NotReady, detail).retry_after(500));
    }
    Ok(FetchResult {
        topics,
        patterns,
        pattern_gaps,
        items,
        more: full || !at_head,
        cursor,
    })
}
