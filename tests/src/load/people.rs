//! People in a few topics, and those who watch them: followers of `$members.T`, and somebody who asks. They write down
//! what they do and see, for the judge of presence.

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

/// What the names of the topics of members begin with.
pub(crate) const MEMBERS: &str = "$members.";
const TOPICS: usize = 4;
/// Followers of each topic: one for the whole run, and others who give way to a new one after [`TURN`] on average.
const FOLLOWERS: usize = 3;
const TURN: Duration = Duration::from_secs(40);
/// How long a follower stays with a node, on average.
const STAY: Duration = Duration::from_secs(20);
/// Silence after which everybody goes to another node.
const SILENCE: Duration = Duration::from_secs(8);
/// Between two questions at one node, and how long its answer may take.
const QUESTIONS: Duration = Duration::from_secs(1);
const ANSWER: Duration = Duration::from_secs(3);

/// All of them.
pub(crate) struct People {
    resting: watch::Sender<bool>,
    persons: JoinSet<()>,
    watchers: JoinSet<()>,
}

impl People {
    /// So many begin to come and go. Without any, nobody watches either.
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

    /// Nobody comes or goes any more, so that the counts come to be known exactly. Who loses a connection still opens
    /// another.
    pub(crate) fn rest(&self) {
        self.resting.send_replace(true);
    }

    /// The watchers go first: the others vanish without a word in the book.
    pub(crate) async fn finish(&mut self) {
        self.watchers.shutdown().await;
        self.persons.shutdown().await;
    }
}

/// The same run with nodes that are given seconds for an election, since they fall silent for as long while they live.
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
        // An error: the run is over.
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
        // That some are not answered is the point of the run.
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
