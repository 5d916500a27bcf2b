//! Tests of a node's readiness in a cluster, checked four times a second.

mod lagging;

use super::*;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
const ALL: Reach = reach(16);

const fn reach(led: u32) -> Reach {
    Reach {
        led,
        informed: true,
        missed: BTreeSet::new(),
    }
}

fn other(reach: Reach) -> Other {
    Other {
        takes: true,
        reach: Some(reach),
    }
}

/// Returns the facts of a node with two healthy peers.
fn facts(own: Reach) -> ReadinessInput {
    ReadinessInput {
        store: Store::Takes,
        writing: Duration::ZERO,
        shards: 16,
        lag: OwnLag::default(),
        reach: own,
        others: vec![other(ALL); 2],
        is_spared: false,
    }
}

/// Returns the facts of a node whose peers have the same problem.
fn shared(led: u32) -> ReadinessInput {
    ReadinessInput {
        others: vec![other(reach(led)); 2],
        ..facts(reach(led))
    }
}

struct Node {
    readiness: Readiness,
    now: Duration,
}

impl Node {
    fn starting() -> Self {
        Self {
            readiness: Readiness::new(Duration::from_millis(500)),
            now: Duration::from_secs(1_000),
        }
    }

    /// Returns a node that has been ready for a while.
    fn ready() -> Self {
        let mut node = Self::starting();
        assert_eq!(node.evaluate(&facts(ALL)), None);
        node
    }

    fn evaluate(&mut self, facts: &ReadinessInput) -> Option<Reason> {
        self.now += CHECK_INTERVAL;
        self.readiness.evaluate(self.now, facts)
    }

    /// Runs for `secs` seconds. Returns the final verdict, and when it last changed, if it did.
    fn run_for(&mut self, secs: u64, facts: &ReadinessInput) -> (Option<Reason>, Option<Duration>) {
        let (began, mut last) = (
            self.now,
            self.readiness.unready.map(|unready| unready.reason),
        );
        let mut changed = None;
        while self.now < began + Duration::from_secs(secs) {
            let verdict = self.evaluate(facts);
            if verdict != last {
                (last, changed) = (verdict, Some(self.now - began - CHECK_INTERVAL));
            }
        }
        (last, changed)
    }
}

#[test]
fn a_node_that_starts_is_ready_as_soon_as_it_serves() {
    let mut readiness = Readiness::new(Duration::from_millis(500));
    let mut evaluate = |ms, facts| readiness.evaluate(Duration::from_millis(ms), &facts);
    assert_eq!(evaluate(0, shared(0)), Some(Reason::ConnectingToLeaders));
    assert_eq!(evaluate(200, shared(3)), Some(Reason::ConnectingToLeaders));
    assert_eq!(evaluate(250, shared(7)), Some(Reason::ConnectingToLeaders));
    assert_eq!(evaluate(500, shared(8)), None);
}

#[test]
fn a_starting_node_reports_a_problem_once_it_has_persisted() {
    let starts = |facts: &ReadinessInput, secs| {
        let mut node = Node::starting();
        let early = node.run_for(2, facts).0;
        (early, node.run_for(secs, facts).0)
    };
    let of = |trouble| (Some(Reason::ConnectingToLeaders), Some(trouble));
    assert_eq!(starts(&facts(reach(7)), 30), of(Reason::FewLeaders));
    assert_eq!(starts(&facts(reach(9)), 15), of(Reason::CutOff));
    assert_eq!(starts(&shared(0), 4), of(Reason::NoLeader));
    let gone = ReadinessInput {
        store: Store::Gone,
        ..shared(0)
    };
    let expected = Some(Reason::StoreGone);
    assert_eq!(
        starts(&gone, 1),
        (expected, expected),
        "waiting does not change this"
    );
}

#[test]
fn an_election_or_one_unavailable_shard_makes_no_node_unready() {
    let mut node = Node::ready();
    for _ in 0..20 {
        assert_eq!(node.run_for(4, &shared(0)), (None, None));
        assert_eq!(node.run_for(1, &shared(16)), (None, None));
    }
    assert_eq!(node.run_for(3_600, &shared(15)), (None, None));
    assert_eq!(node.run_for(3_600, &shared(8)), (None, None));
}

#[test]
fn a_lost_majority_makes_a_node_unready_until_it_has_recovered() {
    let mut node = Node::ready();
    let none = (Some(Reason::NoLeader), Some(Readiness::NO_LEADER_GRACE));
    // A few shards had no second replica yet, and keep serving.
    assert_eq!(node.run_for(8, &shared(2)), none);
    // The majority returns only briefly.
    for _ in 0..10 {
        assert_eq!(node.run_for(2, &shared(16)), (Some(Reason::NoLeader), None));
        assert_eq!(node.run_for(1, &shared(0)), (Some(Reason::NoLeader), None));
    }
    let back = (None, Some(Readiness::RECOVERY_TIME));
    assert_eq!(node.run_for(8, &shared(16)), back);
}

#[test]
fn a_longer_election_timeout_extends_the_grace_period() {
    let mut node = Node::ready();
    node.readiness.election = Duration::from_secs(10);
    assert_eq!(node.run_for(59, &shared(0)), (None, None));
    assert_eq!(node.run_for(2, &shared(0)).0, Some(Reason::NoLeader));
}

#[test]
fn most_shards_without_a_leader_for_long_make_a_node_unready() {
    let mut node = Node::ready();
    let few = (Some(Reason::FewLeaders), Some(Readiness::FEW_LEADERS_GRACE));
    assert_eq!(node.run_for(40, &shared(7)), few);
}

#[test]
fn a_node_cut_off_from_leaders_that_others_reach_is_unready() {
    let mut node = Node::ready();
    // One link is broken in a large cluster.
    assert_eq!(node.run_for(3_600, &facts(reach(13))), (None, None));
    let cut = (Some(Reason::CutOff), Some(Readiness::CUT_OFF_GRACE));
    assert_eq!(node.run_for(20, &facts(reach(12))), cut);
    // The other nodes fail, which makes this one the best.
    let alone = ReadinessInput {
        others: Vec::new(),
        ..facts(reach(12))
    };
    assert_eq!(
        node.run_for(20, &alone),
        (None, Some(Readiness::RECOVERY_TIME))
    );
}

#[test]
fn a_node_without_a_metadata_leader_is_unready_only_if_others_can_replace_it() {
    let uninformed = |led| Reach {
        informed: false,
        ..reach(led)
    };
    let unknown_to_all = ReadinessInput {
        others: vec![other(uninformed(16)); 2],
        ..facts(uninformed(16))
    };
    let mut node = Node::ready();
    assert_eq!(node.run_for(3_600, &unknown_to_all), (None, None));
    // The node that reaches the metadata leader reaches fewer shards, so this one is better.
    let better = ReadinessInput {
        others: vec![other(reach(14))],
        ..facts(uninformed(16))
    };
    assert_eq!(node.run_for(3_600, &better), (None, None));
    let cut = (
        Some(Reason::MetadataUnreachable),
        Some(Readiness::CUT_OFF_GRACE),
    );
    assert_eq!(node.run_for(20, &facts(uninformed(16))), cut);
}

#[test]
fn one_of_two_nodes_that_miss_each_other_stays_ready_if_it_knows_the_metadata() {
    let spared = |own| ReadinessInput {
        is_spared: true,
        ..facts(own)
    };
    assert_eq!(Node::ready().run_for(60, &spared(reach(11))), (None, None));
    let uninformed = Reach {
        informed: false,
        ..reach(11)
    };
    let (reason, _) = Node::ready().run_for(60, &spared(uninformed));
    assert_eq!(reason, Some(Reason::CutOff));
}

#[test]
fn a_shard_is_served_elsewhere_only_if_a_ready_node_says_so() {
    let missing = |shards: &[u32]| Reach {
        missed: shards.iter().copied().map(ShardId).collect(),
        ..reach(16 - u32::try_from(shards.len()).unwrap())
    };
    let unserved = |others| {
        let input = ReadinessInput {
            others,
            ..facts(reach(10))
        };
        let ServedElsewhere::Shards(served) = input.served_elsewhere(3, 3) else {
            panic!("the node hears a majority");
        };
        let unserved = (0..16).filter(|id| !served.contains(&ShardId(*id)));
        unserved.collect::<Vec<u32>>()
    };
    let two = vec![other(missing(&[1, 2])), other(missing(&[2, 3]))];
    assert_eq!(unserved(two), [2]);
    assert_eq!(unserved(vec![other(ALL)]), [0; 0]);
    let of_earlier_release = other(reach(15));
    assert_eq!(unserved(vec![of_earlier_release]).len(), 16);
    let alone = ReadinessInput {
        others: Vec::new(),
        ..facts(reach(0))
    };
    let unknown = ServedElsewhere::AtLeast(BTreeSet::new());
    assert_eq!(alone.served_elsewhere(1, 3), unknown);
    assert_eq!(alone.served_elsewhere(2, 3), unknown);
    let nothing = ServedElsewhere::Shards(BTreeSet::new());
    assert_eq!(alone.served_elsewhere(1, 1), nothing);
    let two_of_five = |own, its| {
        let input = ReadinessInput {
            others: vec![other(missing(its))],
            ..facts(missing(own))
        };
        input.served_elsewhere(2, 5)
    };
    let all_but = |missed| (0..16).filter(|it| *it != missed).map(ShardId).collect();
    assert_eq!(
        two_of_five(&[1], &[1]),
        ServedElsewhere::AtLeast(all_but(1))
    );
    assert_eq!(two_of_five(&[1], &[2]), ServedElsewhere::Shards(all_but(2)));
}

/// Whichever leaders the nodes reach, deferring to each other always leaves one of them ready.
#[test]
fn nodes_never_all_defer_to_each_other() {
    let reaches = (8..=16).flat_map(|led| {
        [true, false].map(|informed| Reach {
            informed,
            ..reach(led)
        })
    });
    let reaches: Vec<Reach> = reaches.collect();
    for first in &reaches {
        for second in &reaches {
            for third in &reaches {
                let all = [first, second, third];
                let leaves = |me: usize| {
                    let others = (0..3)
                        .filter(|at| *at != me)
                        .map(|at| other(all[at].clone()));
                    let facts = ReadinessInput {
                        others: others.collect(),
                        ..facts(all[me].clone())
                    };
                    !facts.problems().is_empty()
                };
                assert!(!(0..3).all(leaves), "{all:?}");
            }
        }
    }
}

#[test]
fn a_full_disk_makes_a_node_unready_unless_no_node_accepts_messages() {
    let full = |others| ReadinessInput {
        store: Store::Full,
        others,
        ..facts(ALL)
    };
    let too = Other {
        takes: false,
        reach: Some(ALL),
    };
    let left = Other {
        takes: true,
        reach: None,
    };
    let mut node = Node::ready();
    assert_eq!(
        node.run_for(60, &full(vec![too.clone(), left])),
        (None, None)
    );
    // Two of three disks are full, and the third node cannot store anything without them.
    assert_eq!(
        node.run_for(60, &full(vec![too.clone(), other(ALL)])),
        (None, None)
    );
    let expected = Some(Reason::StoreFull);
    assert_eq!(node.evaluate(&full(vec![other(ALL); 2])), expected);
    assert_eq!(
        node.run_for(9, &full(vec![too; 2])),
        (None, Some(Readiness::RECOVERY_TIME))
    );
    // A single node has no alternative, so its full disk is reported.
    assert_eq!(node.evaluate(&full(Vec::new())), expected);
}

#[test]
fn a_store_failure_is_reported_before_its_consequences() {
    let with = |store, writing| ReadinessInput {
        store,
        writing,
        ..shared(0)
    };
    let gone = with(Store::Gone, Readiness::DISK_HANG_TIMEOUT);
    assert_eq!(Node::ready().evaluate(&gone), Some(Reason::StoreGone));
    let failed = with(Store::Failed, Duration::ZERO);
    assert_eq!(Node::ready().evaluate(&failed), Some(Reason::StoreFailed));
    let hangs = with(Store::Takes, Readiness::DISK_HANG_TIMEOUT);
    assert_eq!(Node::ready().run_for(2, &hangs).0, Some(Reason::StoreHangs));
}

#[test]
fn a_paused_process_checks_again_before_it_reports_a_problem() {
    let mut node = Node::ready();
    node.evaluate(&shared(0));
    for _ in 0..3 {
        node.now += Duration::from_secs(600);
        let hung = ReadinessInput {
            writing: Duration::from_secs(600),
            ..shared(0)
        };
        assert_eq!(node.evaluate(&hung), None);
        assert_eq!(node.evaluate(&shared(16)), None);
    }
}

#[test]
fn every_reason_reads_as_one_line() {
    let expected = [
        Reason::Draining,
        Reason::NotAdmitted,
        Reason::StoreGone,
        Reason::FewLeaders,
        Reason::MetadataUnreachable,
    ];
    for reason in expected {
        let text = reason.to_string();
        assert!(!text.contains("  ") && !text.contains('\n'), "{text}");
    }
}
