use crate::testing::Fixture;

#[tokio::test(start_paused = true)]
async fn the_console_may_use_no_stream() {
    let fixture = Fixture::start().await;
    let paths = fixture.router.console_paths();
    let may_use = |name: &str| paths.contains(&format!("/v1/{name}"));
    assert_eq!(["history", "trace"].map(may_use), [true; 2]);
    assert_eq!(["ws", "sse", "tail", "poll/../ws"].map(may_use), [false; 4]);
}
