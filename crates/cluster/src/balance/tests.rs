//! Tests the rebalancing of shard leaderships.

use fanfare_core::testing::cluster_at;
use fanfare_core::view::Command;

use super::*;
use crate::tests::leader_report;

const STABLE_PERIOD: Duration = Duration::from_secs(30);

fn secs(n: u64) -> Duration {
    Duration::from_secs(n)
}

/// Three nodes and the leader of each shard, which is initially the preferred one.
struct Scenario {
    view: View,
    led: BTreeMap<ShardId, (ReplicaId, Term)>,
    /// The shards that currently have no leader.
    between: BTreeSet<ShardId>,
    behind: u64,
    silent: BTreeSet<NodeId>,
    unfit: BTreeSet<NodeId>,
    balance: Balance,
}

impl Scenario {
    fn of(shards: u32) -> Self {
        let view = cluster_at(1, 3, shards);
        let led = view.shards.iter().map(|row| {
            let leader = row.preferred.and_then(|node| row.replica_on(node)).unwrap();
            (row.id, (leader, Term(1)))
        });
        Self {
            led: led.collect(),
            view,
            between: BTreeSet::new(),
            behind: 0,
            silent: BTreeSet::new(),
            unfit: BTreeSet::new(),
            balance: Balance::new(STABLE_PERIOD),
        }
    }

    /// Elects a replica other than the preferred one.
    fn elect_other(&mut self, shard: u32) {
        let row = self.view.shard(ShardId(shard)).unwrap();
        let other = row.replicas.iter().find(|r| Some(r.node) != row.preferred);
        let (leader, term) = self.led.get_mut(&ShardId(shard)).unwrap();
        (*leader, *term) = (other.unwrap().id, Term(term.0 + 1));
    }

    fn round(&mut self, now: Duration) -> Option<HandOver> {
        let report = |row: &fanfare_core::view::ShardRow| {
            let (leader, term) = self.led[&row.id];
            let behind = row.replicas.iter().map(|r| (r.id, self.behind));
            ReplicaStatus {
                term,
                leads: !self.between.contains(&row.id),
                ..leader_report(row.id, leader, 9, behind)
            }
        };
        let reports: Vec<_> = self.view.shards.iter().map(report).collect();
        let observed = Observation {
            view: &self.view,
            reports: &reports,
            silent: &self.silent,
            unfit: &self.unfit,
        };
        self.balance.round(now, &observed)
    }

    /// Runs one round a second and performs each requested transfer. Returns the time and shard of
    /// each.
    fn rounds(&mut self, from: u64, to: u64) -> Vec<(u64, u32)> {
        let mut requested = Vec::new();
        for now in from..to {
            if let Some(HandOver {
                shard,
                term,
                successor,
            }) = self.round(secs(now))
            {
                assert_eq!(self.led[&shard].1, term);
                self.led.insert(shard, (successor, Term(term.0 + 1)));
                requested.push((now, shard.0));
            }
        }
        requested
    }
}

#[test]
fn a_stable_cluster_moves_back_one_leadership_per_second_until_balanced() {
    let mut story = Scenario::of(3);
    assert_eq!(story.rounds(0, 100), [], "all are where they should be");
    (0..3).for_each(|shard| story.elect_other(shard));
    assert_eq!(
        story.rounds(100, 300),
        [(130, 0), (131, 1), (132, 2)],
        "its own moves do not count as instability"
    );
}

#[test]
fn high_latency_between_nodes_does_not_count_as_instability() {
    let mut story = Scenario::of(3);
    (0..3).for_each(|shard| story.elect_other(shard));
    let (mut requested, mut done) = (Vec::new(), BTreeMap::new());
    for now in 0..100 {
        if let Some((shard, successor, term)) = done.remove(&now) {
            story.between.remove(&shard);
            story.led.insert(shard, (successor, term));
        }
        if let Some(HandOver {
            shard,
            term,
            successor,
        }) = story.round(secs(now))
        {
            requested.push((now, shard.0));
            story.between.insert(shard);
            done.insert(now + 3, (shard, successor, Term(term.0 + 1)));
        }
    }
    assert_eq!(requested, [(30, 0), (31, 1), (32, 2)]);
}

#[test]
fn an_election_or_a_silent_or_leaving_node_pauses_balancing() {
    let mut story = Scenario::of(3);
    story.elect_other(0);
    assert_eq!(story.rounds(0, 29), []);
    story.elect_other(1);
    assert_eq!(story.rounds(29, 50), [], "an election");
    story.silent.insert(NodeId(3));
    assert_eq!(story.rounds(50, 70), []);
    story.silent.clear();
    assert_eq!(story.rounds(70, 99), []);
    let drain = Command::Draining {
        node: NodeId(2),
        generation: story.view.nodes[&NodeId(2)].generation,
    };
    story.view.apply(&drain);
    assert_eq!(story.rounds(99, 200), []);
}

#[test]
fn a_leadership_that_does_not_stick_is_not_moved_repeatedly() {
    let mut story = Scenario::of(1);
    story.elect_other(0);
    assert_eq!(story.rounds(0, 31), [(30, 0)]);
    let mut moves = 0;
    for now in (31..600).step_by(1) {
        moves += story.rounds(now, now + 1).len();
        if now % 10 == 0 {
            story.elect_other(0);
        }
    }
    assert_eq!(moves, 0, "elections every ten seconds are not stable");
    // A leader that ignores the request is asked again after the cooldown.
    let mut story = Scenario::of(1);
    story.elect_other(0);
    let requested = (0..100).filter(|now| story.round(secs(*now)).is_some());
    assert_eq!(requested.collect::<Vec<_>>(), [30, 60, 90]);
}

#[test]
fn the_shards_of_a_node_that_should_not_lead_are_spread_evenly_until_it_gets_them_back() {
    let mut story = Scenario::of(12);
    let lead = |story: &Scenario| {
        let mut led = [0; 3];
        for (replica, _) in story.led.values() {
            let node = story.view.node_of(*replica).unwrap();
            led[usize::try_from(node.0 - 1).unwrap()] += 1;
        }
        led
    };
    assert_eq!(lead(&story), [4, 4, 4]);
    story.unfit.insert(NodeId(1));
    for row in story
        .view
        .shards
        .iter()
        .filter(|row| row.preferred == Some(NodeId(1)))
    {
        story
            .led
            .insert(row.id, (row.replica_on(NodeId(2)).unwrap(), Term(2)));
    }
    assert_eq!(lead(&story), [0, 8, 4]);
    assert_eq!(story.rounds(0, 200).len(), 2);
    assert_eq!(lead(&story), [0, 6, 6]);
    story.unfit.clear();
    assert_eq!(story.rounds(200, 300).len(), 4);
    assert_eq!(lead(&story), [4, 4, 4]);
}

#[test]
fn a_lagging_or_unfit_node_is_not_chosen_as_successor() {
    let mut story = Scenario::of(1);
    story.elect_other(0);
    story.behind = MAX_BEHIND;
    assert_eq!(story.rounds(0, 60), []);
    story.behind = 0;
    story.unfit = (1..=3).map(NodeId).collect();
    assert_eq!(story.rounds(60, 120), []);
    story.unfit.clear();
    assert_eq!(story.rounds(120, 125), [(120, 0)]);
}

#[test]
fn a_moving_shard_pauses_balancing() {
    let mut story = Scenario::of(2);
    story.elect_other(0);
    story.rounds(0, 20);
    let row = &mut story.view.shards[1];
    row.replicas[0].id = ReplicaId(99);
    if let Some((leader, _)) = story.led.get_mut(&ShardId(1)) {
        *leader = row.replicas[1].id;
    }
    assert_eq!(story.rounds(20, 50), [], "it has different replicas");
    assert_eq!(story.rounds(50, 52), [(50, 0), (51, 1)]);
}
