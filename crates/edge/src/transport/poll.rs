//! Polls: an attach that ends. Short ones answer at once, long ones at the first item. How an
//! answer is written and cached is in `answer`.

mod again;
mod answer;
mod polled;
mod wire;

use std::convert::Infallible;
use std::future::poll_fn;
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::Duration;

use axum::response::Response;
use fanfare_core::code::Code;
use fanfare_core::cursor::Cursor;
use fanfare_core::gap::{Answer, Since};
use fanfare_core::grant::Rights;
use fanfare_core::name::TopicName;
use fanfare_core::receipt::Refusal;
use fanfare_host::Clock;
use fanfare_protocol::query::{ReadQuery, UrlJoins};
use tokio::sync::Notify;

use super::presented;
use super::wait::{OnDrain, guarded};
use crate::answers::{Found, Topic};
use crate::auth::{Bearer, Seen};
use crate::presence::Visits;
use crate::reading::READY_WITHIN;
use crate::session::attach::{AttachRequest, Attached, attach_all, in_batches, resume_from};
use crate::session::delivery::{Delivery, SessionOutput as _, Taken};
use crate::session::fetch::Fetch;
use crate::session::sink::Source;
use crate::sessions::Sessions;
use crate::state::EdgeState;
use crate::waits::{self, Role, Wait};
use wire::PollWire;

pub(crate) use again::Again;
pub(crate) use answer::{Poller, refused};
pub(crate) use polled::Polled;

/// What is there already may be read for so long, though the wait be over.
const LEAST: Duration = Duration::from_secs(1);

/// Answers a poll; `Err` is told as [`refused`] says if it wants HTML, else as a problem.
/// `judged` is by what the bearer was judged, `seen` is `If-None-Match`; `head` is true for HEAD.
pub(crate) async fn serve(
    sessions: &Sessions,
    mut query: ReadQuery,
    bearer: Bearer,
    judged: Seen,
    seen: Option<&str>,
    head: bool,
) -> Result<Response, Refusal> {
    for topic in &query.topics {
        sessions.state.access.may_read(&bearer, topic)?;
    }
    date_data(sessions, &mut query);
    let UrlJoins { joins, stay, .. } = &query.joins;
    Visits::check(&sessions.state, &bearer, joins, Some(*stay))?;
    if !query.wait.is_zero() && !head {
        let found = follow(sessions, &query, &bearer).await?;
        let mut response = answer::respond(sessions, &query, &found, seen);
        if let Some(polled) = Polled::new(query, bearer, judged, &found) {
            response.extensions_mut().insert(polled);
        }
        return Ok(response);
    }
    // HEAD joins nothing, and waits for nothing.
    let _visits = (!head)
        .then(|| visit(sessions, &query, &bearer))
        .transpose()?;
    let at_once = ReadQuery {
        wait: Duration::ZERO,
        ..query.clone()
    };
    let requests = requests(&at_once);
    // What may be asked again as it is.
    let asks = match head || query.min_position.is_some() || !joins.is_empty() {
        true => Vec::new(),
        false => requests.iter().map(AttachRequest::resume).collect(),
    };
    let stands = requests.into_iter().map(|request| short(sessions, request));
    let resumed = in_batches(stands);
    let attached = guarded(&sessions.state, &bearer.rights, OnDrain::Continue, resumed).await?;
    let found = gather(sessions, &bearer.rights, attached, query.limit, None).await?;
    let again = match asks.is_empty() {
        true => None,
        false => Again::of(sessions, (bearer, judged), asks, &found),
    };
    let mut response = answer::respond(sessions, &query, &found, seen);
    if let Some(again) = again {
        response.extensions_mut().insert(again);
    }
    Ok(response)
}

/// What a long poll finds: what there is, or the first that comes.
async fn follow(
    sessions: &Sessions,
    query: &ReadQuery,
    bearer: &Bearer,
) -> Result<Arc<Found>, Refusal> {
    let _admission = sessions.admit(bearer)?;
    let _visits = visit(sessions, query, bearer)?;
    // Spent once: what the answers of the topics took is not waited for again.
    let until = sessions.state.deps.clock.now() + patience(sessions, query);
    let attaching = attach_all(sessions.common(), requests(query));
    let mut attached = guarded(&sessions.state, &bearer.rights, OnDrain::Refuse, attaching).await?;
    let mut first = None;
    match sessions.waits().role(&attached, query.limit) {
        Role::Alone => {}
        Role::First(role) => first = Some(role),
        Role::Joins(wait) => {
            if let Some(found) = join(sessions, &bearer.rights, &wait, until).await? {
                return Ok(found);
            }
            waits::part(&mut attached);
        }
    }
    // On the heap, so that those who join need no room for it.
    let gathered = gather(sessions, &bearer.rights, attached, query.limit, Some(until));
    let found = Arc::new(Box::pin(gathered).await?);
    if let Some(first) = first {
        first.share(&found);
    }
    Ok(found)
}

/// What the poll finds that waits at the same place. `None`: this one has to look for itself, and has time for that.
/// A drain or a stop ends the first poll, and so this wait.
async fn join(
    sessions: &Sessions,
    rights: &Rights,
    wait: &Wait,
    until: Duration,
) -> Result<Option<Arc<Found>>, Refusal> {
    let EdgeState { access, deps, .. } = &*sessions.state;
    let found = tokio::select! {
        biased;
        found = wait.found() => found,
        over = access.ended(rights) => return Err(over),
        () = deps.clock.sleep_until(until.saturating_sub(LEAST)) => None,
    };
    if let Some(found) = &found {
        // What was found may have come after the end of its rights.
        access.check_still(rights)?;
        deps.metrics.delivered.add(found.items.len() as u64);
        deps.metrics.resumes.add(found.attached.len() as u64);
    }
    Ok(found)
}

/// Each poll joins again, but its member data keeps the time at which it was first sent.
fn date_data(sessions: &Sessions, query: &mut ReadQuery) {
    if !query.joins.joins.is_empty() {
        query.joins.date_data(sessions.state.deps.clock.wall_ms());
    }
}

/// A poll is a connection until its answer, and its member stays for a while after that.
fn visit(
    sessions: &Sessions,
    query: &ReadQuery,
    bearer: &Bearer,
) -> Result<Option<Box<Visits>>, Refusal> {
    let UrlJoins { joins, stay, .. } = &query.joins;
    Visits::of_request(&sessions.state, bearer, joins, Some(*stay))
}

fn requests(query: &ReadQuery) -> Vec<AttachRequest> {
    let request = |(topic, from): (&TopicName, Option<Since>)| AttachRequest {
        topic: topic.clone(),
        since: presented(query, topic)
            .or(from)
            .unwrap_or_else(|| query.polled_since()),
        min_position: query.min_position,
        wait: query.wait,
        poll: true,
    };
    query.starts().map(request).collect()
}

/// Nothing is attached: the leader says where the topic stands, pages bring it there.
pub(super) async fn short(
    sessions: &Sessions,
    request: AttachRequest,
) -> Result<Attached, Refusal> {
    let resumed = resume_from(sessions.common(), &request).await?;
    Ok(Attached {
        topic: request.topic,
        source: Source::UpTo(resumed.head),
        resumed,
    })
}

/// How long a long poll waits: up to a tenth less than asked, so that those which began together
/// do not end together.
fn patience(sessions: &Sessions, query: &ReadQuery) -> Duration {
    let deps = &sessions.state.deps;
    let wait = u64::try_from(query.wait.as_millis()).unwrap_or(u64::MAX);
    let wait = wait - deps.rng.below(wait / 10 + 1);
    Duration::from_millis(wait)
}

/// What the wheel does for sessions: who waits for the relay in vain is looked at.
async fn beat(clock: &dyn Clock, delivery: &Delivery<PollWire>) -> Infallible {
    loop {
        clock.sleep(LEAST).await;
        let _pulse = delivery.pulse();
    }
}

/// Brings what there is, at most `limit` items; with `until` waits so long for the first.
pub(super) async fn gather(
    sessions: &Sessions,
    rights: &Rights,
    attached: Vec<Attached>,
    limit: usize,
    until: Option<Duration>,
) -> Result<Found, Refusal> {
    let deps = &sessions.state.deps;
    let lost = Arc::new((OnceLock::new(), Notify::new()));
    let teller = lost.clone();
    let on_lost = move |_: u64, why: &Refusal| {
        teller.0.get_or_init(|| why.clone());
        teller.1.notify_one();
    };
    let wire = PollWire::new(limit);
    let delivery = Delivery::new(wire, Cursor::default(), &sessions.state, on_lost);
    let mut topics = Vec::new();
    for Attached {
        topic,
        source,
        resumed,
    } in attached
    {
        delivery
            .clone()
            .begin(None, &topic, source, &resumed, false);
        topics.push(Topic { topic, resumed });
    }
    let mut fetch = Fetch::new(sessions.reading().clone(), deps.clock.clone());
    let long = until.is_some();
    let done = poll_fn(|cx| {
        delivery.poll_pump(cx, &mut fetch);
        let (any, full) = delivery.take_from(|wire| (wire.any(), wire.is_full()));
        let enough = full || (delivery.is_at_head() && (any || !long));
        if enough {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    });
    let mut draining = sessions.state.draining.clone();
    let now = deps.clock.now();
    let deadline = until.map_or(now + READY_WITHIN, |until| until.max(now + LEAST));
    let in_time = tokio::select! {
        biased;
        () = done => true,
        () = lost.1.notified() => true,
        over = sessions.state.access.ended(rights) => return Err(over),
        () = deps.clock.sleep_until(deadline) => long,
        never = beat(&*deps.clock, &delivery) => match never {},
        () = deps.stop.cancelled() => long,
        _ = draining.wait_for(Option::is_some), if long => true,
    };
    if let Some(why) = lost.0.get() {
        return Err(why.clone());
    }
    // What was found may have come after them.
    sessions.state.access.check_still(rights)?;
    let Taken {
        wire: (items, full),
        cursor,
        positions,
        at_head,
    } = delivery.take_all(PollWire::take);
    for topic in &mut topics {
        let at = positions.iter().find(|(name, _)| *name == topic.topic);
        let at = at.map_or(topic.resumed.head, |(_, at)| *at);
        // `latest` is told with the head after which its items follow.
        if topic.resumed.answer != Answer::Latest {
            topic.resumed.head = topic.resumed.head.max(at);
        }
    }
    if !in_time && items.is_empty() {
        let detail = "the topic's history could not be read in time: try another node";
        return Err(Refusal::new(Code::NotReady, detail).retry_after(500));
    }
    Ok(Found {
        attached: topics,
        items,
        more: full || !at_head,
        cursor,
    })
}
