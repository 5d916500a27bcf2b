//! A subscriber: one stream of events over as many sessions as it takes. What was handed out counts
//! as processed when the next event is asked for, or when the application says so.

mod event;
mod opening;
mod refusals;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::name::TopicName;
use fanfare_protocol::json::Received;
use fanfare_rpc::client::PublicClient;

use crate::course::{Course, Next, wait_before};
use crate::credential::{Cause, Credential};
use crate::endpoint::Endpoints;
use crate::ladder::Ladder;
use crate::machine::{Machine, Work};
use crate::progress::{Mark, Progress};
use crate::stamp::Stamp;
use crate::tokens::{Interest, Need, Store};
use crate::told::Ending;
use crate::transport::{Attached, Session, SessionEvent, TopicEnd, Transport, URL_LIMIT};

pub use event::{Event, Stopped, SubscribeOptions};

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
    /// Keeps the topics in the calls of the token function.
    interests: BTreeMap<TopicName, Interest>,
    /// Topics that were refused, and wait for a token from a later call than `parked_at`.
    parked: BTreeSet<TopicName>,
    parked_at: u64,
    /// The refusal of the last one that was parked.
    denial: Option<Ending>,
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
    was_attached: bool,
    /// What to report at the deadline of the first contact, if there is no time for another attempt.
    last_error: Option<Ending>,
    credential: Credential,
    /// Nothing was heard since somebody wanted it to hurry: the session may be dead.
    hurried: bool,
    awake: Stamp,
    url_limit: usize,
    /// Attempts in a row that a proxy refused.
    proxy_refusals: usize,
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
        let tokens = Store::of(&machine);
        Self::with_tokens(machine, endpoints, options, tokens)
    }

    pub(crate) fn with_tokens(
        machine: Machine,
        endpoints: Endpoints,
        options: SubscribeOptions,
        tokens: Arc<Store>,
    ) -> Self {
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
        let interest = |topic: &TopicName| (topic.clone(), tokens.interest(topic, Need::Lasting));
        Self {
            interests: topics.iter().map(interest).collect(),
            parked: BTreeSet::new(),
            parked_at: 0,
            denial: None,
            credential: Credential::new(tokens, machine.clock.clone()),
            awake: Stamp::of(&*machine.clock),
            url_limit: URL_LIMIT,
            proxy_refusals: 0,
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
            was_attached: false,
            last_error: None,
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
        self.hurry_after(Duration::ZERO);
    }

    /// The same after the machine has slept for so long, which the monotonic clock has not counted.
    fn hurry_after(&mut self, slept: Duration) {
        let now = self.machine.clock.now();
        let silent = now.saturating_sub(self.heard_at).saturating_add(slept);
        let is_dead = |session: &Session| silent > session.silence(self.heartbeat, false);
        if self.session.as_ref().is_some_and(is_dead) {
            self.drop_session();
        }
        // Who asks again and again must not begin anew each time.
        if !std::mem::replace(&mut self.hurried, true) || !slept.is_zero() {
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
            self.drop_session();
        }
    }

    fn drop_session(&mut self) {
        self.session = None;
        self.good = false;
        self.credential.on_disconnect();
    }

    /// Moves the session to the newest token.
    fn follow_token(&mut self) -> Result<(), Stopped> {
        if self.session.is_none() && self.queue.is_empty() {
            return Ok(());
        }
        let Some(token) = self.credential.newer().map_err(Stopped::Told)? else {
            return Ok(());
        };
        if self.credential.is_logout(&token) {
            // These were received for the user who has left. Public ones are received again.
            self.queue.retain(|entry| matches!(entry, Entry::Left(_)));
        }
        let Some(session) = &mut self.session else {
            return Ok(());
        };
        if !self.parked.is_empty() || !session.switch(&mut self.credential, token) {
            self.drop_session();
        }
        Ok(())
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
        let _reading = self.credential.reading();
        loop {
            self.follow_token()?;
            if let Some(event) = self.take_queued() {
                return Ok(event);
            }
            if self.topics.is_empty() {
                return Err(Stopped::NoTopics);
            }
            if let Some(slept) = self.awake.advance(&*self.machine.clock) {
                self.credential.store.retry();
                self.hurry_after(slept);
            }
            let heard = match self.session {
                Some(_) => self.hear().await,
                None => self.connect().await?.map(|()| None),
            };
            let event = match heard {
                Ok(Some(said)) => self.on_said(said)?,
                Ok(None) => None,
                Err(ending) => self.on_end(ending)?,
            };
            if let Some(event) = event {
                return Ok(event);
            }
        }
    }

    fn on_cursor(&mut self, cursor: String) {
        if self.unanswered.is_empty() {
            self.progress.on_cursor(cursor);
        }
    }

    fn take_queued(&mut self) -> Option<Event> {
        while let Some(entry) = self.queue.pop_front() {
            match entry {
                Entry::Cursor(cursor) => self.on_cursor(cursor),
                Entry::Attached(attached) => {
                    self.unanswered.remove(&attached.topic);
                    self.fresh.remove(&attached.topic);
                    let at = attached.from.unwrap_or(attached.head);
                    self.progress.on_attached(&attached.topic, at);
                    return Some(Event::Attached(attached));
                }
                Entry::Left(end) => {
                    self.unanswered.remove(&end.topic);
                    self.topics.retain(|topic| *topic != end.topic);
                    self.interests.remove(&end.topic);
                    self.progress.on_topic_ended(&end.topic);
                    return Some(Event::TopicEnded(end));
                }
                Entry::Item(item) if self.options.repeats || self.progress.is_new(&item) => {
                    self.handed = Mark::of(&item);
                    match item {
                        Received::Message(message) => return Some(Event::Message(message)),
                        Received::Gap(gap) => return Some(Event::Gap(gap)),
                        Received::Other(_) => {}
                    }
                }
                Entry::Item(_) => {}
            }
        }
        None
    }

    /// The next thing said, or the end: of the session, or of our patience with its silence. `None` if something else
    /// needs attention.
    async fn hear(&mut self) -> Result<Option<SessionEvent>, Ending> {
        let deadline = self.call_deadline();
        let Some(session) = &mut self.session else {
            return Ok(None);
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
        let times = [again, deadline, Some(self.awake.next_check())];
        let wake = times.into_iter().flatten().fold(silent, Duration::min);
        tokio::select! { biased;
            said = session.next() => {
                self.heard_at = self.machine.clock.now();
                return said.map(Some);
            }
            () = self.credential.changed() => return Ok(None),
            () = self.machine.clock.sleep_until(wake) => {}
        }
        if wake == silent {
            let why = format!("nothing was received for {} s", silence.as_secs());
            return Err(Ending::Cut(why));
        }
        if Some(wake) == deadline {
            return Err(Ending::Cut("no node responded in time".to_owned()));
        }
        if Some(wake) == again
            && let Some(ladder) = &mut self.ladder
        {
            ladder.on_again();
            let why = "trying a better transport again";
            return Err(Ending::NotConnected(why.to_owned()));
        }
        Ok(None)
    }

    fn on_said(&mut self, said: SessionEvent) -> Result<Option<Event>, Stopped> {
        said.inform(&mut self.credential);
        (self.contacted, self.last_error) = (true, None);
        self.course.on_good(self.heard_at);
        self.good = true;
        self.hurried = false;
        self.proxy_refusals = 0;
        if let Some(ladder) = &mut self.ladder {
            ladder.on_good(self.heard_at);
        }
        match said {
            SessionEvent::Alive | SessionEvent::Joined | SessionEvent::Refreshed(_) => {}
            SessionEvent::Welcome { heartbeat, .. } => self.heartbeat = heartbeat,
            SessionEvent::Attached(attached, cursor) => {
                self.was_attached = true;
                self.queue.push_back(Entry::Attached(attached));
                self.queue.extend(cursor.map(Entry::Cursor));
            }
            SessionEvent::Items(items, cursor) => {
                self.queue.extend(items.into_iter().map(Entry::Item));
                self.queue.extend(cursor.map(Entry::Cursor));
            }
            SessionEvent::Left(end) => self.on_left(end),
            SessionEvent::Refused(told) => return self.on_refused_in_session(told),
        }
        Ok(None)
    }

    /// A session has ended, or could not be opened.
    fn on_end(&mut self, mut ending: Ending) -> Result<Option<Event>, Stopped> {
        let good = self.good;
        self.drop_session();
        self.hurried = false;
        // Everything the session said is processed: it was asked for more.
        if let Ending::Told(told) = &ending
            && let Some(cursor) = &told.cursor
        {
            self.on_cursor(cursor.clone());
        }
        let cause = self.credential.on_error(&ending);
        if cause == Cause::Token {
            let after = Duration::ZERO;
            return Ok(Some(Event::Resuming { why: ending, after }));
        }
        if self.on_refused(&ending, cause)? || self.shortens_urls(&ending) {
            return Ok(None);
        }
        if !matches!(ending, Ending::Told(_)) {
            // Their tasks may have gone with the runtime that they ran on.
            self.clients.clear();
        }
        if self.is_of_from(&ending) {
            self.one_from = true;
            ending = Ending::Cut(ending.to_string());
        }
        let tries_another = match &mut self.ladder {
            Some(ladder) => ladder.on_end(&ending, good),
            None => self.has_untried_transport(&ending),
        };
        if tries_another {
            // Another transport may do what this one was refused.
            ending = Ending::Cut(ending.to_string());
        }
        let now = self.machine.clock.now();
        let next = self
            .course
            .on_end(&ending, now, self.machine.chance.next_u64());
        let Next::Again {
            mut after,
            elsewhere,
            ..
        } = next
        else {
            return Err(stopped(ending));
        };
        self.node = self.node.wrapping_add(usize::from(elsewhere));
        self.turn = self.turn.wrapping_add(1);
        // A node that refuses for now is one, and says when to come back.
        if let Ending::Told(told) = &ending {
            self.contacted |= told.problem.code.known().is_some();
        }
        if let Some(deadline) = self.first_contact_deadline().filter(|_| !self.contacted) {
            let Some(shorter) = wait_before(deadline, now, after, &ending) else {
                (self.connect_at, self.last_error) = (deadline, Some(ending));
                return Ok(None);
            };
            after = shorter;
        }
        self.connect_at = now.saturating_add(after);
        Ok(Some(Event::Resuming { why: ending, after }))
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
mod refusal_tests;
#[cfg(test)]
mod tests;
