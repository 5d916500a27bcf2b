//! `GET /v1/state` (S1), and what the feature level below it refuses.

use std::sync::Arc;

use fanfare_core::level::STATE;
use fanfare_core::state::StateRequest;
use fanfare_protocol::state::StateBody;
use fanfare_rpc::public::{Caller, History as _, Publisher as _};
use futures_util::future::join_all;

use super::signed_in::SignedIn;
use super::*;

const URI: &str = "/v1/state?topic=board.7";

/// Gives `board.7` three values, and returns its head.
fn fill(fixture: &Fixture) -> Position {
    fixture.cluster.allow_actions();
    for (name, text) in [("b", "old"), ("a.2", "2"), ("a.1", "1"), ("b", "<3")] {
        fixture.cluster.set_value("board.7", name, text);
    }
    fixture.cluster.publish("board.7", "no value")
}

fn texts(response: &HttpResponse) -> Vec<String> {
    assert_eq!(response.status, 200, "{}", response.body);
    let items = briefs(&StateBody::read(response.body.as_bytes()).unwrap().items);
    let text = |item: &String| item.split_once(' ').unwrap().1.to_owned();
    items.iter().map(text).collect()
}

#[tokio::test(start_paused = true)]
async fn a_state_has_the_selected_values_and_a_link_to_their_changes() {
    let fixture = Fixture::start().await;
    let head = fill(&fixture);
    for (query, expected) in [
        ("", &["1", "2", "<3"][..]),
        ("&name=b", &["<3"]),
        ("&name=a", &[]),
        ("&prefix=a.", &["1", "2"]),
    ] {
        let response = get(&fixture, &format!("{URI}{query}")).await;
        assert_eq!(texts(&response), expected, "{query}");
        assert_eq!(response.json()["head"], head.to_string());
    }
    let cursor = cursor_of(&[("board.7", head)]);
    let link = format!("</v1/poll?topic=board.7&cursor={cursor}>; rel=\"next\"");
    assert_eq!(get(&fixture, URI).await.header("link"), link);

    let page = get(&fixture, &format!("{URI}&name=b&format=html")).await;
    assert!(page.body.contains(r#"data-set="b""#) && page.body.ends_with("&lt;3</p></article>"));
    assert_contains(page.header("content-security-policy"), "sandbox");
    let request = StateRequest::new(topic("board.7"));
    let state = fixture.grpc.state(Caller::default(), request).await;
    assert_eq!(state.unwrap().values.len(), 3);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_state_is_cached_like_a_poll() {
    let fixture = Fixture::with(|config| config.http.public_polls = Some(5)).await;
    let head = fill(&fixture);
    let first = get(&fixture, URI).await;
    assert_eq!(first.header("cache-control"), "public, max-age=5");
    let by_accept = get_with(&fixture, URI, &[("accept", "text/html")]).await;
    assert_eq!(by_accept.header("cache-control"), "private, no-cache");
    let fresh = get(&fixture, &format!("{URI}&min_position={head}")).await;
    assert_eq!(
        (fresh.status, fresh.header("cache-control")),
        (200, "no-store")
    );
    let ahead = get(&fixture, &format!("{URI}&min_position={}", head.next())).await;
    assert_eq!(ahead.status, 503);

    let seen = [("if-none-match", first.header("etag"))];
    let unchanged = get_with(&fixture, URI, &seen).await;
    assert_eq!((unchanged.status, &*unchanged.body), (304, ""));
    fixture.cluster.delete_messages("board.7", [head]);
    assert_eq!(get_with(&fixture, URI, &seen).await.status, 200);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn requests_that_wait_together_share_a_read_of_the_new_leader() {
    let fixture = Fixture::start().await;
    fixture.allow_waiting(5);
    fill(&fixture);
    fixture.cluster.elect(Some(NODES[1]));
    for response in join_all((0..20).map(|_| get(&fixture, URI))).await {
        assert_eq!(texts(&response).len(), 3);
    }
    let reads = fixture.cluster.state_reads();
    assert!(reads < 10, "{reads} reads");
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_state_needs_the_permission_to_read_its_topic() {
    let user = SignedIn::start().await;
    let (fixture, headers) = (&user.fixture, [("authorization", user.bearer.as_str())]);
    assert_eq!(get(fixture, URI).await.status, 401);
    assert_eq!(get_with(fixture, URI, &headers).await.status, 403);
    assert_eq!(fixture.cluster.state_reads(), 0);
    let own = get_with(fixture, "/v1/state?topic=news", &headers).await;
    assert!(texts(&own).is_empty());
}

#[tokio::test(start_paused = true)]
async fn below_their_level_the_new_requests_are_refused_and_name_the_upgrade() {
    let fixture = Fixture::start().await;
    let lower = |view: &mut Arc<fanfare_core::view::View>| Arc::make_mut(view).level = STATE - 1;
    fixture.view.send_modify(lower);
    let trim = Request::delete("/v1/messages?topic=news&through=7-1");
    for (request, field) in [
        (post(&format!("{NEWS}&end=done")), Some("end")),
        (post(&format!("{NEWS}&set=a&ack=none")), Some("set")),
        (post("/v1/publish?topic=live.1&unset=a"), Some("unset")),
        (post(&format!("{NEWS}&author=anna")), Some("author")),
        (trim, Some("through")),
        (Request::get(URI), None),
    ] {
        let problem = fixture.send(request, "").await.json();
        assert_eq!(problem["code"], "invalid_argument");
        assert_eq!(problem["field"].as_str(), field);
        let detail = problem["detail"].as_str().unwrap();
        assert_contains(detail, "fanfare cluster upgrade");
    }
    assert_eq!(fixture.cluster.received(), 0);
    let level = fixture.grpc.feature_level(Caller::default()).await;
    assert_eq!(level, Ok(STATE - 1));
    fixture.close().await;
}
