//! Tests of gRPC publish streams: order within a topic, independence of topics, and refusals.

use fanfare_core::code::Code;
use fanfare_core::testing::draft;
use fanfare_edge::testing::LeaderBehavior;

use super::*;
use crate::testing::Fixture;

/// Sends the drafts on one stream, numbered from 0, and returns their results up to its end.
async fn stream(
    fixture: &Fixture,
    drafts: impl IntoIterator<Item = Draft>,
) -> Vec<(u64, Result<(), Code>)> {
    let (client, receiver) = mpsc::channel(64);
    let call = fixture.grpc.publish_stream(Caller::default(), receiver);
    let mut responses = call.await.unwrap();
    for (seq, draft) in (0..).zip(drafts) {
        let draft = StreamDraft {
            seq,
            draft,
            within: Duration::from_secs(5),
            in_order: false,
        };
        client.send(draft).await.unwrap();
    }
    drop(client);
    let mut results = Vec::new();
    while let Some(response) = responses.recv().await {
        let StreamReply { seq, result } = response.unwrap();
        results.push((seq, result.map(drop).map_err(|refusal| refusal.code)));
    }
    results
}

#[tokio::test(start_paused = true)]
async fn responses_keep_topic_order_and_the_stream_ends_after_the_last() {
    let fixture = Fixture::start().await;
    let drafts = (0..40).map(|seq| draft(["news", "chat"][seq % 2], seq.to_string()));
    let results = stream(&fixture, drafts).await;
    assert_eq!(results.len(), 40);
    assert!(results.iter().all(|(_, result)| result.is_ok()));
    for parity in [0, 1] {
        let all = results.iter().map(|(seq, _)| seq);
        assert!(all.filter(|seq| *seq % 2 == parity).is_sorted());
    }
    let even: Vec<String> = (0..40).step_by(2).map(|seq| seq.to_string()).collect();
    assert_eq!(fixture.cluster.placed("news"), even);
}

#[tokio::test(start_paused = true)]
async fn a_refused_draft_fails_alone_and_keeps_its_order() {
    let fixture = Fixture::start().await;
    let bad = fanfare_edge::testing::draft("news", "application/json", "{oops");
    let results = stream(&fixture, [draft("news", "a"), bad, draft("news", "b")]).await;
    let expected = [(0, Ok(())), (1, Err(Code::InvalidPayload)), (2, Ok(()))];
    assert_eq!(results, expected);
}

#[tokio::test(start_paused = true)]
async fn a_single_publish_keeps_the_callers_deadline() {
    let fixture = Fixture::start().await;
    fixture.cluster.set_behavior(LeaderBehavior::Ignore);
    let start = fixture.now();
    let within = Duration::from_secs(2);
    let call = fixture
        .grpc
        .publish(Caller::default(), draft("news", "x"), within);
    assert_eq!(call.await.unwrap_err().code, Code::OutcomeUnknown);
    assert_eq!(fixture.now() - start, within);
}

#[tokio::test(start_paused = true)]
async fn a_credential_that_cannot_be_checked_is_refused() {
    let fixture = Fixture::start().await;
    let caller = || Caller {
        authorization: Some("Bearer eyJ".to_owned()),
        ..Caller::default()
    };
    let call = fixture
        .grpc
        .publish(caller(), draft("news", "x"), Duration::from_secs(5));
    let refusal = call.await.unwrap_err();
    assert_eq!(refusal.code, Code::Unauthenticated);
    assert_eq!(refusal.outcome, fanfare_core::code::Outcome::NotPlaced);
    let (_client, drafts) = mpsc::channel(1);
    let stream = fixture.grpc.publish_stream(caller(), drafts);
    assert_eq!(stream.await.unwrap_err().code, Code::Unauthenticated);
}

#[tokio::test(start_paused = true)]
async fn an_anonymous_client_without_publish_rights_gets_no_stream() {
    let open = async |publish: &[&str]| {
        let fixture = Fixture::with(|config| {
            let auth = &mut config.edge.auth;
            auth.open = false;
            auth.anonymous.subscribe.push("public.>".parse().unwrap());
            auth.anonymous.publish = publish.iter().map(|one| one.parse().unwrap()).collect();
        })
        .await;
        let (_client, drafts) = mpsc::channel(1);
        let stream = fixture.grpc.publish_stream(Caller::default(), drafts).await;
        stream.map(drop).map_err(|refusal| refusal.code)
    };
    assert_eq!(open(&[]).await, Err(Code::Unauthenticated));
    assert_eq!(open(&["votes.*"]).await, Ok(()));
}
