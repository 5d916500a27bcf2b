//! The task that keeps a member in a topic, over as many sessions as it takes. It is in more of a hurry than a subscriber:
//! only who is back within 15 s is not seen to leave (C30).

use std::convert::Infallible;
use std::time::Duration;

use fanfare_core::code::Code;
use fanfare_core::presence::{GRACE_MS, Join, MemberData};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::course::{Course, Next};
use crate::credential::Credential;
use crate::error::Error;
use crate::ladder::Ladder;
use crate::machine::{NO_TOKEN, sleep};
use crate::subscriber::Stopped;
use crate::subscription::Word;
use crate::told::{Ending, Told};
use crate::transport::{self, Endpoint, Session, SessionEvent, SessionRequest, Transport};
use crate::way::Way;

/// Between heartbeats, and between polls: the least that nodes allow, so that one that hangs is found out in time.
const BEAT: Duration = Duration::from_secs(5);
/// How long a sign of life may be late, and a node may take for a `leave`, or for a join while the grace runs.
const LATE: Duration = Duration::from_secs(5);
/// How long a join may take otherwise.
const OPEN: Duration = Duration::from_secs(15);
/// Longest wait between two attempts.
const LONGEST_MS: u64 = 4_000;
/// Between two changes of data: what a node allows for ever.
const PACE: Duration = Duration::from_millis(500);

/// The data that the application wants. Updates are counted from 1, the join itself.
#[derive(Clone)]
pub(super) struct DataUpdate {
    pub(super) number: u64,
    pub(super) data: Option<MemberData>,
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
        Self {
            join,
            updates,
            standing,
            sent: None,
            sent_at: Duration::ZERO,
            session: None,
            good: false,
            here_at: None,
            patient_until: Some(way.machine.clock.now().saturating_add(way.patience)),
            credential: Credential::new(&way.machine),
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
        let why = tokio::select! { biased;
            () = leaving.cancelled() => {
                self.leave().await;
                Error::Ended
            }
            () = standing.closed() => return,
            why = word.closing.closed() => why,
            why = self.stay(&mut word.hurry) => why,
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
                Ok(()) = hurry.changed() => {}
            }
        }
    }

    /// One session, from its connection to its end.
    async fn attend(&mut self, hurry: &mut watch::Receiver<()>) -> Result<Infallible, Over> {
        let clock = self.way.machine.clock.clone();
        let authorization = tokio::select! { biased;
            authorization = self.credential.header() => authorization,
            () = sleep(&*clock, self.patient_until) => {
                return Err(Over::ForGood(Error::Unreachable(NO_TOKEN.to_owned())));
            }
        };
        // After the grace there is nothing to save, and a slow network is to have its chance.
        let grace = Duration::from_millis(GRACE_MS).saturating_add(BEAT);
        let is_pressed = |at: Duration| clock.now() < at.saturating_add(grace);
        let within = match self.here_at.is_some_and(is_pressed) {
            true => LATE,
            false => OPEN,
        };
        let mut silent_at = clock.now().saturating_add(within);
        self.session = tokio::select! { biased;
            opened = self.open(authorization) => Some(opened?),
            () = clock.sleep_until(silent_at) => return Err(silence()),
        };
        while let Some(session) = &mut self.session {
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
                () = clock.sleep_until(silent_at) => return Err(silence()),
                () = sleep(&*clock, self.ladder.again_at()) => {
                    self.ladder.on_again();
                    return Err(Over::Replaced);
                }
            }
        }
        Err(Over::Replaced)
    }

    fn transport(&self) -> Transport {
        let rung = self.transports.get(self.ladder.at());
        rung.copied().unwrap_or(Transport::Ws)
    }

    async fn open(&mut self, authorization: Option<String>) -> Result<Session, Over> {
        let wanted = SessionRequest {
            topics: Vec::new(),
            cursor: None,
            heartbeat: BEAT,
            fresh: std::collections::BTreeSet::new(),
            authorization,
            credential: self.credential.clone(),
            join: Some(self.next_join()),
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
        match said {
            SessionEvent::Joined => {
                (self.good, self.patient_until) = (true, None);
                self.credential.on_taken();
                self.course.on_good(now);
                self.ladder.on_good(now);
                if let Some(update) = self.sent.take() {
                    self.join.data = update.data;
                    self.answer(update.number, None);
                }
            }
            SessionEvent::Left(end) => return Err(Over::ForGood(end.into())),
            SessionEvent::Alive
            | SessionEvent::Heartbeat(_)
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

    /// When to try again, or why not.
    fn on_end(
        &mut self,
        mut ending: Ending,
        good: bool,
        sent: Option<DataUpdate>,
    ) -> Result<Duration, Error> {
        let was_here = self.here_at.is_some();
        let mut passes = false;
        if let Ending::Told(told) = &ending {
            if told.problem.code.known().is_some() {
                self.patient_until = None;
            }
            if let Some(update) = sent.filter(|_| was_here && is_invalid(told, "data")) {
                self.answer(update.number, Some(ending.into()));
                return Ok(Duration::ZERO);
            }
            // A guest whom an outage has driven down to polls, or a node that has not heard of an upgrade yet.
            let polls = matches!(self.transport(), Transport::LongPoll | Transport::Poll);
            let is_guest = polls && self.transports.len() > 1 && is_invalid(told, "member");
            let is_too_old = is_too_old(told);
            passes = was_here && (is_guest || is_too_old);
            if is_too_old {
                ending = Told::without_presence().into();
            }
        }
        // No transport is to blame for what a node says, and on a lesser one a member cannot leave.
        let got_through = matches!(&ending, Ending::Told(told) if !told.is_of_transport()
            && (told.problem.code.known().is_some() || told.is_without_presence()));
        if self.ladder.on_end(&ending, good || got_through) || passes {
            ending = Ending::Cut(ending.to_string());
        }
        let machine = &self.way.machine;
        let (now, chance) = (machine.clock.now(), machine.chance.next_u64());
        let Next::Again {
            after,
            elsewhere,
            renew,
        } = self.course.on_end(&ending, now, chance)
        else {
            return Err(ending.into());
        };
        if renew {
            self.credential.on_refused();
        }
        // A node that has no room or no leader for now may need longer than the grace.
        let is_busy = matches!(ending, Ending::Told(_)) && !renew;
        self.node = self.node.wrapping_add(usize::from(elsewhere || is_busy));
        let asked = match &ending {
            Ending::Told(told) => told.retry_after(),
            Ending::NotConnected(_) | Ending::Cut(_) => Duration::ZERO,
        };
        let after = match was_here {
            true => soon(after, chance).max(asked.min(after)),
            false => after,
        };
        let is_late = |until| now.saturating_add(after) > until;
        if self.patient_until.is_some_and(is_late) {
            return Err(ending.into());
        }
        tracing::debug!(topic = %self.join.topic, why = %ending, ?after, "joining again");
        Ok(after)
    }
}

/// A wait of at most 4 s. A longer one becomes a random one of 2 to 4 s, so that not all come back at once.
pub(super) fn soon(after: Duration, chance: u64) -> Duration {
    match after > Duration::from_millis(LONGEST_MS) {
        true => Duration::from_millis(LONGEST_MS - chance % (LONGEST_MS / 2)),
        false => after,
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

fn is_invalid(told: &Told, field: &str) -> bool {
    told.problem.code.known() == Some(Code::InvalidArgument)
        && told.problem.field.as_deref() == Some(field)
}

/// True if a node offers no presence, knows no `join` in a URL, or has passed over the joins of a gRPC call.
fn is_too_old(told: &Told) -> bool {
    told.is_without_presence() || is_invalid(told, "join") || is_invalid(told, "topics")
}
