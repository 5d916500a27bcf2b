//! The task that keeps a member in a topic, over as many sessions as it takes. It is in more of a hurry than a subscriber:
//! only who is back within 15 s is not seen to leave (C30).

pub(super) mod ending;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::presence::{GRACE_MS, Join, MemberData};
use fanfare_protocol::spelling::Named;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::course::Course;
use crate::credential::Credential;
use crate::error::Error;
use crate::ladder::Ladder;
use crate::machine::sleep;
use crate::panics::caught;
use crate::stamp::Stamp;
use crate::subscriber::Stopped;
use crate::subscription::Word;
use crate::tokens::{Interest, Need, Token};
use crate::told::{Ending, Told};
use crate::transport::{
    self, Endpoint, Session, SessionEvent, SessionRequest, Transport, URL_LIMIT,
};
use crate::way::Way;

/// Between heartbeats, and between polls: the least that nodes allow, so that one that hangs is found out in time.
const BEAT: Duration = Duration::from_secs(5);
/// How long a sign of life may be late, and a node may take for a `leave`, or for a join while the grace runs.
const LATE: Duration = Duration::from_secs(5);
/// How long a join may take otherwise.
const OPEN: Duration = Duration::from_secs(15);
/// Between two changes of data: what a node allows for ever.
const PACE: Duration = Duration::from_millis(500);

/// The data that the application wants. Updates are counted from 1, the join itself.
#[derive(Clone)]
pub(super) struct DataUpdate {
    pub(super) number: u64,
    pub(super) data: Option<MemberData>,
    /// When the application set it.
    pub(super) set: Stamp,
}

/// What the application sees.
#[derive(Clone, Default)]
pub(super) struct Standing {
    /// The last update that a node has answered, and why it was refused.
    pub(super) answered: u64,
    pub(super) refused: Option<Error>,
    pub(super) ended: Option<Error>,
}

/// Why a session is over.
enum Over {
    Ended(Ending),
    /// The next one is to begin at once.
    Replaced,
    ForGood(Error),
}

impl From<Ending> for Over {
    fn from(ending: Ending) -> Self {
        Self::Ended(ending)
    }
}

/// See the module.
pub(super) struct Visitor {
    way: Way,
    transports: Vec<Transport>,
    /// With the data that a node has taken last.
    join: Join,
    data_set: Stamp,
    /// The last node refused `data_age_ms`, as those of older releases do.
    lacks_data_age: bool,
    updates: watch::Receiver<DataUpdate>,
    standing: watch::Sender<Standing>,
    /// What was sent and is not answered yet.
    sent: Option<DataUpdate>,
    sent_at: Duration,
    session: Option<Session>,
    /// This session has joined.
    good: bool,
    /// When a session that had joined was last heard.
    here_at: Option<Duration>,
    /// When it gives up, until a node has said something.
    patient_until: Option<Duration>,
    credential: Credential,
    interest: Interest,
    /// The login during which the topic was joined.
    login: u64,
    /// A refusal that a newer token may lift, and the call of the token that got it.
    denied: Option<(Ending, u64)>,
    /// When waiting for a token ends, until the member has joined once.
    token_deadline: Duration,
    awake: Stamp,
    course: Course,
    ladder: Ladder,
    /// Which address is next, counted on.
    node: usize,
}

impl Visitor {
    pub(super) fn new(
        way: Way,
        transports: Vec<Transport>,
        join: Join,
        updates: watch::Receiver<DataUpdate>,
        standing: watch::Sender<Standing>,
    ) -> Self {
        let lists = transports.iter().map(|one| *one == Transport::Grpc);
        let lists = lists.map(|is_grpc| way.endpoints.speaking(is_grpc).len());
        let addresses = lists.max().unwrap_or(0);
        let data_set = updates.borrow().set;
        let deadline = way.machine.clock.now().saturating_add(way.patience);
        Self {
            interest: way.tokens.interest(&join.topic, Need::Lasting),
            login: way.tokens.login(),
            denied: None,
            token_deadline: deadline,
            awake: Stamp::of(&*way.machine.clock),
            join,
            data_set,
            lacks_data_age: false,
            updates,
            standing,
            sent: None,
            sent_at: Duration::ZERO,
            session: None,
            good: false,
            here_at: None,
            patient_until: Some(deadline),
            credential: Credential::new(way.tokens.clone(), way.machine.clock.clone()),
            course: Course::among(addresses),
            ladder: Ladder::new(transports.len(), addresses),
            node: 0,
            transports,
            way,
        }
    }

    /// Runs until the visit is dropped, leaves, or cannot go on.
    pub(super) async fn run(mut self, mut word: Word, leaving: CancellationToken) {
        let standing = self.standing.clone();
        let (tokens, login) = (self.way.tokens.clone(), self.login);
        let _reading = self.credential.reading();
        let why = tokio::select! { biased;
            () = leaving.cancelled() => {
                self.leave().await;
                Error::Ended
            }
            () = standing.closed() => return,
            why = word.closing.closed() => why,
            Ok(_) = tokens.token(|token| token.login != login) => {
                self.leave().await;
                logged_out()
            }
            why = caught(self.stay(&mut word.hurry)) => why.unwrap_or_else(|panic| {
                Error::Unreachable(format!("the task that keeps the member has stopped: {panic}"))
            }),
        };
        self.session = None;
        standing.send_modify(|standing| standing.ended = Some(why));
    }

    async fn leave(&mut self) {
        let Some(Session::Ws(socket)) = &mut self.session else {
            return;
        };
        let left = async {
            socket.leave(self.join.topic.clone()).await?;
            while !matches!(socket.next().await?, SessionEvent::Left(_)) {}
            Ok::<_, Ending>(())
        };
        // Without an answer the end of the connection takes the member out.
        tokio::select! { biased;
            _ = left => {}
            () = self.way.machine.clock.sleep(LATE) => {}
        }
    }

    async fn stay(&mut self, hurry: &mut watch::Receiver<()>) -> Error {
        loop {
            let Err(over) = self.attend(hurry).await;
            self.session = None;
            self.credential.on_disconnect();
            let (good, sent) = (std::mem::take(&mut self.good), self.sent.take());
            let after = match over {
                Over::Replaced => continue,
                Over::ForGood(why) => return why,
                Over::Ended(ending) => match self.on_end(ending, good, sent) {
                    Ok(after) => after,
                    Err(why) => return why,
                },
            };
            tokio::select! { biased;
                () = self.way.machine.clock.sleep(after) => {}
                Ok(()) = hurry.changed() => self.course.on_hurry(self.way.machine.clock.now()),
                _ = self.awake.slept(&*self.way.machine.clock) => self.way.tokens.retry(),
            }
        }
    }

    /// One session, from its connection to its end.
    async fn attend(&mut self, hurry: &mut watch::Receiver<()>) -> Result<Infallible, Over> {
        let clock = self.way.machine.clock.clone();
        let token = self.next_token().await.map_err(Over::ForGood)?;
        let authorization = token.header();
        self.credential.on_connect(token);
        // After the grace there is nothing to save, and a slow network is to have its chance.
        let grace = Duration::from_millis(GRACE_MS).saturating_add(BEAT);
        let is_pressed = |at: Duration| clock.now() < at.saturating_add(grace);
        let within = match self.here_at.is_some_and(is_pressed) {
            true => LATE,
            false => OPEN,
        };
        let mut silent_at = clock.now().saturating_add(within);
        silent_at = self.patient_until.map_or(silent_at, |at| at.min(silent_at));
        self.session = tokio::select! { biased;
            opened = self.open(authorization) => Some(opened?),
            () = clock.sleep_until(silent_at) => return Err(silence()),
        };
        while let Some(session) = &mut self.session {
            let newer = self.credential.newer();
            if let Some(token) = newer.map_err(|told| Over::ForGood(Error::Refused(told)))?
                && !session.switch(&mut self.credential, token)
            {
                return Err(Over::Replaced);
            }
            let (paced, answered) = (
                self.sent_at.saturating_add(PACE),
                self.standing.borrow().answered,
            );
            tokio::select! { biased;
                said = session.next() => {
                    self.on_said(said?)?;
                    if self.good {
                        silent_at = clock.now().saturating_add(BEAT + LATE);
                    }
                }
                true = next_update(&mut self.updates, answered, clock.sleep_until(paced)), if self.good && self.sent.is_none() => self.update().await?,
                Ok(()) = hurry.changed() => {
                    session.ping();
                    silent_at = silent_at.min(clock.now().saturating_add(LATE));
                    self.course.on_hurry(clock.now());
                }
                () = self.credential.changed() => {}
                slept = self.awake.slept(&*clock) => {
                    self.course.on_hurry(clock.now());
                    silent_at = silent_at.saturating_sub(slept);
                }
                () = clock.sleep_until(silent_at) => return Err(silence()),
                () = sleep(&*clock, self.ladder.again_at()) => {
                    self.ladder.on_again();
                    return Err(Over::Replaced);
                }
            }
        }
        Err(Over::Replaced)
    }

    /// Waits for a token that is worth trying.
    async fn next_token(&mut self) -> Result<Arc<Token>, Error> {
        let tokens = &self.way.tokens;
        let (denial, call) = self.denied.take().unzip();
        let deadline = self.here_at.is_none().then_some(self.token_deadline);
        let token = tokio::select! { biased;
            token = tokens.token(|token| token.call > call.unwrap_or(0)) => token.map_err(Error::Refused)?,
            () = sleep(&*self.way.machine.clock, deadline) => {
                return Err(tokens.why_missing(denial.as_ref()).into());
            }
        };
        match token.login == self.login {
            true => Ok(token),
            false => Err(logged_out()),
        }
    }

    fn transport(&self) -> Transport {
        let rung = self.transports.get(self.ladder.at());
        rung.copied().unwrap_or(Transport::Ws)
    }

    fn polls(&self) -> bool {
        matches!(self.transport(), Transport::LongPoll | Transport::Poll)
    }

    async fn open(&mut self, authorization: Option<String>) -> Result<Session, Over> {
        let join = self.next_join();
        // A repeated join, which every poll is, must not replace data that another device has set since.
        let set = self
            .sent
            .as_ref()
            .map_or(self.data_set, |update| update.set);
        let is_repeated = self.here_at.is_some() || self.polls();
        let wanted = SessionRequest {
            topics: Vec::new(),
            cursor: None,
            heartbeat: BEAT,
            fresh: std::collections::BTreeSet::new(),
            authorization,
            url_limit: URL_LIMIT,
            join: Some(join),
            data_set: (is_repeated && !self.lacks_data_age).then_some(set),
        };
        let mut transport = self.transport();
        // No message would end a long poll, and a node that hangs would be waited for.
        if transport == Transport::LongPoll {
            transport = Transport::Poll;
        }
        let missing = || Over::ForGood(Stopped::NoAddress(transport).into());
        let (machine, is_grpc) = (&self.way.machine, transport == Transport::Grpc);
        let list = self.way.endpoints.speaking(is_grpc);
        let address = &list[self.node.checked_rem(list.len()).ok_or_else(missing)?];
        let endpoint = match is_grpc {
            true => Endpoint::Grpc(machine.grpc(&address.dial_grpc()).ok_or_else(missing)?),
            false => Endpoint::Edge(address.clone()),
        };
        Ok(transport::open(machine, transport, endpoint, wanted, BEAT).await?)
    }

    /// The join that is sent now: with the newest data that no node has refused.
    fn next_join(&mut self) -> Join {
        let update = self.updates.borrow().clone();
        let mut join = self.join.clone();
        if update.number > self.standing.borrow().answered {
            join.data = update.data.clone();
            self.sent = Some(update);
            self.sent_at = self.way.machine.clock.now();
        }
        join
    }

    /// Sends new data. Only a WebSocket can say more than what its request said.
    async fn update(&mut self) -> Result<(), Over> {
        let join = self.next_join();
        match &mut self.session {
            Some(Session::Ws(socket)) => Ok(socket.join(join).await?),
            Some(_) | None => Err(Over::Replaced),
        }
    }

    fn on_said(&mut self, said: SessionEvent) -> Result<(), Over> {
        let now = self.way.machine.clock.now();
        said.inform(&mut self.credential);
        match said {
            SessionEvent::Joined => {
                (self.good, self.patient_until) = (true, None);
                self.course.on_good(now);
                self.ladder.on_good(now);
                if let Some(update) = self.sent.take() {
                    (self.join.data, self.data_set) = (update.data, update.set);
                    self.answer(update.number, None);
                }
            }
            SessionEvent::Left(end)
                if end.code == Some(Named::Known(Code::Forbidden))
                    && self.credential.may_retry(&self.interest) =>
            {
                let denial = Told::local(Code::Forbidden.as_str(), end.detail);
                self.denied = Some((denial.into(), self.credential.call()));
                return Err(Over::Replaced);
            }
            SessionEvent::Left(end) => return Err(Over::ForGood(end.into())),
            SessionEvent::Alive
            | SessionEvent::Welcome { .. }
            | SessionEvent::Refreshed(_)
            | SessionEvent::Refused(_)
            | SessionEvent::Attached(..)
            | SessionEvent::Items(..) => {}
        }
        if self.good {
            self.here_at = Some(now);
        }
        Ok(())
    }

    fn answer(&self, number: u64, refused: Option<Error>) {
        self.standing.send_modify(|standing| {
            (standing.answered, standing.refused) = (number, refused);
        });
    }
}

/// Waits for an update after this one, and for the pause. False: there will be none.
async fn next_update(
    updates: &mut watch::Receiver<DataUpdate>,
    answered: u64,
    pause: impl Future<Output = ()>,
) -> bool {
    pause.await;
    updates
        .wait_for(|update| update.number > answered)
        .await
        .is_ok()
}

fn silence() -> Over {
    Ending::Cut("the node did not answer in time".to_owned()).into()
}

fn logged_out() -> Error {
    Error::Refused(Told::logged_out().into())
}
