//! Requests that wait for `min_position` end when their credentials do, and when the node stops.

use fanfare_rpc::public::{History as _, HistoryRequest};

use super::signed_in::SignedIn;
use super::*;

/// The codes with which a long poll and a page of history end, if `event` happens while they wait.
async fn codes(event: impl AsyncFnOnce(&SignedIn)) -> [String; 2] {
    let user = SignedIn::start().await;
    let fixture = &user.fixture;
    // A leader does not respond while the position is not reached.
    fixture.cluster.mute(NODES[0]);
    fixture.allow_waiting(60);
    let headers = [("authorization", user.bearer.as_str())];
    let uri = "/v1/poll?topic=news&wait=50&min_position=999-1";
    let poll = get_with(fixture, uri, &headers);
    let request = HistoryRequest {
        min_position: Some(Position::new(999, 1)),
        wait: Duration::from_secs(50),
        ..super::grpc::request("news", None)
    };
    let page = fixture.grpc.page(user.caller(), request);
    let happens = async {
        fixture.sleep_secs(1).await;
        event(&user).await;
    };
    let (poll, page, ()) = tokio::join!(poll, page, happens);
    [
        poll.json()["code"].as_str().unwrap().to_owned(),
        page.unwrap_err().code.to_string(),
    ]
}

#[tokio::test(start_paused = true)]
async fn a_wait_ends_when_the_token_expires_or_is_revoked() {
    assert_eq!(codes(async |_| ()).await, ["token_expired"; 2]);
    let revoked = codes(async |user| user.revoke());
    assert_eq!(revoked.await, ["unauthenticated"; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_wait_ends_when_the_node_drains_or_stops() {
    let drained = codes(async |user| user.fixture.edge.drain(Duration::ZERO).await);
    assert_eq!(drained.await, ["draining"; 2]);
    let stopped = codes(async |user| user.fixture.deps.stop.cancel());
    assert_eq!(stopped.await, ["draining"; 2]);
}
