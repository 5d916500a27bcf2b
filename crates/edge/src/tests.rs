//! Uses the edge as a protocol adapter does, without a socket.

use fanfare_core::gap::{Item, Since};
use fanfare_core::testing::draft;

use super::*;
use crate::session::TopicStart;
use crate::testing::{Fixture, Subscriber};

const TIMEOUT: Duration = Duration::from_secs(5);

fn whole_history() -> FetchRequest<'static> {
    FetchRequest {
        topics: vec![TopicStart {
            topic: "news".parse().unwrap(),
            from: Some(Since::Earliest.into()),
            min_position: None,
        }],
        limit: 10,
        ..FetchRequest::default()
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_subscribes_publishes_and_fetches_without_a_socket() {
    let fixture = Fixture::start().await;
    let edge = &fixture.edge;
    let principal = edge.authenticate(None, Client::default()).await.unwrap();
    let subscriber = Subscriber::open(edge, principal.clone(), "news");
    let mut subscriber = subscriber.await.unwrap();

    let receipt = edge
        .publish(&principal, draft("news", "hello"), TIMEOUT)
        .await;
    let position = receipt.unwrap().position.unwrap();
    assert_eq!(subscriber.next_line().await, format!("{position} hello"));

    let page = edge.fetch(&principal, &whole_history()).await.unwrap();
    let [(Item::Message(_, message), _)] = &page.items[..] else {
        panic!("not one message: {:?}", page.items)
    };
    assert_eq!(message.position, position);
    drop(subscriber);
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn every_operation_checks_the_rights_of_its_principal() {
    let mut config = EdgeConfig::default();
    config.auth.open = false;
    let fixture = Fixture::open(config).await;
    let edge = &fixture.edge;
    let anonymous = edge.authenticate(None, Client::default()).await.unwrap();
    let refusals = [
        edge.authenticate(Some("x"), Client::default()).await.err(),
        edge.publish(&anonymous, draft("news", "x"), TIMEOUT)
            .await
            .err(),
        edge.fetch(&anonymous, &whole_history()).await.err(),
        Subscriber::open(edge, anonymous, "news").await.err(),
    ];
    for refusal in refusals {
        assert_eq!(refusal.unwrap().code, Code::Unauthenticated);
    }
    fixture.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_hold_ends_sessions_and_refuses_all_but_administrators() {
    let mut config = EdgeConfig::default();
    config.auth.open = false;
    config.auth.anonymous.subscribe = vec!["news".parse().unwrap()];
    config.auth.anonymous.publish = config.auth.anonymous.subscribe.clone();
    let fixture = Fixture::open(config).await;
    let edge = &fixture.edge;
    let anna = edge.authenticate(None, Client::default()).await.unwrap();
    let mut subscriber = Subscriber::open(edge, anna.clone(), "news").await.unwrap();

    fixture.hold();
    fixture.sleep_secs(2).await;
    assert_eq!(subscriber.next_line().await, "disconnect not_ready");
    let refusals = [
        edge.publish(&anna, draft("news", "x"), TIMEOUT).await.err(),
        edge.fetch(&anna, &whole_history()).await.err(),
        Subscriber::open(edge, anna.clone(), "news").await.err(),
        edge.access().check_reusable(&anna).err(),
    ];
    for refusal in refusals {
        assert_eq!(refusal.unwrap().code, Code::NotReady);
    }
    let mut operator = anna;
    Arc::make_mut(&mut operator.rights.grants).admin = true;
    let published = edge.publish(&operator, draft("news", "x"), TIMEOUT);
    published.await.unwrap();
    drop(subscriber);
    fixture.close().await;
}
