//! A node that is low on memory keeps serving its sessions and refuses new ones.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_node_low_on_memory_serves_only_existing_sessions() {
    let fixture = Fixture::start().await;
    let mut here = Socket::listen(&fixture, "/v1/ws?topic=news").await;
    fixture.deps.pressure.set(true);
    let refused = get(&fixture, "/v1/tail?topic=news").await;
    assert_eq!(refused.status, 503);
    assert_contains(&refused.body, "\"overloaded\"");
    // Publishes still work. Each one evicts the oldest message of a full history.
    assert_eq!(
        fixture
            .send(post("/v1/publish?topic=other"), "")
            .await
            .status,
        200
    );
    let at = fixture.cluster.publish("news", "hi");
    assert_eq!(here.one_item().await, format!("{at} hi"));
    // A read that is answered immediately holds no memory for long.
    assert_eq!(get(&fixture, "/v1/poll?topic=news").await.status, 200);
    fixture.deps.pressure.set(false);
    let next = Socket::listen(&fixture, "/v1/ws?topic=news").await;
    next.close().await;
    here.close().await;
    fixture.close().await;
}
