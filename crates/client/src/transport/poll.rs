//! Polls as a session: each begins where the last one ended. Long ones follow each other at once,
//! short ones after a while if there was nothing more.

use std::collections::VecDeque;
use std::time::Duration;

use fanfare_protocol::poll::PollBody;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;

use super::url::{self, Route};
use super::{Attached, SessionEvent, SessionRequest, malformed};
use crate::endpoint::Address;
use crate::http::Http;
use crate::machine::{Machine, Work};
use crate::told::{Ending, Told};

/// Safe behind proxies (protocol section 6).
const WAIT: Duration = Duration::from_secs(25);
/// What an answer may take beyond the wait asked for.
const GRACE: Duration = Duration::from_secs(10);

/// The connection that is kept, and what came of a request.
type Answered = (Http, Result<PollBody, Ending>);

pub(crate) struct Poll {
    machine: Machine,
    /// `None` while a request is on its way.
    http: Option<Http>,
    /// It goes on if who waits for it does something else meanwhile.
    asked: Option<Work<Answered>>,
    wanted: SessionRequest,
    wait: Duration,
    every: Duration,
    cursor: Option<String>,
    /// When the next poll is due.
    due: Duration,
    begun: bool,
    heard: VecDeque<SessionEvent>,
}

impl Poll {
    /// Short polls, with so much time between them; or long ones.
    pub(super) fn new(
        machine: &Machine,
        address: Address,
        wanted: SessionRequest,
        short: Option<Duration>,
    ) -> Self {
        let (wait, every) = match short {
            Some(every) => (Duration::ZERO, every),
            None => (WAIT, Duration::ZERO),
        };
        Self {
            machine: machine.clone(),
            http: Some(Http::new(machine.clone(), address)),
            asked: None,
            wait,
            every,
            cursor: wanted.cursor.clone(),
            wanted,
            due: Duration::ZERO,
            begun: false,
            heard: VecDeque::new(),
        }
    }

    /// The longest time without an answer.
    pub(super) fn patience(&self) -> Duration {
        self.wait.saturating_add(self.every).saturating_add(GRACE)
    }

    pub(super) async fn next(&mut self) -> Result<SessionEvent, Ending> {
        if let Some(heard) = self.heard.pop_front() {
            return Ok(heard);
        }
        self.machine.clock.sleep_until(self.due).await;
        let body = self.ask().await?;
        if !std::mem::replace(&mut self.begun, true) {
            let joined = self.wanted.join.as_ref().map(|_| SessionEvent::Joined);
            self.heard.extend(joined);
            for row in body.topics {
                let attached = Attached {
                    topic: row.topic,
                    answer: row.answer,
                    from: row.from,
                    head: row.head,
                };
                self.heard.push_back(SessionEvent::Attached(attached, None));
            }
        }
        if !body.more {
            self.due = self.machine.clock.now().saturating_add(self.every);
        }
        self.cursor = Some(body.cursor);
        self.heard
            .push_back(SessionEvent::Items(body.items, self.cursor.clone()));
        Ok(self.heard.pop_front().unwrap_or(SessionEvent::Alive))
    }

    /// The answer to the next request. Safe to cancel.
    async fn ask(&mut self) -> Result<PollBody, Ending> {
        if let Some(http) = self.http.take() {
            self.asked = Some(Mutex::new(self.request(http)));
        }
        let Some(asked) = &mut self.asked else {
            return Err(Ending::Cut("the poll is over".to_owned()));
        };
        let (http, answer) = asked.get_mut().await;
        self.asked = None;
        self.http = Some(http);
        answer
    }

    fn request(&self, mut http: Http) -> BoxFuture<'static, Answered> {
        // The first response says that the topics are subscribed, and brings a cursor, so that a cut before the first
        // message loses nothing. It must not wait for a message.
        let wait = match self.begun {
            true => self.wait,
            false => Duration::ZERO,
        };
        let (mut wanted, cursor) = (self.wanted.clone(), self.cursor.clone());
        let clock = self.machine.clock.clone();
        wanted.set_data_age(&*clock);
        async move {
            let answer = async {
                let request = url::get(Route::Poll { wait }, &wanted, cursor.as_deref())?;
                let response = http.ask(request).await?;
                match response.status().as_u16() {
                    200 => PollBody::read(response.body()).map_err(malformed),
                    _ => Err(Told::of_answer(&response, clock.wall_ms()).into()),
                }
            };
            let answer = answer.await;
            (http, answer)
        }
        .boxed()
    }
}
