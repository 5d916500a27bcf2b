//! Closes a connection without losing its last response.

use std::time::Duration;

use fanfare_host::Stream;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::context::ListenerContext;

/// How long a client may keep sending on a connection that is closing.
const LINGER_TIMEOUT: Duration = Duration::from_secs(30);
/// How long that client may pause between two sends.
const LINGER_IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum time for a plain close, and for lingering once the listener has stopped.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Closes a connection on which neither side has anything left to send.
pub(crate) async fn close(mut stream: Stream, context: &ListenerContext) {
    tokio::select! { biased;
        // An error means that the client has already disconnected.
        _ = stream.shutdown() => {}
        () = async { context.clock.sleep(CLOSE_TIMEOUT).await } => {}
    }
}

/// Closes a connection on which the client may still be sending.
///
/// Closing a socket that has unread data resets the connection, and the client may then lose the
/// last response. This function shuts down the write side and discards input until the client
/// closes too or a timeout expires.
pub(crate) async fn linger(mut stream: Stream, context: &ListenerContext) {
    let ListenerContext { clock, stop, .. } = context;
    let stopped = async {
        stop.cancelled().await;
        clock.sleep(CLOSE_TIMEOUT).await;
    };
    let mut deadline = std::pin::pin!(futures_util::future::select(
        clock.sleep(LINGER_TIMEOUT),
        Box::pin(stopped)
    ));
    let shutdown = tokio::select! { biased;
        _ = &mut deadline => return,
        shutdown = stream.shutdown() => shutdown,
    };
    if shutdown.is_err() {
        return;
    }
    let mut discarded = vec![0; 16 << 10];
    loop {
        tokio::select! { biased;
            _ = &mut deadline => return,
            read = stream.read(&mut discarded) => if !matches!(read, Ok(1..)) {
                return;
            },
            () = async { clock.sleep(LINGER_IDLE_TIMEOUT).await } => return,
        }
    }
}
