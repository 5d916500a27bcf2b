//! Applications construct and destructure these structs field by field. If this file does not
//! compile, neither do they. Add a new field only to a `#[non_exhaustive]` struct, such as
//! `Survey`, `TopicRow` or `SessionInfo`, or to a new struct.

use std::collections::BTreeMap;
use std::time::Duration;

use fanfare_client::{
    Addresses, Attached, Generation, NodeCounts, NodeId, NodeOverview, NodeState, Overview,
    Position, PublishOptions, PublishTimeouts, ReceivedGap, ReplicaId, ReplicaOverview, RuleLayer,
    SessionRow, SessionTopic, SessionsAsked, SessionsPage, SessionsWish, ShardOverview, Since,
    StoreState, SubscribeOptions, Term, Toll, TopicEnd, TopicInfo, Transport, Via, Whom,
};

const AGE: Duration = Duration::from_secs(5);

#[test]
fn a_cluster_is_built_and_taken_apart() {
    let replica = ReplicaOverview {
        id: ReplicaId(4),
        node: NodeId(2),
        behind: Some(7),
        votes: Some(true),
    };
    let node = NodeOverview {
        id: NodeId(2),
        name: "n2".to_owned(),
        generation: Generation(3),
        state: Some(NodeState::Active),
        addresses: Addresses {
            peer: "n2:7070".to_owned(),
            edge: "n2:8080".to_owned(),
            grpc: "n2:9090".to_owned(),
            ops: "127.0.0.1:9100".to_owned(),
        },
        store: Some(StoreState::ReadWrite),
        departing: false,
        heir: None,
        alive: true,
        meta_voter: true,
        full: false,
        slow_disk: false,
        data_gone: false,
        version: "0.1.0".to_owned(),
        level: 6,
        clock_ahead_ms: None,
    };
    let overview = Overview {
        version: 12,
        nodes: vec![node],
        shards: vec![ShardOverview {
            leader: Some(NodeId(2)),
            term: Term(9),
            replicas: vec![replica],
            leaving: Vec::new(),
        }],
    };
    let Overview {
        version: 12,
        nodes,
        shards,
    } = overview
    else {
        panic!("another view")
    };
    let [ShardOverview { replicas, .. }] = &shards[..] else {
        panic!("{shards:?}")
    };
    let ReplicaOverview {
        id: _,
        node,
        behind,
        votes,
    } = replicas[0];
    assert_eq!((node, behind, votes), (nodes[0].id, Some(7), Some(true)));
}

#[test]
fn sessions_and_topics_are_built() {
    let topic = SessionTopic {
        topic: "news".parse().unwrap(),
        position: Position::new(7, 42),
        lag: Some(3),
    };
    let row = SessionRow {
        session: "s-2-1f".to_owned(),
        node: NodeId(2),
        transport: "ws".to_owned(),
        subject: None,
        topics: vec![topic],
        topic_count: 1,
        lag: 3,
        waiting_bytes: 0,
        delivered: 42,
        age: AGE,
    };
    let page: SessionsPage = SessionsPage {
        sessions: vec![row],
        next: None,
    };
    let wanted = SessionsWish {
        after: None,
        limit: 10,
        subject: None,
        topic: Some("news".parse().unwrap()),
    };
    let asked = SessionsAsked {
        after: None,
        limit: 10,
        whom: Whom::default(),
    };
    assert_ne!(SessionsAsked::from(wanted), asked);
    let info = TopicInfo {
        name: page.sessions[0].topics[0].topic.clone(),
        class: fanfare_client::Class::Durable,
        epoch: fanfare_client::Epoch(7),
        start: Position::new(7, 1),
        head: Position::new(7, 42),
        bytes: 0,
        rules: fanfare_client::Rules {
            class: fanfare_client::Class::Durable,
            retain_count: 1,
            retain_bytes: 1,
            retain_age: AGE,
            slow: fanfare_client::Slow::CatchUp,
            slow_lag: 1,
            dedup_age: AGE,
            html: fanfare_client::Html::Escape,
        },
    };
    assert_eq!(info.name.as_str(), "news");
    let none = RuleLayer {
        class: None,
        retain_count: None,
        retain_bytes: None,
        retain_age: None,
        slow: None,
        slow_lag: None,
        dedup_age: None,
        html: None,
    };
    assert_eq!(none, RuleLayer::default());
    let toll = Toll {
        topics: 0,
        others: 0,
        losing: 0,
        messages: 0,
    };
    assert_eq!(toll, Toll::default());
    let counts = NodeCounts {
        node: NodeId(2),
        at: AGE,
        values: BTreeMap::new(),
    };
    assert!(counts.values.is_empty());
}

#[test]
fn options_are_built_field_by_field() {
    let publish = PublishOptions {
        via: Via::Grpc,
        in_flight: 256,
        patience: PublishTimeouts {
            unknown: AGE,
            refused: AGE,
            sending: AGE,
        },
        keys: true,
    };
    assert!(publish.keys);
    let subscribe = SubscribeOptions {
        topics: vec!["news".parse().unwrap()],
        from: Since::Latest,
        progress: fanfare_client::Progress::default(),
        transports: vec![Transport::Ws],
        heartbeat: AGE,
        poll_every: AGE,
        first_contact: None,
        repeats: false,
    };
    assert_eq!(subscribe.topics.len(), 1);
}

/// Destructures the structs in a subscriber's events.
#[test]
fn events_are_taken_apart() {
    let name = |Attached {
                    topic,
                    answer: _,
                    from: _,
                    head: _,
                }: Attached| topic;
    let missed = |ReceivedGap {
                      topic: _,
                      reason: _,
                      from: _,
                      to: _,
                      missed,
                  }: ReceivedGap| missed;
    let detail = |TopicEnd {
                      topic: _,
                      code: _,
                      detail,
                  }: TopicEnd| detail;
    let topic: fanfare_client::TopicName = "news".parse().unwrap();
    let (at, head) = (Position::new(7, 1), Position::new(7, 42));
    let attached = Attached {
        topic: topic.clone(),
        answer: fanfare_client::Named::Known(fanfare_client::AnswerKind::Latest),
        from: None,
        head,
    };
    assert_eq!(name(attached), topic);
    let gap = ReceivedGap {
        topic: topic.clone(),
        reason: fanfare_client::Reason::DataLoss,
        from: at,
        to: head,
        missed: Some(41),
    };
    assert_eq!(missed(gap), Some(41));
    let end = TopicEnd {
        topic,
        code: None,
        detail: "over".to_owned(),
    };
    assert_eq!(detail(end), "over");
}
