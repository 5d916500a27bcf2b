//! Tests the public services through this crate's own client.

use fanfare_core::testing::{keyed, retain};

use super::*;
use crate::public::Start;
use crate::received::{CallError, GrpcAnswer, GrpcEvent, GrpcItem, GrpcReason};
use crate::testing::nowhere;

fn draft(to: &str) -> Draft {
    keyed(to, "m1", "k")
}

fn sent(seq: u64, to: &str) -> StreamDraft {
    StreamDraft {
        seq,
        draft: draft(to),
        within: Duration::from_secs(5),
        in_order: false,
    }
}

fn request(to: &str) -> SubscribeRequest {
    let start = Start {
        topic: topic(to),
        since: None,
        min_position: None,
    };
    SubscribeRequest {
        topics: vec![start],
        ..SubscribeRequest::default()
    }
}

#[tokio::test(start_paused = true)]
async fn a_draft_is_acked_or_refused_with_all_details() {
    let public = public().await;
    let client = public.client().authorized("Bearer x").unwrap();
    let within = Duration::from_secs(2);
    let receipt = client.publish(draft("news"), within).await.unwrap();
    assert_eq!(receipt, place(&draft("news")).unwrap());
    let refused = client.publish(draft("full"), within).await.unwrap_err();
    assert_eq!(
        refused,
        CallError::Refused(place(&draft("full")).unwrap_err())
    );
    let callers = public.script.callers.lock();
    assert_eq!(callers[0].authorization.as_deref(), Some("Bearer x"));
}

#[tokio::test(start_paused = true)]
async fn a_refused_connection_means_nothing_was_sent() {
    let client = client(&nowhere());
    let failed = client
        .publish(draft("news"), Duration::from_secs(2))
        .await
        .unwrap_err();
    assert!(matches!(failed, CallError::NotSent(_)), "{failed}");
}

#[tokio::test(start_paused = true)]
async fn a_stream_responds_to_many_drafts_and_then_ends_in_order() {
    let public = public().await;
    let client = public.client();
    let (drafts, rx) = mpsc::channel(8);
    let mut responses = client.publish_stream(rx).await.unwrap();
    let rows = [(3, "news"), (4, "full"), (9, "news")];
    for (seq, to) in rows {
        drafts.send(sent(seq, to)).await.unwrap();
    }
    drop(drafts);
    let mut got = Vec::new();
    while let Some((seq, result)) = responses.next().await.unwrap() {
        got.push((seq, result));
    }
    got.sort_by_key(|row| row.0);
    let expected = |(seq, to)| (seq, place(&draft(to)).map_err(CallError::Refused));
    assert_eq!(got, rows.map(expected));
}

#[tokio::test(start_paused = true)]
async fn a_broken_stream_is_distinguished_from_a_finished_one() {
    let public = public().await;
    let client = public.client();
    let (drafts, rx) = mpsc::channel(8);
    let mut responses = client.publish_stream(rx).await.unwrap();
    drafts.send(sent(1, "crash")).await.unwrap();
    assert!(matches!(
        responses.next().await,
        Err(CallError::NoAnswer(_))
    ));
}

#[tokio::test(start_paused = true)]
async fn a_session_delivers_its_events_in_order() {
    let public = public().await;
    let client = public.client();
    let mut events = client
        .subscribe(request("news"), Some(String::new()))
        .await
        .unwrap();
    let mut received = Vec::new();
    while let Ok(Some(event)) = events.next().await {
        received.push(event);
    }
    assert!(matches!(&received[0], GrpcEvent::Subscribed(s)
        if s.answer == Some(GrpcAnswer::Gap) && s.cursor.as_deref() == Some("C2")));
    assert!(
        matches!(&received[1], GrpcEvent::Items { items, cursor: None }
        if matches!(&items[0], GrpcItem::Gap(response)
            if response.reason == GrpcReason::Known(gap().reason) && response.to == gap().to))
    );
    let GrpcEvent::Items { items, cursor } = &received[3] else {
        panic!("no items")
    };
    assert_eq!(
        items[0],
        GrpcItem::Message(topic("news"), (*message(10)).clone())
    );
    assert_eq!((items.len(), cursor.as_deref()), (3, Some("C12")));
    assert_eq!(received[4], GrpcEvent::Heartbeat);
    assert!(matches!(&received[5], GrpcEvent::Disconnect(end)
        if end.known() == Some(Code::Draining) && end.retry_after_ms == Some(400)));
    let refused = client.subscribe(request("vault"), None).await.unwrap_err();
    assert!(matches!(refused, CallError::Refused(r) if r.code == Code::Forbidden));
}

#[tokio::test(start_paused = true)]
async fn the_admin_client_decodes_the_responses() {
    let public = public().await;
    let client = public.client();
    let news = topic("news");
    assert_eq!(client.topic(&news).await.unwrap(), info(&news));
    let rules = retain(5);
    let created = client.create(&news, rules.clone()).await.unwrap();
    assert_eq!(created.info.rules.retain_count, 5);
    let mut shards = crate::topics::ListedShards::default();
    shards.skip.push(fanfare_types::id::ShardId(3));
    let list = async |token| client.list(None, 2, token, &shards).await.unwrap();
    let page = list(String::new()).await;
    let rest = list(page.next_page_token.unwrap()).await;
    assert_eq!((page.topics.len(), &page.missing_shards), (2, &shards.skip));
    assert_eq!((rest.topics.len(), rest.next_page_token), (1, None));
    let pattern: TopicPattern = "chat.>".parse().unwrap();
    let rules = PatternRules::new(rules, Some(Duration::from_secs(604_800)));
    client.put_rule(&pattern, rules.clone()).await.unwrap();
    let dry_run = RuleOptions::default().dry_run();
    for (new, options, dropped) in [
        (Some(&rules), dry_run, Dropped::Messages(1)),
        (Some(&rules), dry_run.may_drop(false), Dropped::Nothing),
        (None, dry_run, Dropped::Uncountable),
    ] {
        let result = client.change_rule(&pattern, new, options).await;
        assert_eq!(result.unwrap(), dropped);
    }
    assert_eq!(client.rules().await.unwrap(), [(pattern, rules)]);
    let overview = client.overview().await.unwrap();
    assert_eq!(overview.nodes[0].name, "n1");
    assert_eq!(overview.shards[0].replicas[1].behind, Some(3));
    let response = client.survey().await.unwrap().readiness;
    let full = Some("the disk is full: messages are refused".to_owned());
    assert_eq!(response, [(NodeId(1), full)].into());
    let mut watch = client.watch_overview().await.unwrap();
    assert_eq!(watch.next().await.unwrap(), Some(overview));
    assert_eq!(
        client.sample(&[news]).await.unwrap()[0].head,
        Position::new(7, 12)
    );
}

#[tokio::test(start_paused = true)]
async fn the_client_requests_a_repair_and_decodes_its_findings() {
    let public = public().await;
    let client = public.client();
    let request = RepairRequest {
        shard: None,
        accept_data_loss: true,
        lost: vec!["n2".to_owned()],
    };
    let response = client.repair(request).await.unwrap();
    let (node, replica) = (NodeId(1), ReplicaId(4));
    assert_eq!(response.findings.verdict, Verdict::Ready { node, replica });
    assert_eq!(response.findings.silent, [NodeId(2)]);
    assert_eq!(response.findings.copies[0].1.last.unwrap().index, 80);
    assert!(response.done);
}

#[tokio::test(start_paused = true)]
async fn a_trim_needs_its_position() {
    let public = public().await;
    let result = public
        .client()
        .trim(&topic("news"), Position::new(7, 9))
        .await;
    assert!(result.is_ok(), "{result:?}");
    let mut topics = pb::topic_admin_client::TopicAdminClient::new(public.channel.clone());
    let request = pb::TrimRequest {
        topic: "news".to_owned(),
        through: None,
    };
    assert_eq!(bad_field(topics.trim(request)).await, "through");
}
