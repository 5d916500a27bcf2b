use futures_util::future::FutureExt as _;

use super::*;
use crate::testing::manual_connection;

const IDLE: Duration = Duration::from_secs(620);

#[tokio::test]
async fn the_header_timeout_is_extended_while_the_runtime_is_overloaded() {
    let (clock, connection) = manual_connection();
    let mut header_timeout = std::pin::pin!(connection.header_timeout(Duration::from_secs(5)));
    assert!(header_timeout.as_mut().now_or_never().is_none());
    // The timer fires about a second late three times, and then on time.
    for late in [6, 1, 1] {
        clock.advance(Duration::from_secs(late));
        assert!(header_timeout.as_mut().now_or_never().is_none());
    }
    clock.advance(RECHECK_INTERVAL);
    header_timeout.await;
}

#[tokio::test]
async fn a_connection_with_an_open_stream_is_not_idle() {
    let (clock, connection) = manual_connection();
    connection.on_http2_preface().unwrap();
    let stream = connection.open_stream();
    let mut shutdown_due = std::pin::pin!(connection.shutdown_due(IDLE));
    for _ in 0..3 {
        assert!(shutdown_due.as_mut().now_or_never().is_none());
        clock.advance(IDLE);
    }
    drop(stream);
    assert!(shutdown_due.as_mut().now_or_never().is_none());
    clock.advance(IDLE);
    shutdown_due.await;
}
