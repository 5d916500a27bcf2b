use super::*;

fn timing() -> Timing {
    Timing {
        grace: Duration::from_millis(250),
        clock: Arc::new(fanfare_host::RealClock::new()),
    }
}

#[tokio::test(start_paused = true)]
async fn a_timer_first_ends_at_a_tick_and_then_at_its_deadline() {
    let (timing, began) = (timing(), TokioInstant::now());
    tokio::time::advance(Duration::from_millis(30)).await;
    for expected in [1_250, 1_640] {
        sleep_until_tick(began + Duration::from_millis(1_640), timing.clone()).await;
        assert_eq!(began.elapsed().as_millis(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_timer_is_extended_only_after_a_pause() {
    let ms = Duration::from_millis;
    for (pause, expected) in [(0, 1500), (900, 1500), (1510, 1710), (3000, 3200)] {
        let began = TokioInstant::now();
        let timer = sleep_with_grace(began + ms(1500), ms(200));
        tokio::join!(biased; timer, tokio::time::advance(ms(pause)));
        assert_eq!(began.elapsed(), ms(expected), "after a pause of {pause} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn a_panic_in_any_task_fails_the_replica() {
    let (broken, other) = (CancellationToken::new(), CancellationToken::new());
    let fails = || async { panic!("failure injected by a test") };
    let begins = move || async move { Runtime::spawn(fails()).await };
    with_grace(timing(), other.clone(), || Runtime::spawn(async {}));
    with_grace(timing(), broken.clone(), || Runtime::spawn(begins()));
    broken.cancelled().await;
    assert!(Runtime::spawn(fails()).await.is_err());
    assert!(!other.is_cancelled());
}
