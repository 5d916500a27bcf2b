use futures_util::{FutureExt as _, StreamExt as _};

use super::*;

#[tokio::test(start_paused = true)]
async fn queued_values_are_batched_in_order() {
    let (tx, rx) = mpsc::channel(10);
    for n in 0..3 {
        tx.send(n).await.unwrap();
    }
    let mut out = std::pin::pin!(batches(rx, |_| 1));
    assert_eq!(out.next().await, Some(vec![0, 1, 2]));
    tx.send(3).await.unwrap();
    drop(tx);
    assert_eq!(out.next().await, Some(vec![3]));
    assert_eq!(out.next().await, None);
}

#[tokio::test(start_paused = true)]
async fn a_batch_is_closed_by_its_bytes() {
    let (tx, rx) = mpsc::channel(10);
    for n in [600_000_u64, 600_000, 2_000_000, 1] {
        tx.send(n).await.unwrap();
    }
    drop(tx);
    let out: Vec<_> = batches(rx, |n| *n).collect().await;
    assert_eq!(out, [vec![600_000, 600_000], vec![2_000_000], vec![1]]);
}

#[tokio::test(start_paused = true)]
async fn a_task_yields_between_batches_and_not_within_one() {
    let (tx, rx) = mpsc::channel(1_000 * MAX_COUNT);
    let endless = async { while send_all(&tx, 0..MAX_COUNT).await {} };
    assert_eq!(endless.now_or_never(), None);
    assert!(!rx.is_empty() && rx.capacity() > 0);
    assert_eq!(rx.len() % MAX_COUNT, 0);
}
