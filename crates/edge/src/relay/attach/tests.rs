use super::*;

#[test]
fn relays_that_fail_together_are_one_failure() {
    let (attacher, shard) = (Attacher::default(), ShardId(0));
    let failures = || attacher.shards.lock()[&shard].failures;
    (0..100).for_each(|_| attacher.failed(shard));
    assert_eq!(failures(), 1);
    // The next batch is taken, and fails too.
    attacher.shards.lock().get_mut(&shard).unwrap().batch_count += 1;
    (0..100).for_each(|_| attacher.failed(shard));
    assert_eq!(failures(), 2);
}
