use futures_util::future::FutureExt as _;

use super::*;
use crate::testing::manual_connection;

const IDLE: Duration = Duration::from_secs(620);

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
