//! A poll that is repeated on one connection skips authentication. These are the checks that it must still pass.

use std::net::SocketAddr;

use axum::extract::ConnectInfo;

use super::signed_in::{LIFETIME, SignedIn};
use crate::PollShortcut;
use fanfare_edge::limits::Rate;
use fanfare_http::PollShortcut as _;

use super::*;

/// A user who has made one short poll and one long poll.
struct Poller {
    user: SignedIn,
    short: PollShortcut,
    long: PollShortcut,
}

impl Poller {
    async fn open(user: SignedIn) -> Self {
        let head = user.fixture.cluster.publish("news", "1");
        let poll = async |at, wait| {
            let cursor = cursor_of(&[("news", at)]);
            let uri = format!("/v1/poll?topic=news&wait={wait}&cursor={cursor}");
            // Private addresses have no rate limit. This one is reserved for documentation, and is never contacted.
            let from = ConnectInfo(SocketAddr::from(([192, 0, 2, 1], 1)));
            let request = request(&uri, &[("authorization", &user.bearer)]);
            let mut response = respond(&user.fixture, request.extension(from)).await;
            response.extensions_mut().remove().unwrap()
        };
        let (short, long) = (poll(head, 0).await, poll(head.before(), 1).await);
        Self { user, short, long }
    }

    /// Whether each of them may be repeated without authentication.
    async fn repeat(&mut self) -> (bool, bool) {
        let short = self.short.replay().await.is_some();
        (short, self.long.follow_up(false).await.is_some())
    }

    async fn valid() -> Self {
        let mut poller = Self::open(SignedIn::start().await).await;
        assert_eq!(poller.repeat().await, (true, true));
        poller
    }
}

#[tokio::test(start_paused = true)]
async fn a_poll_is_not_repeated_after_its_token_has_expired() {
    let mut poller = Poller::valid().await;
    tokio::time::advance(LIFETIME * 10).await;
    assert_eq!(poller.repeat().await, (false, false));
}

#[tokio::test(start_paused = true)]
async fn a_poll_is_not_repeated_after_a_revocation_or_a_change_of_secrets() {
    // Any change has the token verified again, also one that leaves it valid.
    for (name, change) in [
        ("revoked", SignedIn::revoke as fn(&SignedIn)),
        ("replaced", SignedIn::replace_secret),
        ("added", SignedIn::add_secret),
    ] {
        let mut poller = Poller::valid().await;
        change(&poller.user);
        assert_eq!(poller.repeat().await, (false, false), "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn repeated_polls_count_towards_the_rate_limit() {
    // This rate allows a burst of four requests.
    let user = SignedIn::with(|config| config.edge.requests = Rate::of(2)).await;
    let mut poller = Poller::open(user).await;
    assert!(poller.short.replay().await.is_some());
    assert!(poller.short.replay().await.is_some());
    assert_eq!(poller.repeat().await, (false, false));
}

#[tokio::test(start_paused = true)]
async fn a_short_poll_is_not_repeated_after_a_message() {
    let mut poller = Poller::valid().await;
    poller.user.fixture.cluster.publish("news", "2");
    assert_eq!(poller.repeat().await, (false, true));
}

#[tokio::test(start_paused = true)]
async fn a_short_poll_is_repeated_only_while_the_leader_on_another_node_confirms_it() {
    let user = SignedIn::start().await;
    user.fixture.cluster.elect(Some(NODES[1]));
    let poller = Poller::open(user).await;
    let cluster = &poller.user.fixture.cluster;
    assert!(poller.short.replay().await.is_some());
    cluster.mute(NODES[1]);
    assert!(poller.short.replay().await.is_none());
}
