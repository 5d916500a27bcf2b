use fanfare_core::testing::cluster;

use super::*;

#[tokio::test]
async fn a_replica_that_is_placed_during_the_listing_is_known() {
    let mut view = cluster(1, 1);
    view.next_replica = 10;
    let views = watch::Sender::new(Arc::new(view));
    let [placed, foreign] = [10, 11].map(|id| (GroupId::Shard(ShardId(0)), ReplicaId(id)));
    let listing = async {
        views.send_modify(|view| Arc::make_mut(view).next_replica += 1);
        Ok::<_, ()>(vec![placed, foreign])
    };
    assert_eq!(unknown(&views, listing).await, Ok(vec![foreign]));
}

#[test]
fn an_unassigned_replica_id_or_an_unknown_shard_is_not_recognized() {
    let mut view = cluster(1, 1);
    view.next_replica = 10;
    let shard = |id| GroupId::Shard(ShardId(id));
    assert!(is_known(&view, shard(0), ReplicaId(9)), "it has left");
    assert!(!is_known(&view, shard(0), ReplicaId(10)));
    assert!(!is_known(&view, shard(1), ReplicaId(9)));
    assert!(is_known(&view, GroupId::Meta, ReplicaId(1)));
    assert!(!is_known(&view, GroupId::Meta, ReplicaId(2)));
}
