//! The public gRPC services for readers: a session whose items are encoded by `rpc`, and pages.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::ops::Range;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use fanfare_core::cursor::Cursor;
use fanfare_core::gap::{Gap, Item, Page, Since};
use fanfare_core::position::Position;
use fanfare_core::presence::Join;
use fanfare_core::receipt::Refusal;
use fanfare_core::relay::Span;
use fanfare_protocol::presence::member_data;
use fanfare_rpc::items;
use fanfare_rpc::public::{
    Caller, Disconnect, Event, History, HistoryPage, HistoryRequest, Items, Start,
    SubscribeRequest, Subscribed, Subscriber,
};
use futures_util::future::BoxFuture;
use tokio::sync::mpsc;

use super::poll::{gather, short};
use super::wait::{OnDrain, guarded};
use crate::auth::Bearer;
use crate::grpc_publish::{bearer, counted};
use crate::presence::Visits;
use crate::relay::EdgeRun;
use crate::session::attach::{AttachRequest, Attached, attach_all, resume_from};
use crate::session::delivery::{Delivery, Pumped};
use crate::session::fetch::Fetch;
use crate::session::sink::Source;
use crate::session::wire::{Flush, Place, SessionEvent, Wire};
use crate::sessions::{Guard, Opening, Sessions};

/// Events that may wait for the call; what comes on top is not an item.
const ROOM: usize = 4;
/// Events in the channel to the call.
const CHANNEL: usize = 4;
/// Heartbeat of a request that names none.
const HEARTBEAT: Duration = Duration::from_secs(15);
/// How long the last word may take.
const PARTING: Duration = Duration::from_secs(2);

/// `fanfare.v1.Subscriber`, `History` and `Presence` of this edge.
pub(crate) struct GrpcReader {
    pub(crate) sessions: Sessions,
}

/// Events on their way to one call.
struct GrpcWire {
    cursors: bool,
    events: VecDeque<Event>,
    taken: bool,
}

impl GrpcWire {
    fn items(&mut self, place: &Place<'_>, encoded: Bytes, at: Position) {
        let told = place.alone || self.cursors;
        let cursor = told.then(|| Arc::from(place.cursor_at(at)));
        self.events
            .push_back(Event::Items(Items { encoded, cursor }));
    }

    fn pop(&mut self) -> Option<Event> {
        let event = self.events.pop_front();
        self.taken |= event.is_some();
        event
    }
}

impl Wire for GrpcWire {
    fn has_room(&self) -> bool {
        self.events.len() < ROOM
    }

    fn waiting(&self) -> usize {
        let events = self.events.iter();
        let items = events.map(|event| match event {
            Event::Items(items) => items.encoded.len(),
            Event::Subscribed(_) | Event::Heartbeat | Event::Disconnect(_) => 0,
        });
        items.sum()
    }

    fn run(
        &mut self,
        place: &Place<'_>,
        span: &Span,
        run: &Arc<EdgeRun>,
        range: Range<u32>,
    ) -> u32 {
        if !self.has_room() {
            return 0;
        }
        let count = range.end - range.start;
        let encoded = run.grpc().cut(range.start as usize, count as usize);
        self.items(place, encoded, span.position(range.end - 1));
        count
    }

    fn gap(&mut self, place: &Place<'_>, gap: &Gap) -> bool {
        if !self.has_room() {
            return false;
        }
        self.items(place, items::encode_gap(place.topic, gap), gap.to);
        true
    }

    fn say(&mut self, event: &SessionEvent) {
        match event {
            SessionEvent::Subscribed {
                topic,
                resumed,
                cursor,
                ..
            } => {
                self.events.push_back(Event::Subscribed(Subscribed {
                    topic: topic.clone(),
                    class: resumed.policy.class,
                    answer: resumed.answer,
                    head: resumed.head,
                    cursor: cursor.clone().unwrap_or_default(),
                }));
            }
            SessionEvent::Heartbeat => self.events.push_back(Event::Heartbeat),
            SessionEvent::Disconnect { why, cursor } => {
                self.events.push_back(Event::Disconnect(Disconnect {
                    code: why.code,
                    advice: why.code.advice(why.outcome),
                    retry_after_ms: why.retry_after_ms,
                    cursor: cursor.clone(),
                    detail: why.detail.clone(),
                }));
            }
            SessionEvent::Answer(_) => {}
        }
    }

    fn flush(&mut self) -> (bool, Flush) {
        let flush = match self.events.is_empty() {
            true => Flush::Clear,
            false => Flush::Waits,
        };
        (std::mem::take(&mut self.taken), flush)
    }
}

impl Subscriber for GrpcReader {
    fn subscribe(
        &self,
        caller: Caller,
        request: SubscribeRequest,
    ) -> BoxFuture<'static, Result<mpsc::Receiver<Event>, Refusal>> {
        let sessions = self.sessions.clone();
        counted(&self.sessions.state, async move {
            let bearer = bearer(&sessions.state, &caller).await?;
            subscribe(sessions, bearer, request).await
        })
    }
}

async fn subscribe(
    sessions: Sessions,
    bearer: Bearer,
    request: SubscribeRequest,
) -> Result<mpsc::Receiver<Event>, Refusal> {
    let admission = sessions.admit(&bearer)?;
    let most = sessions.state.config.sessions.topics;
    if let Some(beyond) = request.topics.get(most) {
        let detail = format!("a session can have at most {most} topics (`edge.max_topics`)");
        let refusal = Refusal::new(fanfare_core::code::Code::LimitExceeded, detail);
        return Err(refusal.field("topics").topic(beyond.topic.clone()));
    }
    let mut cursor = Cursor::default();
    let mut requests = Vec::new();
    for Start {
        topic,
        since,
        min_position,
    } in request.topics
    {
        sessions.state.access.may_subscribe(&bearer, &topic)?;
        let presented = request
            .cursor
            .as_ref()
            .and_then(|cursor| cursor.get(&topic));
        if let Some(at) = presented {
            cursor.set(topic.hash64(), at);
        }
        let since = since
            .or(presented.map(Since::After))
            .unwrap_or(Since::Latest);
        requests.push(AttachRequest::stream(topic, since, min_position));
    }
    let joins = request.joins.into_iter().map(checked);
    let joins = joins.collect::<Result<Vec<_>, _>>()?;
    Visits::check(&sessions.state, &bearer, &joins, None)?;
    let visits = Visits::of_request(&sessions.state, &bearer, &joins, None)?;
    let attaching = attach_all(sessions.common(), requests);
    let attached = guarded(&sessions.state, &bearer.rights, OnDrain::Refuse, attaching).await?;
    let opening = Opening {
        transport: "grpc",
        bearer,
        heartbeat: request.heartbeat.unwrap_or(HEARTBEAT),
        open: true,
        cursor: None,
        cut: None,
        attached,
        requests: Vec::new(),
        visits,
    };
    let vitals = sessions.vitals(&opening, false);
    vitals.set_name(request.client.as_deref());
    let wire = GrpcWire {
        cursors: request.cursors,
        events: VecDeque::new(),
        taken: false,
    };
    let (delivery, fetch, guard) = sessions.open(admission, opening, vitals, cursor, wire);
    let (events, receiver) = mpsc::channel(CHANNEL);
    let call = Call {
        sessions: sessions.clone(),
        delivery,
        fetch,
        guard,
        events,
    };
    sessions.state.deps.tracker.apart().spawn(call.serve());
    Ok(receiver)
}

fn checked(join: Join<String>) -> Result<Join, Refusal> {
    Ok(Join {
        data: join.data.as_deref().map(member_data).transpose()?,
        topic: join.topic,
        member: join.member,
        guest: join.guest,
        data_age_ms: join.data_age_ms,
    })
}

struct Call {
    sessions: Sessions,
    delivery: Arc<Delivery<GrpcWire>>,
    fetch: Fetch,
    guard: Guard,
    events: mpsc::Sender<Event>,
}

impl Call {
    async fn serve(self) {
        let Self {
            sessions,
            delivery,
            mut fetch,
            guard,
            events,
        } = self;
        let deps = sessions.state.deps.clone();
        let vitals = guard.vitals().clone();
        let pumped = async {
            while let Some(event) = next(&delivery, &mut fetch).await {
                if events.send(event).await.is_err() {
                    return;
                }
            }
        };
        let parted = async {
            vitals.ended.notified().await;
            deps.clock.sleep(PARTING).await;
        };
        tokio::select! {
            biased;
            () = deps.stop.cancelled() => {}
            () = events.closed() => {}
            () = pumped => {}
            () = parted => {}
        }
        drop(guard);
    }
}

/// The next event of a session; `None` once all is said.
async fn next(delivery: &Delivery<GrpcWire>, fetch: &mut Fetch) -> Option<Event> {
    poll_fn(|cx| {
        let pumped = delivery.poll_pump(cx, fetch);
        match (delivery.take_from(GrpcWire::pop), pumped) {
            (Some(event), _) => Poll::Ready(Some(event)),
            (None, Pumped::Over | Pumped::Broken) => Poll::Ready(None),
            (None, Pumped::Idle | Pumped::Waits) => Poll::Pending,
        }
    })
    .await
}

impl History for GrpcReader {
    fn page(
        &self,
        caller: Caller,
        request: HistoryRequest,
    ) -> BoxFuture<'static, Result<HistoryPage, Refusal>> {
        let sessions = self.sessions.clone();
        counted(&self.sessions.state, async move {
            let bearer = bearer(&sessions.state, &caller).await?;
            sessions.state.access.may_read(&bearer, &request.topic)?;
            history(&sessions, &bearer, request).await
        })
    }
}

/// A poll of one topic.
async fn history(
    sessions: &Sessions,
    bearer: &Bearer,
    request: HistoryRequest,
) -> Result<HistoryPage, Refusal> {
    let HistoryRequest {
        topic,
        after,
        limit,
        min_position,
        wait,
    } = request;
    let since = after.map_or(Since::Earliest, Since::After);
    let wanted = AttachRequest {
        topic,
        since,
        min_position,
        wait,
        poll: true,
    };
    let long = !wait.is_zero();
    let admission = long.then(|| sessions.admit(bearer)).transpose()?;
    let until = long.then(|| sessions.state.deps.clock.now() + wait);
    let attached = if long {
        // The leader is asked in any case: a relay knows only where the topic began when it attached.
        let relay = sessions.relays().lease(&wanted.topic);
        let resuming = resume_from(sessions.common(), &wanted);
        let resumed = guarded(&sessions.state, &bearer.rights, OnDrain::Refuse, resuming).await?;
        Attached {
            topic: wanted.topic,
            source: Source::Relay(relay),
            resumed,
        }
    } else {
        let resuming = short(sessions, wanted);
        guarded(&sessions.state, &bearer.rights, OnDrain::Continue, resuming).await?
    };
    let (start, begin) = (attached.resumed.start, attached.resumed.begin());
    let limit = usize::try_from(limit).unwrap_or(usize::MAX);
    let found = gather(sessions, &bearer.rights, vec![attached], limit, until).await?;
    drop(admission);
    let head = found
        .attached
        .first()
        .map_or(begin, |topic| topic.resumed.head);
    let mut page = Page {
        gap: None,
        messages: Vec::new(),
        head,
        start,
    };
    let (mut next, mut more) = (begin, found.more);
    for (item, _) in found.items {
        match item {
            Item::Message(_, message) => {
                next = message.position;
                page.messages.push(message);
            }
            Item::Gap(_, gap) if page.gap.is_none() && page.messages.is_empty() => {
                next = gap.to;
                page.gap = Some(gap);
            }
            // A page has its gap at the beginning: the next one begins with this.
            Item::Gap(..) => {
                more = true;
                break;
            }
        }
    }
    if page.gap.is_none() && page.messages.is_empty() {
        // Of a topic that does not exist, the counter moves on.
        let stands: Option<Cursor> = found.cursor.parse().ok();
        let at = found
            .attached
            .first()
            .and_then(|one| stands?.get(&one.topic));
        next = at.unwrap_or(next);
    }
    Ok(HistoryPage { page, next, more })
}
