//! People who come and go: each has up to three tabs, which join a room, reload, and go on at another node
//! when theirs dies. Somebody also asks who is here. One visit is in `visit`; followers are readers.

use std::sync::Arc;
use std::time::Duration;

use fanfare_checker::{Event, Named, Roll};
use fanfare_client::Machine;
use fanfare_client::probe::{Probe, Target};
use fanfare_core::name::TopicName;
use fanfare_core::presence::Member;
use fanfare_protocol::presence::ReceivedMembers;
use futures_util::future::{join, join_all};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::book::{Book, ns};
use crate::clock::now;
use crate::place::EDGE;
use crate::plan::Plan;
use crate::reader::machine;
use crate::visit::{Ending, Visit, Way};

/// The topics that people join.
pub const ROOMS: [&str; 2] = ["hall", "kitchen"];
/// Between two questions who is here, and the most that one may take.
const ASKING: Duration = Duration::from_millis(700);
const PATIENCE: Duration = Duration::from_secs(3);

/// What all people of a run share.
pub(crate) struct Crowd {
    pub(crate) plan: Plan,
    pub(crate) nodes: Vec<String>,
    pub(crate) book: Arc<Book>,
    /// Who is here stays, and who is away does not come: after a while only one count is right.
    pub(crate) still: watch::Receiver<bool>,
}

/// One member, or one guest.
pub(crate) struct Person<'a> {
    pub(crate) crowd: &'a Crowd,
    pub(crate) name: String,
    pub(crate) is_guest: bool,
    pub(crate) room: TopicName,
    pub(crate) machine: Machine,
}

impl Crowd {
    /// Never ends.
    pub(crate) async fn run(self) {
        let guests = self.plan.people / 5;
        let person = |n: usize| Person {
            crowd: &self,
            name: format!("m{n}"),
            is_guest: n < guests,
            room: ROOMS[usize::from(n.is_multiple_of(4))]
                .parse()
                .expect("a name"),
            machine: machine(self.plan.seed.wrapping_mul(41).wrapping_add(n as u64)),
        };
        let people = (0..self.plan.people + guests).map(|n| person(n).live());
        join(join_all(people), self.ask()).await;
    }

    pub(crate) fn is_still(&self) -> bool {
        *self.still.borrow()
    }

    /// Waits so long, or for ever if people have become still meanwhile.
    pub(crate) async fn linger(&self, time: Duration) {
        sleep(time).await;
        if self.is_still() {
            std::future::pending::<()>().await;
        }
    }

    /// Asks each node about each room, in turn.
    async fn ask(&self) {
        let machine = machine(self.plan.seed);
        for node in self.nodes.iter().cycle() {
            for room in ROOMS {
                sleep(ASKING).await;
                let (asked, path) = (ns(now()), format!("/v1/members?topic={room}&limit=1000"));
                let Some(body) = get(&machine, node, &path).await else {
                    continue;
                };
                let answer = ReceivedMembers::read(&body).expect("an answer can be read");
                let answer = Event::Answer {
                    topic: room.to_owned(),
                    asked,
                    whole: !answer.list.more,
                    roll: roll(&answer),
                };
                self.book.note("asker", answer);
            }
        }
    }
}

/// The body of a good answer.
pub(crate) async fn get(machine: &Machine, node: &str, path: &str) -> Option<bytes::Bytes> {
    let target = Target::read(&format!("http://{node}:{EDGE}")).expect("a URL");
    let answer = Probe::new(machine.clone(), target)
        .get(path, PATIENCE)
        .await;
    let answer = answer.ok().filter(|answer| answer.status == 200)?;
    Some(answer.body)
}

/// A list, a change or an answer as observations spell it.
pub(crate) fn roll(received: &ReceivedMembers) -> Roll {
    let named = |all: &[Member]| {
        let one = |one: &Member| Named {
            id: one.id.to_string(),
            data: one.data.as_ref().map(|data| data.as_str().to_owned()),
        };
        all.iter().map(one).collect()
    };
    let list = &received.list;
    Roll {
        count: list.counts.map(|counts| counts.count),
        guests: list.counts.map_or(0, |counts| counts.guests),
        partial: list.partial,
        members: named(&list.members),
        joined: named(&received.joined),
        updated: named(&received.updated),
        left: received.left.iter().map(ToString::to_string).collect(),
    }
}

impl Person<'_> {
    pub(crate) fn below(&self, end: u64) -> u64 {
        self.machine.chance.below(end)
    }

    pub(crate) fn up_to(&self, ms: u64) -> Duration {
        Duration::from_millis(self.below(ms))
    }

    /// Comes and goes. Some absences are shorter than the grace, and some are longer.
    async fn live(self) {
        self.crowd.linger(self.up_to(3_000)).await;
        loop {
            let tabs = [1, 1, 2, 3][self.below(4) as usize];
            let longest = [4_000, 20_000, 60_000][self.below(3) as usize];
            join_all((0..tabs).map(|_| self.tab(now() + self.up_to(longest)))).await;
            self.crowd.linger(self.up_to(30_000)).await;
        }
    }

    /// One visit after the other, each at any node.
    async fn tab(&self, until: Duration) {
        let way = match self.below(10) {
            0 if !self.is_guest => Way::Poll,
            0..=2 => Way::Sse,
            _ => Way::Ws,
        };
        loop {
            let reload = now() + self.up_to(40_000);
            let ending = match self.below(20) {
                _ if reload < until => Ending::Close,
                // For a minute it leaves the count open, so the other room is spared.
                0 if self.room.as_str() == ROOMS[0] => Ending::FallSilent,
                1..=9 => Ending::Leave,
                _ => Ending::Close,
            };
            let nodes = &self.crowd.nodes;
            let node = &nodes[self.below(nodes.len() as u64) as usize];
            let visit = Visit::new(self, node, reload.min(until), ending);
            visit.pay(way).await;
            if now() >= until && !self.crowd.is_still() {
                return;
            }
            sleep(self.up_to(2_000)).await;
        }
    }
}
