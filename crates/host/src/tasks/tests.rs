use tokio::sync::mpsc;

use super::*;

fn tasks_with_panic_channel() -> (Tasks, mpsc::UnboundedReceiver<Panicked>) {
    #[expect(
        clippy::disallowed_methods,
        reason = "a test reports only a few failures"
    )]
    let (report, panics) = mpsc::unbounded_channel();
    let tasks = Tasks::new(FailPoints::default(), move |why| drop(report.send(why)));
    (tasks, panics)
}

#[tokio::test]
async fn a_panic_is_reported_to_the_owner_and_the_waiter() {
    let (tasks, mut panics) = tasks_with_panic_channel();
    assert_eq!(tasks.spawn(async { 7 }).await.unwrap(), 7);
    let failed = tasks.spawn(async { panic!("no {}", "milk") }).await;
    assert!(failed.unwrap_err().is_panic());
    let why = panics.try_recv().unwrap();
    assert_eq!((why.why.as_str(), why.at.file()), ("no milk", file!()));
    assert!(
        tasks
            .without_panic_handler()
            .spawn(async { panic!("no tea") })
            .await
            .is_err()
    );
    assert!(panics.try_recv().is_err());
    tasks.close();
    tasks.wait().await;
}

#[tokio::test]
async fn a_panic_is_reported_to_the_exit_callback_too() {
    let (tasks, mut panics) = tasks_with_panic_channel();
    let (report, ends) = tokio::sync::oneshot::channel();
    let report = |end: Result<u32, Panicked>| drop(report.send(end.map_err(|why| why.why)));
    tasks.spawn_with_callback(async { panic!("no milk") }, report);
    assert_eq!(ends.await.unwrap(), Err("no milk".to_owned()));
    assert!(panics.try_recv().is_err());
}

#[tokio::test]
async fn an_actor_that_exits_early_is_reported() {
    let (tasks, mut panics) = tasks_with_panic_channel();
    for over in [true, false] {
        tasks.monitor_actor(tasks.spawn(async {}), move || over);
    }
    tasks.close();
    tasks.wait().await;
    assert_eq!(panics.try_recv().unwrap().why, "it ended early");
    assert!(panics.try_recv().is_err());
}

#[tokio::test]
async fn a_test_can_make_a_running_task_fail() {
    let fails = Arc::new(std::sync::atomic::AtomicBool::new(false));
    let now = Arc::clone(&fails);
    let fail_points = FailPoints::new(move |_| now.load(std::sync::atomic::Ordering::SeqCst));
    let tasks = Tasks::new(fail_points, |_| {});
    let (go, mut gone) = mpsc::channel::<()>(1);
    let task = tasks.spawn(async move { while gone.recv().await.is_some() {} });
    go.send(()).await.unwrap();
    tokio::task::yield_now().await;
    assert!(!task.is_finished());
    fails.store(true, std::sync::atomic::Ordering::SeqCst);
    go.send(()).await.unwrap();
    assert!(task.await.unwrap_err().is_panic());
}
