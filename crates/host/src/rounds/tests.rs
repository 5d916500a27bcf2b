use super::*;
use tokio::sync::Semaphore;

#[tokio::test]
async fn callers_during_a_request_share_the_next_one() {
    let (gate, tasks) = (Arc::new(Semaphore::new(0)), Tasks::default());
    let rounds = RequestCoalescer::new(9);
    let join = || {
        let gate = Arc::clone(&gate);
        rounds.join("news", &tasks, move |many| {
            let gate = Arc::clone(&gate);
            async move {
                gate.acquire().await.unwrap().forget();
                many
            }
        })
    };
    let first = join().unwrap();
    // Let the first request start.
    tokio::task::yield_now().await;
    let others: Vec<_> = (0..9).map(|_| join().unwrap()).collect();
    assert!(join().is_none(), "too many wait");
    gate.add_permits(2);
    assert_eq!(first.await, Ok(1));
    for other in others {
        assert_eq!(other.await, Ok(9));
    }
}

#[tokio::test]
async fn a_failed_request_releases_its_waiters_and_can_be_retried() {
    let (rounds, tasks) = (
        RequestCoalescer::new(9),
        Tasks::default().without_panic_handler(),
    );
    let failed = rounds.join(7, &tasks, |_| async { panic!("no answer") });
    assert!(failed.unwrap().await.is_err());
    let receiver = rounds.join(7, &tasks, |_| async {});
    assert_eq!(receiver.unwrap().await, Ok(()));
}
