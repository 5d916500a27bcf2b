//! Simulated users for presence. Each has up to three tabs, which join a room, reload, and move to
//! another node when theirs dies. Another client queries the member lists.
//!
//! A single connection is in `connection`.

use std::sync::Arc;
use std::time::Duration;

use fanfare_checker::Event;
use fanfare_client::Machine;
use fanfare_client::probe::{Probe, Target};
use fanfare_core::name::TopicName;
use fanfare_workload::{EventLog, members, nanos};
use futures_util::future::{join, join_all};
use serde_json::Value;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::client::machine;
use crate::clock::now;
use crate::connection::{Connection, Ending, Transport};
use crate::place::EDGE;
use crate::plan::Plan;

/// The topics that users join.
pub const ROOMS: [&str; 2] = ["hall", "kitchen"];
/// The interval between member queries, and their timeout.
const QUERY_INTERVAL: Duration = Duration::from_millis(700);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// The state shared by all users in a run.
pub(crate) struct Users {
    pub(crate) plan: Plan,
    pub(crate) nodes: Vec<String>,
    pub(crate) events: Arc<EventLog>,
    /// Once cancelled, no user joins or leaves any more, so eventually only one count is correct.
    pub(crate) frozen: CancellationToken,
}

/// One member, or one guest.
pub(crate) struct User<'a> {
    pub(crate) users: &'a Users,
    pub(crate) name: String,
    pub(crate) is_guest: bool,
    pub(crate) room: TopicName,
    pub(crate) machine: Machine,
}

impl Users {
    /// Runs all users. This never returns.
    pub(crate) async fn run(self) {
        let guests = self.plan.people / 5;
        let user = |n: usize| User {
            users: &self,
            name: format!("m{n}"),
            is_guest: n < guests,
            room: ROOMS[usize::from(n.is_multiple_of(4))]
                .parse()
                .expect("a name"),
            machine: machine(self.plan.seed.wrapping_mul(41).wrapping_add(n as u64)),
        };
        let people = (0..self.plan.people + guests).map(|n| user(n).live());
        join(join_all(people), self.ask()).await;
    }

    pub(crate) fn is_frozen(&self) -> bool {
        self.frozen.is_cancelled()
    }

    /// Waits for `time`, or forever if joins and leaves have been stopped by then.
    pub(crate) async fn linger(&self, time: Duration) {
        sleep(time).await;
        if self.is_frozen() {
            std::future::pending::<()>().await;
        }
    }

    /// Queries each node for each room, in turn.
    async fn ask(&self) {
        let machine = machine(self.plan.seed);
        for node in self.nodes.iter().cycle() {
            for room in ROOMS {
                sleep(QUERY_INTERVAL).await;
                let (asked, path) = (nanos(now()), format!("/v1/members?topic={room}&limit=1000"));
                let Some(body) = get(&machine, node, &path).await else {
                    continue;
                };
                let json: Value = serde_json::from_slice(&body).expect("the response is JSON");
                let answer = Event::Answer {
                    topic: room.to_owned(),
                    asked,
                    whole: json["more"] != true,
                    roll: members::parse(&json).expect("the response is a member list"),
                };
                self.events.record("asker", answer);
            }
        }
    }
}

/// Sends a GET request, and returns the body if the status is 200.
pub(crate) async fn get(machine: &Machine, node: &str, path: &str) -> Option<bytes::Bytes> {
    let target = Target::read(&format!("http://{node}:{EDGE}")).expect("a URL");
    let answer = Probe::new(machine.clone(), target)
        .get(path, RESPONSE_TIMEOUT)
        .await;
    let answer = answer.ok().filter(|answer| answer.status == 200)?;
    Some(answer.body)
}

impl User<'_> {
    pub(crate) fn below(&self, end: u64) -> u64 {
        self.machine.chance.below(end)
    }

    pub(crate) fn up_to(&self, ms: u64) -> Duration {
        Duration::from_millis(self.below(ms))
    }

    /// Joins and leaves repeatedly. Some absences are shorter than the grace period, and some
    /// longer.
    async fn live(self) {
        self.users.linger(self.up_to(3_000)).await;
        loop {
            let tabs = [1, 1, 2, 3][self.below(4) as usize];
            let longest = [4_000, 20_000, 60_000][self.below(3) as usize];
            join_all((0..tabs).map(|_| self.tab(now() + self.up_to(longest)))).await;
            self.users.linger(self.up_to(30_000)).await;
        }
    }

    /// Makes one visit after another, each to a random node.
    async fn tab(&self, until: Duration) {
        let transport = match self.below(10) {
            0 if !self.is_guest => Transport::Poll,
            0..=2 => Transport::Sse,
            _ => Transport::Ws,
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
            let nodes = &self.users.nodes;
            let node = &nodes[self.below(nodes.len() as u64) as usize];
            let connection = Connection::new(self, node, reload.min(until), ending);
            connection.run(transport).await;
            if now() >= until && !self.users.is_frozen() {
                return;
            }
            sleep(self.up_to(2_000)).await;
        }
    }
}
