//! A subscriber: one stream of events over as many sessions as it takes. What was handed out counts
//! as processed when the next event is asked for, or when the application says so.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use fanfare_core::name::TopicName;
use fanfare_protocol::json::Received;
use fanfare_rpc::client::PublicClient;
use futures_util::future::{BoxFuture, FutureExt as _};
use parking_lot::Mutex;

use crate::course::{Course, Next};
use crate::credential::Credential;
use crate::endpoint::Endpoints;
use crate::ladder::Ladder;
use crate::machine::{Machine, NO_TOKEN, Work, sleep};
use crate::progress::{Froms, Mark, Progress};
use crate::told::{Ending, Told};
use crate::transport::{
    self, Attached, Endpoint, Session, SessionEvent, SessionRequest, TopicEnd, Transport,
};

mod event;

pub use event::{Event, Stopped, SubscribeOptions};

/// How long opening a session may take, from the connection to the node's first word.
const OPEN: Duration = Duration::from_secs(15);

enum Entry {
    Item(Received),
    Cursor(String),
    Attached(Attached),
    Left(TopicEnd),
}

/// See [`Event`].
pub struct Subscriber {
    machine: Machine,
    endpoints: Endpoints,
    options: SubscribeOptions,
    topics: Vec<TopicName>,
    fresh: BTreeSet<TopicName>,
    progress: Progress,
    queue: VecDeque<Entry>,
    /// What the application got and may not be done with.
    handed: Option<Mark>,
    session: Option<Session>,
    /// The next session. It is opened on if who waits for an event does something else meanwhile.
    opening: Option<Work<Result<Session, Ending>>>,
    /// Topics of the presented cursor that this session has not answered yet: until then its cursors
    /// lack them.
    unanswered: BTreeSet<TopicName>,
    heartbeat: Duration,
    /// When something was heard in this session.
    heard_at: Duration,
    course: Course,
    connect_at: Duration,
    began: Duration,
    contacted: bool,
    credential: Credential,
    /// Nothing was heard since somebody wanted it to hurry: the session may be dead.
    hurried: bool,
    /// This node takes one `from` for all topics of a URL, as those of older releases do.
    one_from: bool,
    /// Which address and which transport are next, counted on.
    node: usize,
    turn: usize,
    /// Takes the place of `turn`, if only the best transport that works is wanted.
    ladder: Option<Ladder>,
    /// This session has said something.
    good: bool,
    /// Connections to gRPC endpoints, by their place in the list.
    clients: BTreeMap<usize, PublicClient>,
}

impl Subscriber {
    /// A subscriber that has not connected yet.
    pub fn new(machine: Machine, endpoints: Endpoints, options: SubscribeOptions) -> Self {
        let now = machine.clock.now();
        let topics = options.topics.clone();
        let mut progress = options.progress.clone();
        for topic in &topics {
            progress.on_wanted(topic, options.from);
        }
        let fresh = topics.iter().filter(|topic| !progress.holds(topic));
        let fresh = fresh.cloned().collect();
        let transports = options.transports.iter();
        let lists = transports.map(|one| endpoints.speaking(*one == Transport::Grpc).len());
        let addresses = lists.max().unwrap_or(0);
        Self {
            credential: Credential::new(&machine),
            machine,
            endpoints,
            topics,
            fresh,
            progress,
            heartbeat: options.heartbeat,
            options,
            queue: VecDeque::new(),
            handed: None,
            session: None,
            opening: None,
            unanswered: BTreeSet::new(),
            heard_at: now,
            course: Course::among(addresses),
            connect_at: now,
            began: now,
            contacted: false,
            hurried: false,
            one_from: false,
            node: 0,
            turn: 0,
            ladder: None,
            good: false,
            clients: BTreeMap::new(),
        }
    }

    /// Keeps to the first of its transports that works, and goes back to the first of all now and then.
    #[must_use]
    pub(crate) fn on_ladder(mut self) -> Self {
        let (rungs, addresses) = (self.options.transports.len(), self.endpoints.edges.len());
        self.ladder = Some(Ladder::new(rungs, addresses));
        self
    }

    /// Connects now, if there is no session, and if it is on a lesser transport by the first again.
    pub(crate) fn hurry(&mut self) {
        let now = self.machine.clock.now();
        // Who asks again and again must not begin anew each time.
        if !std::mem::replace(&mut self.hurried, true) {
            self.opening = None;
            self.heard_at = now;
            self.session.iter_mut().for_each(Session::ping);
        }
        self.course.on_hurry(now);
        self.connect_at = self.connect_at.min(now);
        if let Some(ladder) = &mut self.ladder
            && ladder.at() > 0
        {
            ladder.on_again();
            self.session = None;
            self.good = false;
        }
    }

    /// The application is done with the last event it got.
    pub fn processed(&mut self) {
        if let Some(mark) = self.handed.take() {
            self.progress.on_processed(&mark);
        }
        while let Some(Entry::Cursor(_)) = self.queue.front() {
            if let Some(Entry::Cursor(cursor)) = self.queue.pop_front() {
                self.on_cursor(cursor);
            }
        }
    }

    /// What is processed: keep it, to go on from it later.
    pub fn progress(&self) -> &Progress {
        &self.progress
    }

    /// The cursor after the last item processed of which a node told one.
    pub fn cursor(&self) -> Option<&str> {
        self.progress.cursor()
    }

    /// The next event. The last one counts as processed. Safe to cancel.
    pub async fn next(&mut self) -> Result<Event, Stopped> {
        self.processed();
        loop {
            if let Some(event) = self.take_queued()? {
                return Ok(event);
            }
            if self.topics.is_empty() {
                return Err(Stopped::NoTopics);
            }
            let heard = match self.session {
                Some(_) => self.hear().await,
                None => match self.opened().await? {
                    Ok(session) => {
                        self.session = Some(session);
                        continue;
                    }
                    Err(ending) => Err(ending),
                },
            };
            match heard {
                Ok(said) => self.on_said(said),
                Err(ending) => return self.on_end(ending),
            }
        }
    }

    fn on_cursor(&mut self, cursor: String) {
        if self.unanswered.is_empty() {
            self.progress.on_cursor(cursor);
        }
    }

    fn take_queued(&mut self) -> Result<Option<Event>, Stopped> {
        while let Some(entry) = self.queue.pop_front() {
            match entry {
                Entry::Cursor(cursor) => self.on_cursor(cursor),
                Entry::Attached(attached) => {
                    self.unanswered.remove(&attached.topic);
                    self.fresh.remove(&attached.topic);
                    let at = attached.from.unwrap_or(attached.head);
                    self.progress.on_attached(&attached.topic, at);
                    return Ok(Some(Event::Attached(attached)));
                }
                Entry::Left(end) => {
                    self.unanswered.remove(&end.topic);
                    self.topics.retain(|topic| *topic != end.topic);
                    self.progress.on_topic_ended(&end.topic);
                    return Ok(Some(Event::TopicEnded(end)));
                }
                Entry::Item(item) if self.options.repeats || self.progress.is_new(&item) => {
                    self.handed = Mark::of(&item);
                    match item {
                        Received::Message(message) => return Ok(Some(Event::Message(message))),
                        Received::Gap(gap) => return Ok(Some(Event::Gap(gap))),
                        Received::Other(_) => {}
                    }
                }
                Entry::Item(_) => {}
            }
        }
        Ok(None)
    }

    /// The next thing said, or the end: of the session, or of our patience with its silence.
    async fn hear(&mut self) -> Result<SessionEvent, Ending> {
        let Some(session) = &mut self.session else {
            return Ok(SessionEvent::Alive);
        };
        let mut silence = session.silence(self.heartbeat, self.hurried);
        let mut again = None;
        if let Some(ladder) = &self.ladder {
            again = ladder.again_at();
            if !self.good {
                silence = silence.min(session.first_silence());
            }
        }
        let silent = self.heard_at.saturating_add(silence);
        let wake = again.map_or(silent, |again| again.min(silent));
        let said = tokio::select! { biased;
            said = session.next() => said?,
            () = self.machine.clock.sleep_until(wake) => {
                if wake < silent && let Some(ladder) = &mut self.ladder {
                    ladder.on_again();
                    let why = "trying a better transport again";
                    return Err(Ending::NotConnected(why.to_owned()));
                }
                let why = format!("nothing was received for {} s", silence.as_secs());
                return Err(Ending::Cut(why));
            }
        };
        self.heard_at = self.machine.clock.now();
        Ok(said)
    }

    fn on_said(&mut self, said: SessionEvent) {
        self.contacted = true;
        self.credential.on_taken();
        self.course.on_good(self.heard_at);
        self.good = true;
        self.hurried = false;
        if let Some(ladder) = &mut self.ladder {
            ladder.on_good(self.heard_at);
        }
        match said {
            SessionEvent::Alive | SessionEvent::Joined => {}
            SessionEvent::Heartbeat(heartbeat) => self.heartbeat = heartbeat,
            SessionEvent::Attached(attached, cursor) => {
                self.queue.push_back(Entry::Attached(attached));
                self.queue.extend(cursor.map(Entry::Cursor));
            }
            SessionEvent::Items(items, cursor) => {
                self.queue.extend(items.into_iter().map(Entry::Item));
                self.queue.extend(cursor.map(Entry::Cursor));
            }
            SessionEvent::Left(end) => self.queue.push_back(Entry::Left(end)),
        }
    }

    fn on_end(&mut self, mut ending: Ending) -> Result<Event, Stopped> {
        self.session = None;
        self.hurried = false;
        let good = std::mem::take(&mut self.good);
        if self.is_of_from(&ending) {
            self.one_from = true;
            ending = Ending::Cut(ending.to_string());
        }
        if let Some(ladder) = &mut self.ladder
            && ladder.on_end(&ending, good)
        {
            // Another transport may do what this one was refused.
            ending = Ending::Cut(ending.to_string());
        }
        // Everything the session said is processed: it was asked for more.
        if let Ending::Told(told) = &ending
            && let Some(cursor) = &told.cursor
        {
            self.on_cursor(cursor.clone());
        }
        let now = self.machine.clock.now();
        let next = self
            .course
            .on_end(&ending, now, self.machine.chance.next_u64());
        let Next::Again {
            after,
            elsewhere,
            renew,
        } = next
        else {
            return Err(stopped(ending));
        };
        self.node = self.node.wrapping_add(usize::from(elsewhere));
        self.turn = self.turn.wrapping_add(1);
        if renew {
            self.credential.on_refused();
        }
        self.connect_at = now.saturating_add(after);
        // A node that refuses for now is one, and says when to come back.
        if let Ending::Told(told) = &ending {
            self.contacted |= told.problem.code.known().is_some();
        }
        let late = |limit: Duration| self.connect_at > self.began.saturating_add(limit);
        if !self.contacted && self.options.first_contact.is_some_and(late) {
            return Err(stopped(ending));
        }
        Ok(Event::Resuming { why: ending, after })
    }

    /// True if a node of an older release refused to be told for each topic from where on.
    fn is_of_from(&self, ending: &Ending) -> bool {
        let of_from = |told: &Told| told.problem.field.as_deref() == Some("from");
        let refused = matches!(ending, Ending::Told(told) if of_from(told));
        refused && !self.one_from && self.topics.len() > 1
    }

    /// Waits for the next session. Safe to cancel.
    async fn opened(&mut self) -> Result<Result<Session, Ending>, Stopped> {
        let opening = match &mut self.opening {
            Some(opening) => opening,
            None => {
                self.machine.clock.sleep_until(self.connect_at).await;
                let opening = self.open()?;
                self.opening.insert(Mutex::new(opening))
            }
        };
        let opened = opening.get_mut().await;
        self.opening = None;
        self.heard_at = self.machine.clock.now();
        Ok(opened)
    }

    /// Opens the next session: the next transport, at the present address.
    fn open(&mut self) -> Result<BoxFuture<'static, Result<Session, Ending>>, Stopped> {
        let transports = &self.options.transports;
        let turn = self.ladder.as_ref().map_or(self.turn, Ladder::at);
        let transport = match transports.get(turn.checked_rem(transports.len()).unwrap_or(0)) {
            Some(transport) => *transport,
            None => Transport::Ws,
        };
        let endpoint = self.endpoint(transport)?;
        self.progress.on_session(&self.topics);
        let in_url = !matches!(transport, Transport::Ws | Transport::Grpc);
        let froms = Froms::of(in_url && self.topics.len() > 1, self.one_from);
        let since = self.options.from;
        let topics = self
            .progress
            .starts(&self.topics, &self.fresh, since, froms);
        let mut wanted = SessionRequest {
            topics,
            cursor: self.progress.cursor().map(str::to_owned),
            heartbeat: self.options.heartbeat,
            fresh: self.fresh.clone(),
            authorization: None,
            credential: self.credential.clone(),
            join: None,
        };
        let held = |topic: &&TopicName| wanted.cursor.is_some() && !self.fresh.contains(*topic);
        self.unanswered = self.topics.iter().filter(held).cloned().collect();
        self.heartbeat = self.options.heartbeat;
        let (machine, poll_every) = (self.machine.clone(), self.options.poll_every);
        let patience = self.options.first_contact.filter(|_| !self.contacted);
        let patience = patience.map(|patience| self.began.saturating_add(patience));
        Ok(async move {
            wanted.authorization = tokio::select! { biased;
                authorization = wanted.credential.header() => authorization,
                () = sleep(&*machine.clock, patience) => {
                    return Err(Ending::NotConnected(NO_TOKEN.to_owned()));
                }
            };
            tokio::select! { biased;
                opened = transport::open(&machine, transport, endpoint, wanted, poll_every) => opened,
                () = machine.clock.sleep(OPEN) => {
                    Err(Ending::Cut("the session did not open in time".to_owned()))
                }
            }
        }
        .boxed())
    }

    fn endpoint(&mut self, transport: Transport) -> Result<Endpoint, Stopped> {
        let missing = || Stopped::NoAddress(transport);
        let is_grpc = transport == Transport::Grpc;
        let list = self.endpoints.speaking(is_grpc);
        let at = self.node.checked_rem(list.len()).ok_or_else(missing)?;
        let address = &list[at];
        if !is_grpc {
            return Ok(Endpoint::Edge(address.clone()));
        }
        if let Some(client) = self.clients.get(&at) {
            return Ok(Endpoint::Grpc(client.clone()));
        }
        let client = self.machine.grpc(&address.dial_grpc());
        let client = client.ok_or_else(missing)?;
        self.clients.insert(at, client.clone());
        Ok(Endpoint::Grpc(client))
    }
}

/// Why there is no other session.
fn stopped(ending: Ending) -> Stopped {
    match ending {
        Ending::Told(told) => Stopped::Told(told),
        Ending::NotConnected(why) | Ending::Cut(why) => Stopped::Unreachable(why),
    }
}

#[cfg(test)]
mod tests;
