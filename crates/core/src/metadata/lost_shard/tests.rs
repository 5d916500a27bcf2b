use super::*;
use crate::id::ReplicaId;
use crate::level::LOST_SHARDS;
use crate::repair::Copy;
use crate::shard::{At, EPOCH_ORIGIN_MS};
use crate::testing::{begin_all, cluster_at, done, home_and_away, refused};
use crate::view;

const SHARD: ShardId = ShardId(0);
const NOW_MS: u64 = EPOCH_ORIGIN_MS + 500_000;

/// Five nodes, of which the two without a replica of the shard respond.
struct Loss {
    view: View,
    homes: Vec<NodeId>,
    responses: BTreeMap<NodeId, Copies>,
}

impl Loss {
    fn with_given_up(count: usize) -> Self {
        let mut view = cluster_at(LOST_SHARDS, 5, 1);
        begin_all(&mut view);
        let (homes, _) = home_and_away(&view);
        let others: Vec<u64> = (1..=5).filter(|id| !homes.contains(id)).collect();
        let homes: Vec<NodeId> = homes.into_iter().map(NodeId).collect();
        for &node in &homes[..count] {
            done(&mut view, &Command::RecordDataLoss { node });
        }
        let responses = others.into_iter().map(|id| (NodeId(id), Copies::default()));
        Self {
            view,
            homes,
            responses: responses.collect(),
        }
    }

    fn is_lost(&self) -> bool {
        is_lost(&self.view, &self.view.shards[0], &self.responses)
    }

    fn plan(&self, share: u64) -> Result<Command, Refusal> {
        let responsive = self.responses.keys().copied().collect();
        plan(&self.view, &[(SHARD, share)].into(), &responsive, NOW_MS)
    }

    fn recreate(&mut self) -> Replica {
        let command = self.plan(0).unwrap();
        done(&mut self.view, &command);
        self.view.shards[0].replicas[0]
    }

    fn load(&mut self, replica: ReplicaId) {
        let shard = SHARD;
        done(&mut self.view, &Command::ReplicaLoaded { shard, replica });
    }
}

#[test]
fn a_shard_is_not_lost_while_a_node_has_a_copy_or_may_return_with_one() {
    assert!(Loss::with_given_up(3).is_lost());
    let mut loss = Loss::with_given_up(2);
    assert!(!loss.is_lost(), "the third node is only silent");

    let third = loss.homes[2];
    loss.responses.insert(third, Copies::default());
    assert!(loss.is_lost(), "the third node has nothing");

    let copy = Copy {
        shard: Some(SHARD),
        replica: loss.view.shards[0].replica_on(third).unwrap(),
        last: Some(At::default()),
        voters: Vec::new(),
        serves: false,
    };
    loss.responses.get_mut(&third).unwrap().copies.push(copy);
    assert!(!loss.is_lost());
}

#[test]
fn a_recreated_shard_is_lost_until_it_is_loaded_and_not_while_it_starts() {
    let mut loss = Loss::with_given_up(3);
    let replica = loss.recreate();
    assert!(loss.is_lost() && loss.view.is_unloaded(SHARD) && !loss.view.is_held());
    assert_eq!(loss.recreate(), replica, "a second command continues");

    loss.load(replica.id);
    assert!(!loss.is_lost() && !loss.view.is_unloaded(SHARD));

    let response = loss.responses.get_mut(&replica.node).unwrap();
    response.damaged.push(replica.id);
    assert!(loss.is_lost(), "its log was found corrupt");
}

#[test]
fn a_shard_whose_new_node_is_lost_too_is_recreated_in_a_later_second() {
    let mut loss = Loss::with_given_up(3);
    let first = loss.recreate();
    let before = loss.view.shards[0].recreated().unwrap().seconds;
    loss.responses.remove(&first.node);
    done(
        &mut loss.view,
        &Command::RecordDataLoss { node: first.node },
    );

    let second = loss.recreate();
    assert_ne!(first.node, second.node);
    assert!(loss.view.shards[0].recreated().unwrap().seconds > before);
    loss.load(first.id);
    assert!(loss.view.is_unloaded(SHARD), "a late report counted");
}

#[test]
fn a_plan_is_refused_once_the_shard_was_loaded_by_another_command() {
    let mut loss = Loss::with_given_up(3);
    let replica = loss.recreate();
    let late = loss.plan(0).unwrap();
    loss.load(replica.id);
    let refusal = refused(&mut loss.view, &late);
    assert!(matches!(refusal, view::Refusal::StalePlan { .. }));
}

#[test]
fn a_shard_goes_to_the_largest_share_and_is_refused_if_that_would_trim_it() {
    let mut loss = Loss::with_given_up(3);
    let others: Vec<NodeId> = loss.responses.keys().copied().collect();
    for (node, bytes) in others.iter().zip([100, 300]) {
        loss.view.nodes.get_mut(node).unwrap().history_disk = bytes;
    }
    assert!(loss.plan(300).is_ok());
    let refusal = loss.plan(301).unwrap_err();
    assert!(matches!(
        refusal,
        Refusal::ShareExceeded { needed: 301, .. }
    ));
    assert_eq!(loss.recreate().node, others[1]);
}

#[test]
fn only_a_snapshot_from_the_past_of_the_cluster_is_loaded() {
    let old = Loss::with_given_up(0).view;
    let restored = View {
        cluster: ClusterId(old.cluster.0 + 1),
        lineage: Some(old.cluster),
        held_at: 400,
        last_snapshot_ms: EPOCH_ORIGIN_MS + 300_000,
        ..old.clone()
    };
    let check = |view: &View, taken: &View, second: u64| {
        check_snapshot(view, taken, EPOCH_ORIGIN_MS + second * 1_000, NOW_MS)
    };
    let other = |view: &View| {
        let cluster = view.cluster;
        Err(Refusal::OtherCluster { cluster })
    };
    assert_eq!(check(&restored, &restored, 450), Ok(()));
    assert_eq!(check(&restored, &old, 300), Ok(()));
    assert_eq!(check(&restored, &old, 350), other(&old));
    let adopted = View {
        held_at: 400,
        ..old.clone()
    };
    assert_eq!(check(&old, &adopted, 450), other(&adopted));
    assert_eq!(check(&restored, &old, 450), other(&old));
    assert_eq!(check(&old, &restored, 450), other(&restored));
    let behind = Refusal::ClockBehind { seconds: 2 };
    assert_eq!(check(&old, &old, 502), Err(behind));
}
