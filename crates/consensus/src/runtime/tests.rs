use super::*;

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
    with_grace(Duration::ZERO, other.clone(), || Runtime::spawn(async {}));
    with_grace(Duration::ZERO, broken.clone(), || Runtime::spawn(begins()));
    broken.cancelled().await;
    assert!(Runtime::spawn(fails()).await.is_err());
    assert!(!other.is_cancelled());
}
