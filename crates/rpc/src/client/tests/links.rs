//! Tests for links and reads between nodes.

use fanfare_core::testing::resume_request;

use super::*;

#[tokio::test(start_paused = true)]
async fn a_publish_link_keeps_its_order_and_responds_after_the_half_close() {
    let pair = pair();
    let (drafts, mut responses) = pair.publish();
    let sending = async {
        for seq in 0..2_000 {
            drafts.send(request(seq, 0)).await.unwrap();
        }
        drop(drafts);
    };
    let receiving = async {
        for seq in 0..2_000 {
            let response = responses.next().await.unwrap();
            let verdict = Verdict::Placed(receipt(&request(seq, 0).draft, seq + 1));
            assert_eq!(response, PublishReply { seq, verdict });
        }
        assert_eq!(responses.next().await, None);
    };
    tokio::join!(sending, receiving);
}

#[tokio::test(start_paused = true)]
async fn redirects_and_refusals_arrive_unchanged() {
    let pair = pair();
    let (drafts, mut responses) = pair.publish();
    let refusal = Refusal::for_publish(Code::StorageFull, "no room");
    for (shard, verdict) in [
        (1, Verdict::Reroute(redirect(3))),
        (2, Verdict::Refused(refusal)),
    ] {
        drafts.send(request(1, shard)).await.unwrap();
        assert_eq!(responses.next().await.unwrap().verdict, verdict);
    }
}

#[tokio::test(start_paused = true)]
async fn a_link_that_cannot_connect_takes_no_draft() {
    let pair = pair();
    assert_no_draft_is_taken(&*pair.peer(3), 3).await;
}

#[tokio::test(start_paused = true)]
async fn a_sent_draft_without_a_response_is_unknown_when_the_link_ends() {
    let pair = pair();
    let (drafts, mut responses) = pair.publish();
    drafts.send(request(1, 99)).await.unwrap();
    drafts.send(request(2, 0)).await.unwrap();
    assert_eq!(responses.next().await.unwrap().seq, 2);
    drop(drafts);
    assert_eq!(responses.next().await, None);
}

#[tokio::test(start_paused = true)]
async fn a_delivery_link_carries_runs_and_names_the_edge() {
    let pair = pair();
    let (messages, rx) = mpsc::channel(16);
    let mut words = each(pair.peer(2).deliver(NodeId(1), rx));
    let attach = |id| Attach {
        id: AttachId(id),
        shard: ShardId(0),
        topic: "news".parse().unwrap(),
        after: Some(Position::new(7, 0)),
    };
    messages
        .send(EdgeMessage::Attach(vec![attach(1), attach(2)]))
        .await
        .unwrap();
    for id in [1, 2] {
        let run = Run {
            after: Position::new(7, 0),
            messages: (1..=3).map(message).collect(),
        };
        let expected = LeaderMessage::Run(AttachId(id), run, Duration::from_micros(id));
        assert_eq!(words.next().await, Some(expected));
    }
    assert_eq!(*pair.script.edges.lock(), BTreeSet::from([NodeId(1)]));
    drop(messages);
    assert_eq!(words.next().await, None);
}

#[tokio::test(start_paused = true)]
async fn reads_return_one_result_per_request() {
    let pair = pair();
    let peer = pair.peer(2);
    let request = resume_request("news", Since::Latest);
    let responses = peer
        .resume_from(ShardId(0), vec![request.clone(), request.clone()], 0)
        .await;
    assert_eq!(responses, [Ok(resumed(0)), Ok(resumed(1))]);
    let page = PageRequest {
        shard: ShardId(0),
        topic: "news".parse().unwrap(),
        after: Position::new(7, 3),
        limit: 10,
        bytes: 1_000,
        leader: false,
    };
    assert_eq!(
        peer.page(page).await.unwrap().messages,
        [message(4), message(5)]
    );
    let state = StateRequest::new("news".parse().unwrap());
    assert_eq!(peer.state(ShardId(0), state).await, Ok(large_state()));
    assert_eq!(peer.leader(ShardId(3)).await.leader, Some(NodeId(3)));
    let get = TopicCommand::Get {
        name: "news".parse().unwrap(),
    };
    let exists = Refusal::new(Code::TopicExists, "with other rules");
    assert_eq!(
        peer.topics(ShardId(0), get).await,
        Err(ReadError::Refused(exists))
    );
}

#[tokio::test(start_paused = true)]
async fn a_slow_resume_stays_open_for_as_long_as_an_edge_waits() {
    let pair = pair();
    let request = resume_request("news", Since::Latest);
    let slow = pair.peer(2).resume_from(ShardId(99), vec![request], 0);
    let ended = tokio::time::timeout(Duration::from_secs(5), slow).await;
    assert!(ended.is_err(), "the edge would repeat the call: {ended:?}");
}

#[tokio::test(start_paused = true)]
async fn a_call_to_a_hung_node_times_out_at_the_deadline() {
    let pair = pair();
    let peer = pair.peer(2);
    let request = resume_request("news", Since::Latest);
    let responses = peer.resume_from(ShardId(99), vec![request], 50).await;
    assert_eq!(responses, [Err(ReadError::Reroute(Redirect::default()))]);
    let delete = TopicCommand::Delete {
        name: "news".parse().unwrap(),
        epoch: None,
    };
    let Err(ReadError::Refused(refusal)) = peer.topics(ShardId(99), delete).await else {
        panic!("a change without a response must not be reported as failed");
    };
    assert_eq!(refusal.code, Code::OutcomeUnknown);
}

#[tokio::test(start_paused = true)]
async fn the_local_peer_needs_no_connection_and_removed_nodes_have_no_peer() {
    let pair = pair();
    let redirect = pair.peer(1).leader(ShardId(6)).await;
    assert_eq!(redirect.leader, Some(NodeId(6)));
    assert!(pair.clients.peer(NodeId(8)).is_none());
    let mut later = view(&[(1, nowhere()), (2, pair.served.address.clone())]);
    later.nodes.get_mut(&NodeId(2)).unwrap().state = NodeState::Gone;
    pair.caller.view.send(Arc::new(later)).unwrap();
    assert!(pair.clients.peer(NodeId(2)).is_none());
}

#[tokio::test(start_paused = true)]
async fn a_link_that_a_node_never_opens_ends_and_no_draft_was_taken() {
    let (_listener, address) = silent();
    let pair = pair();
    let there = view(&[(1, nowhere()), (2, address)]);
    pair.caller.view.send(Arc::new(there)).unwrap();
    let peer = pair.peer(2);
    let (_messages, rx) = mpsc::channel(16);
    let mut words = peer.deliver(NodeId(1), rx);
    assert_no_draft_is_taken(&*peer, 1).await;
    assert_eq!(words.next().await, None);
}

#[tokio::test(start_paused = true)]
async fn a_publish_link_ends_when_its_receiver_is_dropped() {
    let pair = pair();
    let (drafts, mut responses) = pair.publish();
    drafts.send(request(1, 0)).await.unwrap();
    assert_eq!(responses.next().await.unwrap().seq, 1);
    // Shard 99 never responds.
    drafts.send(request(2, 99)).await.unwrap();
    drop(responses);
    drafts.closed().await;
}
