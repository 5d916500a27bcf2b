use super::*;

#[test]
fn unresponsive_shards_leave_capacity_for_the_others() {
    let budget = ByteBudget::new(60);
    let flood = |shard| Vec::from_iter(std::iter::from_fn(|| budget.take(ShardId(shard), 1)));
    let stuck = [1, 2, 3].map(flood);
    assert_eq!(
        stuck.each_ref().map(Vec::len),
        [30, 15, 8],
        "each as much as it leaves free"
    );
    assert_eq!(flood(4).len(), 4);
    drop(stuck);
    assert_eq!(budget.taken(), 0);
    assert_eq!(flood(1).len(), 30);
}

#[test]
fn unfinished_uploads_block_only_other_uploads() {
    let budget = ByteBudget::new(60);
    let mut slow = budget.upload();
    slow.add(60).unwrap();
    assert_eq!(budget.upload().add(1).unwrap_err().code, Code::Overloaded);
    assert!(budget.take(ShardId(1), 1_000).is_some());
    drop(slow);
    budget.upload().add(60).unwrap();
}
