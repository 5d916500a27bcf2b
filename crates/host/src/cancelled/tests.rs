//! Tests of waiting for a shared token.

use std::future::{pending, ready};
use std::time::Duration;

use super::*;
use crate::{RealClock, within};

#[tokio::test(start_paused = true)]
async fn a_cancellation_wakes_the_task_that_polled_last() {
    let token = CancellationToken::new();
    let mut cancelled = Cancelled::new(&token);
    assert_eq!((&mut cancelled).now_or_never(), None);
    let waiting = crate::Tasks::default().spawn(cancelled.interrupt(pending::<()>()));
    tokio::task::yield_now().await;
    assert!(!waiting.is_finished());

    token.cancel();
    let ended = within(&RealClock::new(), Duration::from_secs(1), waiting).await;
    assert_eq!(ended.unwrap().unwrap(), None);
}

#[test]
fn it_stays_complete_and_starts_no_work() {
    let token = CancellationToken::new();
    let run = |cancelled: Cancelled| cancelled.interrupt(ready(7)).now_or_never();
    assert_eq!(run(Cancelled::new(&token)), Some(Some(7)));

    let mut cancelled = Cancelled::new(&token);
    assert!(!cancelled.has_happened());
    token.cancel();
    assert!(cancelled.has_happened());
    assert_eq!((&mut cancelled).now_or_never(), Some(()));
    assert_eq!(run(cancelled), Some(None));
}
