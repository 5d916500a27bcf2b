//! Simulated users in a few topics, and their observers: followers of `$members.T` and a client
//! that queries the members. All record their actions and observations for the presence checker.

use std::sync::Arc;
use std::time::Duration;

use fanfare_checker::RunSettings;
use fanfare_client::Tokens;
use fanfare_client::Transport::{Grpc, LongPoll, Poll, Sse, Tail, Ws};
use fanfare_workload::{
    Environment, Start, Subscriber, SubscriberOptions, User, UserOptions, exponential, members,
    record_members,
};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::wire::presence::QueryTransport;

const TOPICS: usize = 4;
/// Followers per topic. One lasts the whole run; the others are replaced after
/// [`FOLLOWER_LIFETIME`] on average.
const FOLLOWERS: usize = 3;
const FOLLOWER_LIFETIME: Duration = Duration::from_secs(40);
/// How long a subscriber stays with a node, on average.
const STAY: Duration = Duration::from_secs(20);
/// The idle timeout after which a client switches nodes.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(8);
/// The interval between member queries to one node.
const QUERY_INTERVAL: Duration = Duration::from_secs(1);

const USER: UserOptions = UserOptions {
    // WebSockets are favoured because only they can leave.
    transports: &[LongPoll, Poll, Sse, Tail, Grpc, Ws, Ws, Ws, Ws],
    // With the shortest heartbeat that a node allows, a tab can leave a silent node and rejoin
    // within the grace period.
    heartbeat: Some(Duration::from_secs(5)),
    // A tab stays open for 45 s on average, so most users are connected when a fault begins.
    tab_lifetimes_ms: &[20_000, 90_000, 160_000],
    absence: |rng| match rng.below(10) {
        // Return within the grace period.
        0..3 => Duration::from_millis(rng.below(13_000)),
        3..9 => Duration::from_millis(20_000 + rng.below(40_000)),
        // Stay away for longer than a stale member may be listed.
        _ => Duration::from_millis(130_000 + rng.below(30_000)),
    },
    reconnect_delay: |rng| match rng.below(4) {
        // The user's own network is down for a while.
        0 => Duration::from_millis(1_000 + rng.below(11_000)),
        _ => Duration::from_millis(rng.below(1_000)),
    },
    fails_over: true,
    data_bytes: 8,
    repeats_data: true,
    suspends: true,
};

/// All simulated users and observers.
#[derive(Default)]
pub struct Users {
    frozen: CancellationToken,
    users: JoinSet<()>,
    observers: JoinSet<()>,
}

impl Users {
    /// Starts `count` users who join and leave. With no users there are no observers either.
    pub fn start(&mut self, count: usize, env: &Environment) {
        self.start_with(count, env, |_| Arc::clone(&env.machine.tokens));
    }

    /// Like `start`, with the source of each user's tokens. A member must be the subject of its token.
    pub fn start_with(
        &mut self,
        count: usize,
        env: &Environment,
        tokens_of: impl Fn(&str) -> Arc<dyn Tokens>,
    ) {
        for n in 0..count {
            let (name, mut own) = (format!("m{n}"), env.clone());
            own.machine.tokens = tokens_of(&name);
            // Every fifth is in two topics, and every seventh is a guest.
            let user = User {
                name,
                topics: (n..=n + usize::from(n % 5 == 0))
                    .map(|n| topic(env, n))
                    .collect(),
                is_guest: n % 7 == 6,
                options: USER,
                env: own,
                frozen: self.frozen.clone(),
                version: 0.into(),
            };
            self.users.spawn(user.run());
        }
        if count > 0 {
            for n in 0..TOPICS * FOLLOWERS {
                self.observers.spawn(follow(n, env.clone()));
            }
            for n in 0..env.nodes.all().len() {
                self.observers.spawn(keep_querying(n, env.clone()));
            }
        }
    }

    /// Stops joins and leaves, so that the counts can be checked exactly. Users still reconnect
    /// after losing a connection.
    pub fn freeze(&self) {
        self.frozen.cancel();
    }

    /// Stops all tasks, observers first, because the users disconnect without recording it.
    pub async fn finish(&mut self) {
        self.observers.shutdown().await;
        self.users.shutdown().await;
    }
}

/// Returns the options of a subscriber that switches nodes from time to time, and when its node is
/// silent.
pub fn roaming(start: Start) -> SubscriberOptions {
    SubscriberOptions {
        start,
        idle_timeout: Some(IDLE_TIMEOUT),
        session_time: |rng| Some(exponential(rng, STAY)),
        ..SubscriberOptions::default()
    }
}

/// Adjusts the checker's settings for nodes with an election timeout of seconds, which can stall
/// for that long while they are alive.
pub fn with_slow_nodes(run: RunSettings) -> RunSettings {
    RunSettings {
        lag_ms: 3_000,
        relink_ms: 10_000,
        ..run
    }
}

fn topic(env: &Environment, n: usize) -> String {
    format!("room.{}", env.events.in_round(n % TOPICS))
}

async fn follow(n: usize, env: Environment) {
    for turn in 0.. {
        let stop = CancellationToken::new();
        let topic = format!("{}{}", members::PREFIX, topic(&env, n));
        let follower = Subscriber {
            name: format!("f{n}.{turn}"),
            topic: topic.parse().expect("the name is valid"),
            home: n,
            options: roaming(Start::Latest).rotated(n + turn),
            env: env.clone(),
            stop: stop.clone(),
        };
        let replace = async {
            if n >= TOPICS {
                tokio::time::sleep(exponential(&*env.machine.chance, FOLLOWER_LIFETIME)).await;
                stop.cancel();
            }
        };
        // An error means that the run is over.
        if tokio::join!(Box::pin(follower.run()), replace).0.is_err() {
            return;
        }
    }
}

async fn keep_querying(home: usize, env: Environment) {
    let mut tick = tokio::time::interval(QUERY_INTERVAL);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    for n in home..=usize::MAX {
        tick.tick().await;
        let via = [QueryTransport::Http, QueryTransport::Grpc][n / TOPICS % 2];
        if let Some(node) = env.nodes.at(home) {
            record_members(&env, via, &node, &topic(&env, n)).await;
        }
    }
}
