//! Tests of when a shard is stranded, and which clients then move.

use super::*;

const A: ShardId = ShardId(0);
const B: ShardId = ShardId(1);

fn secs(count: u64) -> Duration {
    Duration::from_secs(count)
}

struct Edge {
    detector: OutageDetector,
    now: Duration,
    coverage: Coverage,
    silent: SilentShards,
}

impl Edge {
    /// Returns an edge that has served both shards for a minute, as other nodes have.
    fn healthy(election: Duration) -> Self {
        let mut edge = Self {
            detector: OutageDetector::new(election),
            now: Duration::ZERO,
            coverage: Coverage {
                here: [A, B].map(|shard| (shard, (Term(1), NodeId(1)))).into(),
                elsewhere: ServedElsewhere::Shards([A, B].into()),
            },
            silent: SilentShards::default(),
        };
        assert_eq!(edge.after(60), None);
        edge
    }

    fn without_leader_of_a() -> Self {
        let mut edge = Self::healthy(Duration::from_millis(500));
        edge.coverage.here.remove(&A);
        edge
    }

    /// Observes once a second, and returns the last result.
    fn after(&mut self, seconds: u64) -> Option<Outage> {
        let step = |_| {
            self.now += secs(1);
            (self.detector).observe(self.now, &[A, B], &self.coverage, &self.silent)
        };
        (0..seconds).map(step).fold(None, |_, last| last)
    }
}

fn reads(shards: &[ShardId]) -> Interest {
    Interest {
        shards: shards.to_vec(),
        ..Interest::default()
    }
}

fn pattern() -> Interest {
    Interest {
        has_patterns: true,
        ..Interest::default()
    }
}

#[test]
fn only_the_readers_of_a_shard_that_fails_for_some_seconds_move() {
    let mut edge = Edge::without_leader_of_a();
    assert_eq!(edge.after(7), None);
    let outage = edge.after(1).unwrap();
    assert!(outage.affects(&reads(&[B, A])) && outage.affects(&pattern()));
    assert!(!outage.affects(&reads(&[B])) && !outage.affects(&reads(&[])));
    edge.coverage.here.insert(A, (Term(2), NodeId(2)));
    assert_eq!(edge.after(1), None);
}

#[test]
fn a_longer_election_timeout_allows_longer_failures() {
    let mut edge = Edge::healthy(secs(2));
    edge.coverage.here.remove(&A);
    assert_eq!(edge.after(28), None);
    assert!(edge.after(1).is_some());
}

#[test]
fn a_shard_that_no_node_serves_keeps_its_readers_even_when_it_returns() {
    let mut edge = Edge::without_leader_of_a();
    edge.coverage.elsewhere = ServedElsewhere::Shards([B].into());
    edge.silent.topics.insert(A);
    assert_eq!(edge.after(600), None);
    // The other nodes learn of the new leader first, and attaching takes a moment too.
    edge.coverage.elsewhere = ServedElsewhere::Shards([A, B].into());
    assert_eq!(edge.after(3), None);
    edge.coverage.here.insert(A, (Term(2), NodeId(2)));
    assert_eq!(edge.after(3), None);
    assert!(edge.after(2).is_some(), "the new leader stays silent");
}

#[test]
fn a_silent_link_moves_only_the_readers_that_use_it() {
    let mut edge = Edge::healthy(Duration::ZERO);
    edge.silent.patterns.insert(A);
    let outage = edge.after(8).unwrap();
    assert!(outage.affects(&pattern()) && !outage.affects(&reads(&[A])));
    edge.silent.topics = std::mem::take(&mut edge.silent.patterns);
    let outage = edge.after(8).unwrap();
    assert!(!outage.affects(&pattern()) && outage.affects(&reads(&[A])));
}

#[test]
fn a_client_stays_if_other_nodes_would_refuse_its_whole_request() {
    let mut edge = Edge::without_leader_of_a();
    edge.coverage.elsewhere = ServedElsewhere::Shards([A].into());
    let outage = edge.after(8).unwrap();
    let stream = |shards| Interest {
        is_one_request: true,
        ..reads(shards)
    };
    assert!(outage.affects(&stream(&[A])) && outage.affects(&reads(&[A, B])));
    assert!(!outage.affects(&stream(&[A, B])) && !outage.affects(&pattern()));
}

#[test]
fn a_pause_of_the_process_does_not_count() {
    let mut edge = Edge::without_leader_of_a();
    edge.after(1);
    edge.now += secs(60);
    assert_eq!(edge.after(6), None);
}

#[test]
fn without_a_majority_each_returning_session_stays_longer() {
    let mut edge = Edge::without_leader_of_a();
    edge.coverage.elsewhere = ServedElsewhere::AtLeast([].into());
    let began = edge.after(8).map(|_| edge.now).unwrap();
    let outage = edge.after(100).unwrap();
    assert!(!outage.affects(&reads(&[B])), "its leader still responds");
    let mut opened = outage.moves_at(Duration::ZERO);
    assert_eq!(opened, began);
    for stay in [4, 4, 8, 16, 30, 30] {
        assert_eq!(outage.moves_at(opened), opened + secs(stay));
        opened += secs(stay);
    }
    edge.coverage.elsewhere = ServedElsewhere::Shards([A, B].into());
    assert_eq!(edge.after(1).unwrap().moves_at(opened), opened + secs(4));
}

/// Returns the refused shards, and whether patterns are refused.
fn refusals(outage: Option<Outage>) -> (Vec<ShardId>, bool) {
    let outage = outage.unwrap();
    (Vec::from_iter(outage.refused), outage.refuses_patterns)
}

#[test]
fn a_shard_that_is_only_presumed_to_be_served_is_refused_while_clients_search() {
    let mut edge = Edge::without_leader_of_a();
    edge.coverage.elsewhere = ServedElsewhere::AtLeast([].into());
    assert_eq!(refusals(edge.after(8)), (vec![A], true));
    assert_eq!(refusals(edge.after(9)), (vec![A], true));
    assert_eq!(refusals(edge.after(1)), (vec![], false));
}

#[test]
fn a_node_that_reaches_no_leader_refuses_only_the_shards_that_it_knows_to_be_served() {
    let mut edge = Edge::without_leader_of_a();
    edge.coverage.here.clear();
    edge.coverage.elsewhere = ServedElsewhere::AtLeast([B].into());
    assert_eq!(refusals(edge.after(8)), (vec![B], false));
    assert_eq!(refusals(edge.after(60)), (vec![B], false));
}
