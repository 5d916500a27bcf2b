use futures_util::FutureExt as _;

use super::*;

#[tokio::test(start_paused = true)]
async fn queued_values_are_batched_in_order() {
    let (tx, rx) = mpsc::channel(10);
    for n in 0..3 {
        tx.send(n).await.unwrap();
    }
    let mut out = batches(rx, |_| 1);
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

#[tokio::test(start_paused = true)]
async fn a_full_outbox_wakes_its_owner_and_returns_what_the_link_has_not_taken() {
    let (outbox, mut link) = Outbox::new(|_| MAX_BYTES / 2);
    let mut values = 0..;
    let owner = std::future::poll_fn(|cx| {
        outbox.fill(3, Some(cx.waker()), || values.next());
        if values.start > 3 {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    });
    let taking = fanfare_host::Tasks::default().spawn(async move { (link.next().await, link) });
    owner.await;
    let (taken, mut link) = taking.await.unwrap();
    assert_eq!(taken, Some(vec![0, 1]));
    assert_eq!(outbox.close(), [2, 3, 4]);
    assert_eq!(outbox.fill(3, None, || Some(9)), 0);
    assert_eq!(link.next().await, None);
}

#[tokio::test(start_paused = true)]
async fn a_sender_waits_for_other_tasks_only_while_that_enlarges_its_batches() {
    let (outbox, link) = Outbox::new(|_| 0);
    let mut link = gathered(link);
    let mut waits = |count| {
        outbox.fill(count, None, || Some(()));
        let has_waited = link.next().now_or_never().is_none();
        if has_waited {
            assert_eq!(link.next().now_or_never(), Some(Some(vec![(); count])));
        }
        has_waited
    };
    let seen = [1, 1, 1, 1, 1, 2, 1].map(&mut waits);
    assert_eq!(seen, [true, true, true, true, false, false, true]);
}
