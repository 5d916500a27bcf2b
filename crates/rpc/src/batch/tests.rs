use futures_util::StreamExt as _;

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
