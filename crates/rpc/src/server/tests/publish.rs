//! Tests for the `Publisher` service.

use pb::publisher_client::PublisherClient;

use super::*;

fn draft(name: &str) -> pb::Draft {
    pb::Draft {
        topic: name.to_owned(),
        payload: Bytes::from_static(b"hi"),
        content_type: "text/plain".to_owned(),
        ..Default::default()
    }
}

async fn publish(public: &Public, draft: pb::Draft) -> Result<pb::Receipt, tonic::Status> {
    let mut client = PublisherClient::new(public.channel.clone());
    let response = client
        .publish(pb::PublishRequest { draft: Some(draft) })
        .await?;
    Ok(response.into_inner().receipt.unwrap())
}

#[tokio::test(start_paused = true)]
async fn a_placed_draft_gets_a_receipt() {
    let public = public().await;
    let keyed = pb::Draft {
        key: Bytes::from_static(b"b8"),
        ..draft("news")
    };
    let receipt = publish(&public, keyed).await.unwrap();
    assert_eq!(receipt.position, at(44));
    assert_eq!(receipt.class(), pb::Class::Durable);
    assert_eq!(receipt.reached(), pb::Reached::Durable);
    assert_eq!(
        receipt.dedup,
        Some(pb::Dedup {
            remaining_ms: 120_000
        })
    );
    assert_eq!(publish(&public, draft("news")).await.unwrap().dedup, None);
}

#[tokio::test(start_paused = true)]
async fn the_service_receives_the_caller_and_the_deadline() {
    let public = public().await;
    let mut client = PublisherClient::new(public.channel.clone());
    let mut call = tonic::Request::new(pb::PublishRequest {
        draft: Some(draft("news")),
    });
    call.metadata_mut()
        .insert("authorization", "Bearer eyJ".parse().unwrap());
    call.set_timeout(Duration::from_secs(2));
    client.publish(call).await.unwrap();
    let callers = public.script.callers.lock();
    assert_eq!(callers[0].authorization.as_deref(), Some("Bearer eyJ"));
    assert_eq!(callers[0].request_id, "r-7");
    assert!(!format!("{:?}", callers[0]).contains("eyJ"));
    assert_eq!(*public.script.withins.lock(), [Duration::from_secs(2)]);
}

#[tokio::test(start_paused = true)]
async fn a_refusal_has_its_code_outcome_and_retry_delay() {
    let public = public().await;
    let status = publish(&public, draft("full")).await.unwrap_err();
    assert_eq!(status.code(), tonic::Code::ResourceExhausted);
    let refusal = Refusal::for_publish(Code::StorageFull, "the disk is full");
    assert_eq!(
        refusal_in(&status),
        refusal.topic(topic("full")).retry_after(1_500)
    );
}

#[tokio::test(start_paused = true)]
async fn bad_drafts_are_refused_by_their_field() {
    let public = public().await;
    let bad = |change: fn(&mut pb::Draft)| {
        let mut draft = draft("news");
        change(&mut draft);
        draft
    };
    let tag = |key: &str, value: &str| [(key.to_owned(), value.to_owned())].into();
    let invalid = Code::InvalidArgument;
    let mut tagged = draft("news");
    tagged.tags = tag("UPPER", "x");
    let cases = [
        (
            bad(|d| d.topic = "a..b".to_owned()),
            Code::InvalidTopic,
            "draft.topic",
        ),
        (bad(|d| d.topic.clear()), Code::InvalidTopic, "draft.topic"),
        (
            bad(|d| d.payload = Bytes::from(vec![0; 1_001])),
            Code::PayloadTooLarge,
            "draft.payload",
        ),
        (
            bad(|d| d.content_type = "text".to_owned()),
            invalid,
            "draft.content_type",
        ),
        (bad(|d| d.event = "open".to_owned()), invalid, "draft.event"),
        (tagged, invalid, "draft.tags"),
        (
            bad(|d| d.key = Bytes::from(vec![0; 129])),
            invalid,
            "draft.key",
        ),
        (bad(|d| d.key_age_ms = 1), invalid, "draft.key_age_ms"),
        (bad(|d| d.ack = 9), invalid, "draft.ack"),
        (
            bad(|d| {
                d.expect = Some(pb::Position {
                    epoch: 0,
                    offset: 1,
                })
            }),
            invalid,
            "draft.expect",
        ),
    ];
    for (draft, code, field) in cases {
        let status = publish(&public, draft).await.unwrap_err();
        assert_invalid(&status, field, (code, Outcome::NotPlaced));
    }
    let mut client = PublisherClient::new(public.channel.clone());
    let empty = client.publish(pb::PublishRequest { draft: None });
    assert_eq!(bad_field(empty).await, "draft");
}

#[tokio::test(start_paused = true)]
async fn the_expectation_of_an_empty_topic_passes() {
    let public = public().await;
    let first = pb::Draft {
        expect: Some(pb::Position::default()),
        ..draft("news")
    };
    publish(&public, first).await.unwrap();
    let limit = pb::Draft {
        payload: Bytes::from(vec![0; 1_000]),
        ..draft("news")
    };
    publish(&public, limit).await.unwrap();
}

fn sent(id: u64, draft: pb::Draft) -> pb::PublishStreamRequest {
    pb::PublishStreamRequest {
        id,
        draft: Some(draft),
        timeout_ms: 0,
        in_order: false,
    }
}

/// Opens a publish stream to a new server.
async fn open() -> (
    Public,
    mpsc::Sender<pb::PublishStreamRequest>,
    tonic::Streaming<pb::PublishStreamResponse>,
) {
    let public = public().await;
    let (drafts, rx) = mpsc::channel(16);
    let mut client = PublisherClient::new(public.channel.clone());
    let responses = ok(client.publish_stream(ReceiverStream::new(rx))).await;
    (public, drafts, responses)
}

#[tokio::test(start_paused = true)]
async fn a_stream_responds_in_order_and_after_the_half_close() {
    assert_all_are_placed("news", 3_000).await;
}

#[tokio::test(start_paused = true)]
async fn reading_stops_while_too_much_is_pending() {
    assert_all_are_placed("hoard", 2 * MAX_STREAM_DRAFTS as u64).await;
}

/// Sends `count` drafts on one stream and half-closes it, and expects their receipts in order.
async fn assert_all_are_placed(name: &str, count: u64) {
    let (_public, drafts, mut responses) = open().await;
    let sending = async {
        for id in 0..count {
            drafts.send(sent(id, draft(name))).await.unwrap();
        }
        drop(drafts);
    };
    let receiving = async {
        for id in 0..count {
            let response = responses.message().await.unwrap().unwrap();
            assert_eq!(response.id, id);
            assert!(matches!(
                response.result,
                Some(pb::publish_stream_response::Result::Receipt(_))
            ));
        }
        assert_eq!(responses.message().await.unwrap(), None);
    };
    tokio::join!(sending, receiving);
}

#[tokio::test(start_paused = true)]
async fn an_invalid_draft_fails_alone_and_gets_its_response_in_order() {
    let (public, drafts, mut responses) = open().await;
    let bad = |name: &str| pb::Draft {
        event: "open".to_owned(),
        ..draft(name)
    };
    drafts.send(sent(1, draft("slow"))).await.unwrap();
    drafts.send(sent(2, bad("slow"))).await.unwrap();
    drafts.send(sent(3, bad("other"))).await.unwrap();
    // This draft is for another topic, so it does not wait.
    assert_eq!(responses.message().await.unwrap().unwrap().id, 3);
    public.script.go.notify_one();
    let first = responses.message().await.unwrap().unwrap();
    assert_eq!(first.id, 1);
    let second = responses.message().await.unwrap().unwrap();
    assert_eq!(second.id, 2);
    let Some(pb::publish_stream_response::Result::Error(error)) = second.result else {
        panic!("a bad draft was placed");
    };
    let refusal = parse_refusal(&error.get_error_details(), &error.message).unwrap();
    assert_eq!(refusal.field.as_deref(), Some("draft.event"));
    assert_eq!(refusal.outcome, Outcome::NotPlaced);
    let late = pb::PublishStreamRequest {
        timeout_ms: 30_001,
        ..sent(4, draft("news"))
    };
    drafts.send(late).await.unwrap();
    assert!(matches!(
        responses.message().await.unwrap().unwrap().result,
        Some(pb::publish_stream_response::Result::Error(_))
    ));
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_the_edge_ends_leaves_the_rest_unknown() {
    let (_public, drafts, mut responses) = open().await;
    drafts.send(sent(1, draft("crash"))).await.unwrap();
    let status = responses.message().await.unwrap_err();
    assert_eq!(status.code(), tonic::Code::Unavailable);
    assert_eq!(
        parse_refusal(&status.get_error_details(), status.message()),
        None
    );
}

#[tokio::test(start_paused = true)]
async fn a_stream_with_bad_credentials_is_refused_as_a_whole() {
    let public = public().await;
    let (_drafts, rx) = mpsc::channel(8);
    let mut call = tonic::Request::new(ReceiverStream::new(rx));
    call.metadata_mut()
        .insert("authorization", "Bearer bad".parse().unwrap());
    let mut client = PublisherClient::new(public.channel.clone());
    let status = client.publish_stream(call).await.unwrap_err();
    assert_eq!(status.code(), tonic::Code::Unauthenticated);
    assert_eq!(refusal_in(&status).code, Code::Unauthenticated);
}
