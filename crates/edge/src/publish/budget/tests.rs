use futures_util::FutureExt as _;

use super::*;

#[test]
fn unresponsive_shards_leave_capacity_for_the_others() {
    let budget = ByteBudget::new(60);
    let flood = |shard| {
        let one = || {
            let mut room = budget.take(1).now_or_never()??;
            let entered = budget.enter(ShardId(shard), &mut room).now_or_never();
            entered.filter(|entered| *entered).map(|_| room)
        };
        std::iter::from_fn(one).collect::<Vec<_>>()
    };
    let stuck = [1, 2, 3].map(flood);
    assert_eq!(
        stuck.each_ref().map(Vec::len),
        [30, 15, 8],
        "each as much as it leaves free"
    );
    assert_eq!(flood(4).len(), 4);
    drop(stuck);
    assert_eq!(budget.taken(), 0);
    assert_eq!(flood(1).len(), 30, "the waiting draft has completed");
}

#[tokio::test]
async fn a_draft_for_a_busy_shard_waits_until_another_completes() {
    let budget = ByteBudget::new(10);
    let mut first = budget.take(5).await.unwrap();
    budget.enter(ShardId(1), &mut first).await;
    let mut second = budget.take(1).await.unwrap();
    let mut waits = Box::pin(budget.enter(ShardId(1), &mut second));
    assert!(waits.as_mut().now_or_never().is_none());
    drop(first);
    assert!(waits.await);
}

#[tokio::test]
async fn waiting_drafts_take_no_capacity_from_those_in_flight() {
    let budget = ByteBudget::new(12);
    let take = async || budget.take(1).await.unwrap();
    let mut in_flight = Vec::new();
    for _ in 0..6 {
        let mut room = take().await;
        budget.enter(ShardId(1), &mut room).await;
        in_flight.push(room);
    }
    let mut waiting = Vec::new();
    for _ in 0..6 {
        waiting.push(take().await);
    }
    // One enters for each that completes, although the budget is exhausted.
    for room in &mut waiting {
        assert!(budget.enter(ShardId(1), room).now_or_never().is_none());
        in_flight.pop();
        let entered = budget.enter(ShardId(1), room).now_or_never();
        assert_eq!(entered, Some(true));
    }
}

#[tokio::test]
async fn drafts_do_not_wait_for_a_stalled_shard() {
    let budget = ByteBudget::new(4);
    let mut in_flight = budget.take(2).await.unwrap();
    budget.enter(ShardId(1), &mut in_flight).await;
    let mut next = budget.take(1).await.unwrap();
    assert!(budget.enter(ShardId(1), &mut next).now_or_never().is_none());
    budget.mark_stalled(ShardId(1));
    assert!(!budget.enter(ShardId(1), &mut next).await);
    drop(in_flight);
    assert!(budget.enter(ShardId(1), &mut next).await);
}
