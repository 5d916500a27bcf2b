//! Round-trip tests for membership messages, including every kind of refusal.

use fanfare_core::checksums::{Mark, StateChecksums};
use fanfare_core::id::{ClusterId, DiskId, ReplicaId, ShardId};
use fanfare_core::readiness::Reach;
use fanfare_core::replica_lag::Replication;
use fanfare_core::rule::BadRule;
use fanfare_core::view::{Refusal, View};
use proptest::prelude::*;

use super::*;
use crate::convert::testing::{self as any_of, over_the_wire, round_trip};
use crate::members::{Heartbeat, ReplicaStatus};
use crate::testing::{heartbeat, node_info};

fn refusals() -> Vec<Refusal> {
    let (node, shard) = (NodeId(3), ShardId(0));
    vec![
        Refusal::NotBootstrapped,
        Refusal::Bootstrapped {
            cluster: ClusterId(u128::MAX),
        },
        Refusal::BadBootstrap,
        Refusal::BadKey,
        Refusal::KeyExists,
        Refusal::NoSuchKey,
        Refusal::KeysFull,
        Refusal::BadSubject,
        Refusal::RevokedFull,
        Refusal::BadHook,
        Refusal::HookExists,
        Refusal::NoSuchHook,
        Refusal::HooksFull,
        Refusal::BadQuota,
        Refusal::NestedQuota {
            other: "t.*.>".parse().unwrap(),
        },
        Refusal::QuotasFull,
        Refusal::NoSuchQuota,
        Refusal::NoSuchTenant,
        Refusal::ShardMissing { shard },
        Refusal::Scratch,
        Refusal::BadNode,
        Refusal::TooManyNodes,
        Refusal::UnknownNode { node },
        Refusal::NodeGone { node },
        Refusal::NameTaken { node },
        Refusal::WrongDisk {
            node,
            recorded: DiskId(7),
        },
        Refusal::DataLoss { node },
        Refusal::OldGeneration {
            node,
            recorded: Generation(5),
        },
        Refusal::BinaryTooOld { level: 2 },
        Refusal::LevelNotAbove { level: 2 },
        Refusal::NodeBelow { node, level: 2 },
        Refusal::LevelBelow { needs: 3, level: 2 },
        Refusal::NoMajority { shard: None },
        Refusal::NoMajority { shard: Some(shard) },
        Refusal::StalePlan { version: u64::MAX },
        Refusal::BadPlacement { shard },
        Refusal::NotBegun { shard },
        Refusal::UnknownShard { shard },
        Refusal::BadRule(BadRule {
            rule: "dedup_age",
            low: 1,
            high: 86_400,
        }),
        Refusal::RulesFull,
        Refusal::NoSuchRule,
    ]
}

#[test]
fn proposal_outcomes_round_trip() {
    let mut results: Vec<_> = refusals()
        .into_iter()
        .map(|r| Ok(Outcome::Refused(r)))
        .collect();
    results.extend([
        Ok(Outcome::Done { version: 5 }),
        Ok(Outcome::Added {
            version: 5,
            node: NodeId(3),
            replica: ReplicaId(9),
        }),
        Err(ProposeError::NotLeader { leader: None }),
        Err(ProposeError::NotLeader {
            leader: Some(NodeId(1)),
        }),
        Err(ProposeError::NoQuorum),
        Err(ProposeError::NotForMe),
        Err(ProposeError::Unreachable("why".to_owned())),
        Err(ProposeError::Unknown),
    ]);
    for sent in results {
        round_trip::<pb::ProposeAnswer, _>(sent);
    }
}

#[test]
fn adoption_and_call_outcomes_round_trip() {
    let calls = [
        CallError::NotForMe {
            cluster: None,
            node: None,
        },
        CallError::NotForMe {
            cluster: Some(ClusterId(1)),
            node: Some(NodeId(2)),
        },
        CallError::OldGeneration {
            known: Generation(4),
        },
        CallError::Unreachable("why".to_owned()),
        CallError::NoAnswer,
    ];
    let mut results: Vec<_> = calls
        .into_iter()
        .map(|call| Err(AdoptError::Call(call)))
        .collect();
    results.extend([
        Ok(()),
        Err(AdoptError::Member {
            cluster: ClusterId(1),
            node: NodeId(2),
        }),
        Err(AdoptError::NotInView),
        Err(AdoptError::Disk("full".to_owned())),
    ]);
    for sent in results {
        round_trip::<pb::AdoptAnswer, _>(sent);
    }
}

#[test]
fn cards_carry_the_fields_that_were_added_later() {
    let mut sent = node_info(true);
    sent.cluster_name = "prod".to_owned();
    sent.you.as_mut().unwrap().renewals = 5;
    round_trip::<pb::Card, _>(sent);
}

#[test]
fn heartbeats_carry_every_replica_field_and_are_bounded() {
    let status = ReplicaStatus {
        checksums: StateChecksums {
            marks: vec![Mark {
                index: 64,
                chain: 1 << 127,
            }],
            diverged: vec![ReplicaId(5)],
        },
        voters: Some(vec![ReplicaId(2), ReplicaId(5)]),
        replication: Replication {
            purged: 3,
            lacking: vec![(ReplicaId(5), 900)],
            to_copy: Some(0),
        },
        ..heartbeat().replicas.remove(0)
    };
    let with_replicas = |count| Heartbeat {
        replicas: vec![status.clone(); count],
        sync: Some(Duration::from_micros(1_500)),
        reach: Some(Reach {
            led: 14,
            informed: true,
            missed: [fanfare_core::id::ShardId(3)].into(),
        }),
        condition: Some(condition()),
        rules: u64::MAX,
        store_gone: true,
        version: "0.1.0".to_owned(),
        wall_ms: 1_800_000_000_000,
        renewals: 15,
        access: 7,
        key_digests: vec![("push".to_owned(), 16)],
        view_hash: Some(crate::members::ViewHash { version: 8, crc: 9 }),
        ..heartbeat()
    };
    round_trip::<pb::Beat, _>(with_replicas(2));
    let raw: pb::Beat = with_replicas(Heartbeat::MAX_REPLICAS + 1).into();
    assert_eq!(Heartbeat::try_from(raw).unwrap_err().field, "replicas");
}

proptest! {
    #[test]
    fn proposals_round_trip(
        n in any::<[u64; 3]>(), cluster in any::<u128>(), command in any_of::view_command(),
        within in 0..100_000_u64,
    ) {
        let envelope = Envelope {
            cluster: ClusterId(cluster),
            to: NodeId(n[0]),
            from: NodeId(n[1]),
            generation: Generation(n[2]),
        };
        let within = Duration::from_millis(within);
        let raw = over_the_wire(&propose_to_pb(envelope, &command, within));
        prop_assert_eq!(propose(raw), Ok((envelope, command, within)));
    }

    #[test]
    fn adoptions_round_trip(ids in any::<[u128; 2]>(), node in any::<u64>(), view in any_of::view()) {
        let sent = Adopt {
            cluster: ClusterId(ids[0]),
            node: NodeId(node),
            disk: DiskId(ids[1]),
            view,
        };
        round_trip::<pb::AdoptRequest, _>(sent);
    }
}

#[test]
fn a_view_from_before_the_bootstrap_is_valid() {
    round_trip::<crate::pb::stored::View, _>(View::empty());
}

#[test]
fn a_malformed_field_is_named_by_its_path() {
    let mark = |chain: &'static [u8]| pb::replica_status::Mark {
        index: 1,
        chain: chain.into(),
    };
    let status = |marks| pb::ReplicaStatus {
        marks,
        ..Default::default()
    };
    let raw = pb::Beat {
        replicas: vec![
            status(Vec::new()),
            status(vec![mark(&[0; 16]), mark(b"short")]),
        ],
        ..Default::default()
    };
    let bad = Heartbeat::try_from(raw).unwrap_err();
    assert_eq!(bad.field, "replicas[1].marks[1].chain");
}

fn condition() -> fanfare_core::fitness::Condition {
    use fanfare_core::fitness::{Condition, EdgeFault, Link, Unfit};
    use fanfare_core::id::NodeId;
    let link = Link {
        unanswered: Duration::from_millis(17),
        unheard: Duration::from_millis(18),
        round_trip: Some(Duration::from_micros(19)),
    };
    Condition {
        links: [(NodeId(2), link), (NodeId(3), Link::default())].into(),
        edge_faults: vec![EdgeFault {
            target: NodeId(2),
            edge: NodeId(20),
            edge_name: "e1".to_owned(),
        }],
        stall: Duration::from_millis(21),
        votes_only: true,
        unfit: Some(Unfit::BrokenLink),
    }
}
