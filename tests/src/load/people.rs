//! Simulated users in a few topics, and their observers: followers of `$members.T` and a client
//! that queries the members. All record their actions and observations for the presence checker.

mod connection;
mod person;
mod roll;

use std::sync::Arc;
use std::time::Duration;

use fanfare_checker::{Event, Run};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::book::Book;
use super::endpoints::Endpoints;
use super::subscriber::{Subscriber, some_time};
use crate::wire::session::Transport;
use person::Person;

pub(super) use connection::{Connection, Refused, Visit};
pub(super) use roll::{Way, ask, observation};

/// The prefix of member topics.
pub(crate) const MEMBERS: &str = "$members.";
const TOPICS: usize = 4;
/// Followers per topic. One lasts the whole run; the others are replaced after [`TURN`] on average.
const FOLLOWERS: usize = 3;
const TURN: Duration = Duration::from_secs(40);
/// How long a follower stays with a node, on average.
const STAY: Duration = Duration::from_secs(20);
/// The idle timeout after which a client switches nodes.
const SILENCE: Duration = Duration::from_secs(8);
/// The interval between member queries to one node, and their timeout.
const QUESTIONS: Duration = Duration::from_secs(1);
const ANSWER: Duration = Duration::from_secs(3);

/// All simulated users and observers.
pub(crate) struct People {
    resting: watch::Sender<bool>,
    persons: JoinSet<()>,
    watchers: JoinSet<()>,
}

impl People {
    /// Starts `count` users who join and leave. With no users there are no observers either.
    pub(crate) fn start(count: usize, endpoints: &Endpoints, book: &Arc<Book>) -> Self {
        let (resting, rests) = watch::channel(false);
        let (mut persons, mut watchers) = (JoinSet::new(), JoinSet::new());
        for n in 0..count {
            // Every fifth is in two topics, and every seventh is a guest.
            let topics = (n..=n + usize::from(n % 5 == 0)).map(topic).collect();
            let person = Person::new(n, topics, n % 7 == 6, endpoints, book, &rests);
            persons.spawn(person.run());
        }
        if count > 0 {
            for n in 0..TOPICS * FOLLOWERS {
                watchers.spawn(follow(n, endpoints.clone(), book.clone()));
            }
            for n in 0..endpoints.all().len() {
                watchers.spawn(keep_asking(n, endpoints.clone(), book.clone()));
            }
        }
        Self {
            resting,
            persons,
            watchers,
        }
    }

    /// Stops joins and leaves, so that the counts can be checked exactly. Users still reconnect
    /// after losing a connection.
    pub(crate) fn rest(&self) {
        self.resting.send_replace(true);
    }

    /// Stops all tasks, observers first, because the users disconnect without recording it.
    pub(crate) async fn finish(&mut self) {
        self.watchers.shutdown().await;
        self.persons.shutdown().await;
    }
}

/// Adjusts the checker's settings for nodes with an election timeout of seconds, which can stall
/// for that long while they are alive.
pub(crate) fn with_slow_nodes(run: Run) -> Run {
    Run {
        lag_ms: 3_000,
        relink_ms: 10_000,
        ..run
    }
}

fn topic(n: usize) -> String {
    format!("room.{}", n % TOPICS)
}

async fn follow(n: usize, endpoints: Endpoints, book: Arc<Book>) {
    for turn in 0.. {
        let (end, over) = watch::channel(false);
        let mut transports = Transport::ALL.to_vec();
        transports.rotate_left((n + turn) % Transport::ALL.len());
        let follower = Subscriber {
            name: format!("f{n}.{turn}"),
            topic: format!("{MEMBERS}{}", topic(n)),
            transports,
            endpoints: endpoints.clone(),
            home: n,
            from: "latest",
            silence: Some(SILENCE),
            stay: Some(STAY),
            book: book.clone(),
            over,
        };
        let relieve = async {
            if n >= TOPICS {
                tokio::time::sleep(some_time(TURN)).await;
                end.send_replace(true);
            }
        };
        // An error means that the run is over.
        if tokio::join!(follower.run(), relieve).0.is_err() {
            return;
        }
    }
}

async fn keep_asking(home: usize, endpoints: Endpoints, book: Arc<Book>) {
    let name = format!("q{home}");
    let mut tick = tokio::time::interval(QUESTIONS);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    for n in home.. {
        tick.tick().await;
        let Some(node) = endpoints.at(home) else {
            continue;
        };
        let (topic, way) = (topic(n), [Way::Http, Way::Grpc][n / TOPICS % 2]);
        let asked = book.nanos();
        // Some queries are expected to fail during faults.
        if let Ok(Ok(answer)) = tokio::time::timeout(ANSWER, ask(way, &node, &topic)).await {
            let event = Event::Answer {
                topic,
                asked,
                whole: !answer.more,
                roll: answer.roll,
            };
            book.note(&name, event);
        }
    }
}
