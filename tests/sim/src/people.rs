//! Simulated users for presence. Each has up to three tabs, which join a room, reload, and move to
//! another node when theirs dies. Another client queries the member lists.
//!
//! A single connection is in `visit`, and subscribers of the member lists are in `reader`.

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

/// The topics that users join.
pub const ROOMS: [&str; 2] = ["hall", "kitchen"];
/// The interval between member queries, and their timeout.
const ASKING: Duration = Duration::from_millis(700);
const PATIENCE: Duration = Duration::from_secs(3);

/// The state shared by all users in a run.
pub(crate) struct Crowd {
    pub(crate) plan: Plan,
    pub(crate) nodes: Vec<String>,
    pub(crate) book: Arc<Book>,
    /// Once set, no user joins or leaves any more, so eventually only one count is correct.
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
    /// Runs all users. This never returns.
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

    /// Waits for `time`, or forever if `still` is set by then.
    pub(crate) async fn linger(&self, time: Duration) {
        sleep(time).await;
        if self.is_still() {
            std::future::pending::<()>().await;
        }
    }

    /// Queries each node for each room, in turn.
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

/// Sends a GET request, and returns the body if the status is 200.
pub(crate) async fn get(machine: &Machine, node: &str, path: &str) -> Option<bytes::Bytes> {
    let target = Target::read(&format!("http://{node}:{EDGE}")).expect("a URL");
    let answer = Probe::new(machine.clone(), target)
        .get(path, PATIENCE)
        .await;
    let answer = answer.ok().filter(|answer| answer.status == 200)?;
    Some(answer.body)
}

/// Converts a list, a change or a query response to the checker's format.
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

    /// Joins and leaves repeatedly. Some absences are shorter than the grace period, and some
    /// longer.
    async fn live(self) {
        self.crowd.linger(self.up_to(3_000)).await;
        loop {
            let tabs = [1, 1, 2, 3][self.below(4) as usize];
            let longest = [4_000, 20_000, 60_000][self.below(3) as usize];
            join_all((0..tabs).map(|_| self.tab(now() + self.up_to(longest)))).await;
            self.crowd.linger(self.up_to(30_000)).await;
        }
    }

    /// Makes one visit after another, each to a random node.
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
                // This makes the count uncertain for a minute, so only the first room is affected.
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
