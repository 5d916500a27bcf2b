//! One connection for each user.

use serde_json::json;

use super::client::{Client, configure_gateway, sign};
use crate::Gateway;
use crate::centrifugo::single_connection::{Claim, Seats};
use crate::testing::Fixture;

async fn start() -> (Fixture, Gateway) {
    let settings = json!({"personal_channel": true, "single_connection": true});
    configure_gateway(Fixture::start().await, settings)
}

async fn assert_open(client: &mut Client) {
    assert_eq!(client.call("ping", json!({})).await, json!({}));
}

/// Delivers the claim of a connection that Anna has made on another node.
async fn claim(gateway: &Gateway, time: u64) {
    let claim = Claim {
        user: "anna".to_owned(),
        rank: (time, 0),
    };
    gateway.cluster().ask::<Seats>(claim).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_new_connection_closes_only_the_older_one_of_its_user() {
    let (fixture, _) = start().await;
    let mut others = Vec::new();
    for claims in [json!({"sub": "ben"}), json!({}), json!({})] {
        others.push(Client::connect(&fixture, claims).await);
    }
    let mut newest = Client::connect(&fixture, json!({"sub": "anna"})).await;
    for _ in 0..2 {
        let next = Client::connect(&fixture, json!({"sub": "anna"})).await;
        let mut older = std::mem::replace(&mut newest, next);
        assert_eq!(older.next().await, 3504);
    }
    let mut failed = Client::dial(&fixture).await;
    let token = sign(&json!({"sub": "anna", "channels": ["*"]}));
    assert_eq!(failed.call("connect", json!({"token": token})).await, 3501);
    others.push(newest);
    for client in &mut others {
        assert_open(client).await;
    }
    drop((others, failed));
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn only_a_later_claim_closes_a_connection_even_if_clocks_differ() {
    const FAR_AHEAD: u64 = u64::MAX / 2;
    let (fixture, gateway) = start().await;
    let mut first = Client::connect(&fixture, json!({"sub": "anna"})).await;
    claim(&gateway, 0).await;
    assert_open(&mut first).await;
    claim(&gateway, FAR_AHEAD).await;
    assert_eq!(first.next().await, 3504);

    let mut second = Client::connect(&fixture, json!({"sub": "anna"})).await;
    claim(&gateway, FAR_AHEAD).await;
    assert_open(&mut second).await;
    drop((first, second, gateway));
    fixture.close().await;
}
