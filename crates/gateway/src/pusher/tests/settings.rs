//! What an app's settings change.

use serde_json::json;

use super::NEWS;
use super::client::{Client, configure};
use crate::testing::Fixture;

#[tokio::test(start_paused = true)]
async fn without_resume_a_client_gets_only_new_events_and_no_positions() {
    let fixture = configure(Fixture::start().await, json!({"resume": false}));
    let from = fixture.cluster.publish(NEWS, "1");
    fixture.cluster.publish(NEWS, "2");
    let mut client = Client::connect(&fixture).await;
    let request = json!({"channel": "news", "fanfare": {"from": from.to_string()}});
    client.subscribe(request).await;
    fixture.cluster.publish(NEWS, "3");
    assert_eq!(client.expect("message").await, 3);
    drop(client);
    fixture.close().await;
}
