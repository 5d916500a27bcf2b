//! Requests that wait for `min_position` end when their credentials do, and when the node stops.

use std::time::Duration;

use fanfare_core::position::Position;
use fanfare_rpc::public::{Caller, History as _, HistoryRequest};
use serde_json::Value;

use super::client::get;
use super::signed_in::SignedIn;
use fanfare_edge::config::EdgeConfig;
use fanfare_edge::testing::NODES;

/// The codes with which a long poll and a page of history end, if `event` happens while they wait.
async fn codes(event: impl AsyncFnOnce(&SignedIn)) -> [String; 2] {
    let user = SignedIn::open(EdgeConfig::default()).await;
    let SignedIn {
        fixture, bearer, ..
    } = &user;
    // A leader does not respond while the position is not reached.
    fixture.cluster.mute(NODES[0]);
    fixture.allow_waiting(60);
    let headers = [("authorization", bearer.as_str())];
    let poll = get(
        fixture,
        "/v1/poll?topic=news&wait=50&min_position=999-1",
        &headers,
    );
    let caller = Caller {
        authorization: Some(bearer.clone()),
        ..Caller::default()
    };
    let request = HistoryRequest {
        topic: "news".parse().unwrap(),
        after: None,
        limit: 10,
        min_position: Some(Position::new(999, 1)),
        wait: Duration::from_secs(50),
    };
    let page = fixture.grpc.page(caller, request);
    let happens = async {
        fixture.deps.clock.sleep(Duration::from_secs(1)).await;
        event(&user).await;
    };
    let (poll, page, ()) = tokio::join!(poll, page, happens);
    let problem: Value = serde_json::from_str(&poll.body).unwrap();
    [
        problem["code"].as_str().unwrap().to_owned(),
        page.unwrap_err().code.to_string(),
    ]
}

#[tokio::test(start_paused = true)]
async fn a_wait_ends_when_the_token_expires() {
    assert_eq!(codes(async |_| ()).await, ["token_expired"; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_wait_ends_when_the_subject_is_revoked() {
    assert_eq!(
        codes(async |user| user.revoke()).await,
        ["unauthenticated"; 2]
    );
}

#[tokio::test(start_paused = true)]
async fn a_wait_ends_when_the_node_drains_or_stops() {
    let drained = codes(async |user| user.fixture.edge.drain(Duration::ZERO).await);
    assert_eq!(drained.await, ["draining"; 2]);
    let stopped = codes(async |user| user.fixture.deps.stop.cancel());
    assert_eq!(stopped.await, ["draining"; 2]);
}
