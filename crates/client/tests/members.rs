//! Applications construct and destructure these structs field by field. If this file does not
//! compile, neither do they. Add a new field only to a `#[non_exhaustive]` struct, such as
//! `Survey`, `TopicRow` or `SessionInfo`, or to a new struct.

use std::collections::BTreeMap;
use std::time::Duration;

use fanfare_client::*;

/// Asserts that each struct can be built from exactly these fields, with these types.
macro_rules! assert_fields {
    ($($name:ident { $($field:ident: $type:ty),+ $(,)? })+) => {
        $(const _: fn($($type),+) -> $name = |$($field),+| $name { $($field),+ };)+
    };
}

// The cluster.
assert_fields! {
    Overview { version: u64, nodes: Vec<NodeOverview>, shards: Vec<ShardOverview> }
    NodeOverview {
        id: NodeId, name: String, generation: Generation, state: Option<NodeState>,
        addresses: Addresses, store: Option<StoreState>, departing: bool, heir: Option<NodeId>,
        alive: bool, meta_voter: bool, full: bool, slow_disk: bool, data_gone: bool,
        version: String, level: u32, clock_ahead_ms: Option<i64>,
    }
    Addresses { peer: String, edge: String, grpc: String, ops: String }
    ShardOverview {
        leader: Option<NodeId>, term: Term, replicas: Vec<ReplicaOverview>,
        leaving: Vec<ReplicaOverview>,
    }
    ReplicaOverview { id: ReplicaId, node: NodeId, behind: Option<u64>, votes: Option<bool> }
    NodeCounts { node: NodeId, at: Duration, values: BTreeMap<String, u64> }
}

// Sessions.
assert_fields! {
    SessionsPage { sessions: Vec<SessionRow>, next: Option<u64> }
    SessionRow {
        session: String, node: NodeId, transport: String, subject: Option<String>,
        topics: Vec<SessionTopic>, topic_count: u32, lag: u64, waiting_bytes: u64, delivered: u64,
        age: Duration,
    }
    SessionTopic { topic: TopicName, position: Position, lag: Option<u64> }
    SessionsWish {
        after: Option<u64>, limit: usize, subject: Option<String>, topic: Option<TopicName>,
    }
    SessionsAsked { after: Option<u64>, limit: usize, whom: Whom }
}

// Topics and their rules.
assert_fields! {
    TopicInfo {
        name: TopicName, class: Class, epoch: Epoch, start: Position, head: Position, bytes: u64,
        rules: Rules,
    }
    Rules {
        class: Class, retain_count: u64, retain_bytes: u64, retain_age: Duration, slow: Slow,
        slow_lag: u64, dedup_age: Duration, html: Html,
    }
    RuleLayer {
        class: Option<Class>, retain_count: Option<u64>, retain_bytes: Option<u64>,
        retain_age: Option<Duration>, slow: Option<Slow>, slow_lag: Option<u64>,
        dedup_age: Option<Duration>, html: Option<Html>,
    }
    Toll { topics: u64, others: u64, losing: u64, messages: u64 }
}

// The options of publishers and subscribers, and the events of subscribers.
assert_fields! {
    PublishOptions { via: Via, in_flight: usize, patience: PublishTimeouts, keys: bool }
    PublishTimeouts { unknown: Duration, refused: Duration, sending: Duration }
    SubscribeOptions {
        topics: Vec<TopicName>, from: Since, progress: Progress, transports: Vec<Transport>,
        heartbeat: Duration, poll_every: Duration, first_contact: Option<Duration>, repeats: bool,
    }
    Attached { topic: TopicName, answer: Named<AnswerKind>, from: Option<Position>, head: Position }
    ReceivedGap {
        topic: TopicName, reason: Reason, from: Position, to: Position, missed: Option<u64>,
    }
    TopicEnd { topic: TopicName, code: Option<Named<Code>>, detail: String }
}

// Messages, and what a node responds to them.
assert_fields! {
    Draft {
        topic: TopicName, content: Content, key: Option<Key>, key_age_ms: u64, ack: Ack,
        expect: Option<Position>,
    }
    Meta { content_type: ContentType, event: Option<EventName>, tags: Tags }
    Problem {
        code: Named<Code>, outcome: Option<Named<Outcome>>, advice: Option<Named<Advice>>,
        detail: String, field: Option<String>, topic: Option<TopicName>, head: Option<Position>,
        retry_after_ms: Option<u64>, request_id: Option<String>,
    }
    StateRequest {
        topic: TopicName, name: Option<ValueName>, prefix: String, min_position: Option<Position>,
    }
}

#[test]
fn the_former_session_filter_keeps_its_topic() {
    let former = SessionsWish {
        after: None,
        limit: 10,
        subject: None,
        topic: Some("news".parse().unwrap()),
    };
    assert_eq!(SessionsAsked::from(former.clone()).whom.topic, former.topic);
}
