//! Tests of gRPC publish streams: order within a topic, independence of topics, and refusals.

use fanfare_core::code::Code;

use super::*;
use crate::testing::Fixture;
use fanfare_edge::config::EdgeConfig;
use fanfare_edge::testing::LeaderBehavior;

fn draft(topic: &str, text: &str) -> Draft {
    fanfare_edge::testing::draft(topic, "text/plain", text)
}

async fn opened(fixture: &Fixture) -> (mpsc::Sender<StreamDraft>, StreamAnswers) {
    let (client, drafts) = mpsc::channel(64);
    let stream = fixture.grpc.publish_stream(Caller::default(), drafts);
    (client, stream.await.unwrap())
}

async fn say(client: &mpsc::Sender<StreamDraft>, seq: u64, draft: Draft) {
    let within = Duration::from_secs(5);
    client
        .send(StreamDraft {
            seq,
            draft,
            within,
            in_order: false,
        })
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn responses_keep_topic_order_and_the_stream_ends_after_the_last() {
    let fixture = Fixture::start().await;
    let (client, mut answers) = opened(&fixture).await;
    for seq in 0..40 {
        let topic = if seq % 2 == 0 { "news" } else { "chat" };
        say(&client, seq, draft(topic, &seq.to_string())).await;
    }
    drop(client);
    let mut seen = Vec::new();
    while let Some(answer) = answers.recv().await {
        let StreamAnswer { seq, result } = answer.unwrap();
        assert!(result.is_ok());
        seen.push(seq);
    }
    assert_eq!(seen.len(), 40);
    for parity in [0, 1] {
        let of_topic: Vec<u64> = seen
            .iter()
            .copied()
            .filter(|seq| seq % 2 == parity)
            .collect();
        assert!(of_topic.is_sorted());
    }
    let even: Vec<String> = (0..40).step_by(2).map(|seq| seq.to_string()).collect();
    assert_eq!(fixture.cluster.placed("news"), even);
}

#[tokio::test(start_paused = true)]
async fn a_refused_draft_fails_alone_and_keeps_its_order() {
    let fixture = Fixture::start().await;
    let (client, mut answers) = opened(&fixture).await;
    let bad = fanfare_edge::testing::draft("news", "application/json", "{oops");
    say(&client, 1, draft("news", "a")).await;
    say(&client, 2, bad).await;
    say(&client, 3, draft("news", "b")).await;
    drop(client);
    let mut ends = Vec::new();
    while let Some(Ok(StreamAnswer { seq, result })) = answers.recv().await {
        ends.push((seq, result.map_err(|refusal| refusal.code).map(drop)));
    }
    assert_eq!(
        ends,
        [(1, Ok(())), (2, Err(Code::InvalidPayload)), (3, Ok(()))]
    );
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
        let mut config = EdgeConfig::default();
        let auth = &mut config.auth;
        auth.open = false;
        auth.anonymous.subscribe.push("public.>".parse().unwrap());
        auth.anonymous.publish = publish.iter().map(|one| one.parse().unwrap()).collect();
        let fixture = Fixture::open(config).await;
        let (_client, drafts) = mpsc::channel(1);
        let stream = fixture.grpc.publish_stream(Caller::default(), drafts).await;
        stream.map(drop).map_err(|refusal| refusal.code)
    };
    assert_eq!(open(&[]).await, Err(Code::Unauthenticated));
    assert_eq!(open(&["votes.*"]).await, Ok(()));
}
