//! The presence load of a plan: users in two rooms, and a client that queries the member lists.

use std::time::Duration;

use fanfare_client::Transport::{Poll, Sse, Ws};
use fanfare_workload::wire::presence::QueryTransport;
use fanfare_workload::{Environment, User, UserOptions, record_members};
use futures_util::future::{join, join_all};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::client::machine;
use crate::plan::Plan;

/// The topics that users join.
pub const ROOMS: [&str; 2] = ["hall", "kitchen"];
/// The interval between member queries.
const QUERY_INTERVAL: Duration = Duration::from_millis(700);

/// Runs all users, who stop joining and leaving once `frozen` is cancelled. This never returns.
pub(crate) async fn run(plan: Plan, env: Environment, frozen: CancellationToken) {
    let guests = plan.users / 5;
    let user = |n: usize| {
        let room = ROOMS[usize::from(n.is_multiple_of(4))];
        User {
            name: format!("m{n}"),
            topics: vec![room.to_owned()],
            is_guest: n < guests,
            options: UserOptions {
                transports: &[Poll, Sse, Sse, Ws, Ws, Ws, Ws, Ws, Ws, Ws],
                heartbeat: None,
                tab_lifetimes_ms: &[4_000, 20_000, 60_000],
                // Some absences are shorter than the grace period, and some longer.
                absence: |rng| Duration::from_millis(rng.below(30_000)),
                reconnect_delay: |rng| Duration::from_millis(rng.below(2_000)),
                fails_over: false,
                data_bytes: plan.member_data,
                repeats_data: false,
                // The count of the other room stays exact.
                suspends: room == ROOMS[0],
            },
            env: Environment {
                machine: machine(plan.seed.wrapping_mul(41).wrapping_add(n as u64)),
                ..env.clone()
            },
            frozen: frozen.clone(),
            version: 0.into(),
        }
    };
    let users = (0..plan.users + guests).map(|n| user(n).run());
    join(join_all(users), query(&env)).await;
}

/// Queries each node for each room, in turn.
async fn query(env: &Environment) {
    for node in env.nodes.all().iter().cycle() {
        for room in ROOMS {
            sleep(QUERY_INTERVAL).await;
            record_members(env, QueryTransport::Http, node, room).await;
        }
    }
}
